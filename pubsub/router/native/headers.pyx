# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Headers that the server itself reads or writes."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.ref cimport PyObject
from cpython.tuple cimport PyTuple_GET_ITEM, PyTuple_GET_SIZE
from libc.stdint cimport uint64_t
from libc.string cimport memchr, memcpy

from pubsub.router.native.output cimport block_data, new_block
from pubsub.router.native.prefixes cimport ack_end
from pubsub.router.native.text cimport write_number
from pubsub.router.native.types cimport LEAF_KIND, SHARED_PAYLOAD, Block, Conn, Core, Message


cdef extern from "string.h" nogil:
    void* memmem(const void* haystack, size_t length, const void* needle, size_t size)


cdef extern from "strings.h" nogil:
    int strncasecmp(const char* one, const char* other, size_t size)


cdef bint names_trace(const char* payload, int hdr) noexcept nogil:
    """Whether these headers may request a trace; Python code parses the few that do."""
    return memmem(payload, hdr, b"Nats-Trace-Dest", 15) != NULL


cdef bint has_sampled_parent(const char* payload, int hdr) noexcept nogil:
    """Likewise, in accounts where ``traceparent`` requests traces: see
    ``pubsub.wire.traces.has_sampled_parent``."""
    cdef const char* end = payload + hdr
    cdef const char* at = <const char*>memchr(payload, c'\n', hdr)
    cdef const char* last
    while at != NULL and end - at > 13:
        at += 1
        if strncasecmp(at, b"traceparent:", 12) == 0:
            last = <const char*>memchr(at, c'\r', end - at)
            if last == NULL:
                return False
            # a blank value ends at the colon
            last -= 1
            while last[0] == c' ' or last[0] == c'\t':
                last -= 1
            if memchr(b"13579bdfBDF", last[0], 11) != NULL:
                return True
        at = <const char*>memchr(at, c'\n', end - at)
    return False


cdef Block* replace_headers(Message* m, bytes headers, char* digits) except NULL:
    """Copy a message to a new block, with other headers; the caller releases the block.

    :param digits: room for 48 bytes, which the message refers to.
    """
    cdef const char* payload = m.payload
    cdef size_t body = <size_t>m.size + 2
    cdef Block* block
    if m.hdr > 0:
        payload += m.hdr
        body -= m.hdr
    m.hdr = <int>len(headers)
    block = new_block(<size_t>m.hdr + body)
    memcpy(block_data(block), <char*>headers, m.hdr)
    memcpy(block_data(block) + m.hdr, payload, body)
    m.payload = block_data(block)
    m.size = <int>(m.hdr + body - 2)
    m.block = block if m.size >= SHARED_PAYLOAD else NULL
    m.hdb = digits
    m.hdb_len = write_number(digits, m.hdr)
    m.szb = digits + 24
    m.szb_len = write_number(digits + 24, m.size)
    return block


# --- header editors ---------------------------------------------------------------------

cdef inline bint matches(const char* pattern, const char* subject, int slen) noexcept nogil:
    """Whether a subject matches a valid pattern, which ends with a zero byte."""
    cdef const char* end = subject + slen
    while subject < end:
        # both are at the beginning of a token
        if pattern[0] == c'>' and pattern[1] == 0:
            return True
        if pattern[0] == c'*' and (pattern[1] == 0 or pattern[1] == c'.'):
            pattern += 1
            while subject < end and subject[0] != c'.':
                subject += 1
        else:
            while subject < end and subject[0] != c'.':
                if pattern[0] == 0 or pattern[0] != subject[0]:
                    return False
                pattern += 1
                subject += 1
        if subject == end or pattern[0] != c'.':
            return subject == end and pattern[0] == 0
        pattern += 1
        subject += 1
    return False


cdef inline bint contains(const char* text, int n, const char* marker, int size) noexcept nogil:
    """Whether a text contains a marker, which is not empty, in any letter case."""
    cdef char first = marker[0] | 0x20
    cdef char last = marker[size - 1] | 0x20
    cdef Py_ssize_t places = n - size + 1
    cdef Py_ssize_t at
    cdef char may = 0
    # Without a branch, -O3 compares many bytes at once; few texts pass.
    for at in range(places):
        may |= (
            <char>(<char>(text[at] | 0x20) == first)
            & <char>(<char>(text[at + size - 1] | 0x20) == last)
        )
    for at in range(places if may else 0):
        if text[at] | 0x20 == first and strncasecmp(text + at, marker, size) == 0:
            return True
    return False


cdef uint64_t starts_of(tuple patterns) except? 0:
    """The bits of all subjects that may match one of these patterns: see ``start_bit``."""
    cdef uint64_t bits = 0
    cdef bytes pattern
    for pattern in patterns:
        if len(pattern) < 2 or pattern.startswith(b"*"):
            return ~<uint64_t>0
        bits |= start_bit(pattern, 2)
    return bits


cdef bint matches_editors(Core* core, Message* m) noexcept:
    """The twin of ``HeaderEditors.concern``; there are editors."""
    cdef PyObject* text
    cdef Py_ssize_t i
    if core.edited_starts & start_bit(m.subject, m.slen):
        for i in range(PyTuple_GET_SIZE(<object>core.edited_subjects)):
            text = PyTuple_GET_ITEM(<object>core.edited_subjects, i)
            if matches(PyBytes_AS_STRING(<object>text), m.subject, m.slen):
                return True
    if m.hdr > 0:
        for i in range(PyTuple_GET_SIZE(<object>core.markers)):
            text = PyTuple_GET_ITEM(<object>core.markers, i)
            if contains(
                m.payload, m.hdr, PyBytes_AS_STRING(<object>text),
                <int>PyBytes_GET_SIZE(<object>text),
            ):
                return True
    return False


cdef bytes edit_headers(Conn* conn, Message* m, char* digits):
    """Give a message the headers of the editors; None if it is dropped.

    :param digits: room for 48 bytes. The message refers to these, and to the result.
    """
    cdef int before = m.hdr if m.hdr > 0 else 0
    # an own reference: an editor may remove itself
    cdef object editors = <object>conn.core.editors
    cdef bytes headers = editors.edit(
        <object>conn.link, <object>conn.handler, <bytes>m.subject[:m.slen],
        <bytes>m.payload[:before], m.size - before,
        conn.kind == LEAF_KIND and m.rlen > 0 and ack_end(m.reply, m.rlen) > 0,
    )
    if headers is None or conn.closed:
        return None
    return set_headers(m, headers, digits)


cdef bytes set_headers(Message* m, bytes headers, char* digits):
    """Give a message other headers; it refers to the result, and to 48 bytes of ``digits``."""
    cdef int before = m.hdr if m.hdr > 0 else 0
    cdef size_t body = <size_t>(m.size - before) + 2
    cdef bytes data = PyBytes_FromStringAndSize(NULL, len(headers) + body)
    cdef char* start = PyBytes_AS_STRING(data)
    memcpy(start, <char*>headers, len(headers))
    memcpy(start + len(headers), m.payload + before, body)
    m.payload = start
    m.block = NULL
    # The editors have compared the size with max_payload, and a label adds only permissions.
    m.size = <int>len(data) - 2
    m.szb = digits + 24
    m.szb_len = write_number(digits + 24, m.size)
    if headers:
        m.hdr = <int>len(headers)
        m.hdb = digits
        m.hdb_len = write_number(digits, m.hdr)
    return data
