# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The loops over messages of a consumer that delivers in order per key.

These are compiled versions of functions in ``consumers/keys.py``, ``key_progress.py`` and
``key_rule.py``, and use the same objects.
"""

from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.dict cimport PyDict_DelItem, PyDict_GetItemWithError, PyDict_SetItem
from cpython.object cimport PyObject
from libc.stdint cimport uint64_t


def keys_of(list subjects not None, uint64_t tokens):
    """The key of each subject. A token that a subject lacks counts as empty."""
    if not tokens:
        return subjects
    cdef list keys = []
    cdef bytearray room = bytearray()
    cdef bytes subject
    cdef const char* at
    cdef const char* end
    cdef char* start
    cdef char* out
    cdef uint64_t rest
    for subject in subjects:
        # a key has parts of the subject, and a dot for each token
        if len(room) < len(subject) + 64:
            room = bytearray(2 * len(subject) + 64)
        at = subject
        end = at + len(subject)
        start = room
        out = start
        rest = tokens
        while rest:
            while at < end and at[0] != c'.':
                if rest & 1:
                    out[0] = at[0]
                    out += 1
                at += 1
            if at < end:
                at += 1
            if rest & 1 and rest > 1:
                out[0] = c'.'
                out += 1
            rest >>= 1
        keys.append(PyBytes_FromStringAndSize(start, out - start))
    return keys


def find_blocked(
    list keys not None, dict held not None, dict lines not None, long long limit, Py_ssize_t most
):
    """Look at the keys of the next messages until ``most`` of these can be delivered.

    :return: the positions of those that have to wait, and the position after the last one seen.
    """
    cdef list blocked = []
    cdef dict counts = {}
    cdef Py_ssize_t at
    cdef long long count
    for at in range(len(keys)):
        key = keys[at]
        known = counts.get(key)
        count = held.get(key, 0) if known is None else known
        if count >= limit or (lines and key in lines):
            blocked.append(at)
        elif at + 1 - len(blocked) < most:
            counts[key] = count + 1
        else:
            return blocked, at + 1
    return blocked, len(keys)


def hold(dict held not None, by_seq not None, list seqs not None, list keys not None):
    """Count messages for their keys."""
    cdef Py_ssize_t at
    cdef long long count
    if len(seqs) != len(keys):
        raise ValueError("each message needs a key")
    for at in range(len(seqs)):
        key = keys[at]
        # this checks that it is a dictionary, and also takes a subclass
        PyDict_SetItem(by_seq, seqs[at], key)
        count = held.get(key, 0)
        held[key] = count + 1


def take_keys(by_seq not None, seqs not None):
    """Remove those of some messages that are known; return their keys."""
    cdef list keys = []
    cdef PyObject* key
    for seq in seqs:
        key = PyDict_GetItemWithError(by_seq, seq)
        if key != NULL:
            keys.append(<object>key)
            PyDict_DelItem(by_seq, seq)
    return keys


def release(dict held not None, list keys not None):
    """Count one message less for each key."""
    cdef long long count
    for key in keys:
        count = held.pop(key)
        if count > 1:
            held[key] = count - 1
