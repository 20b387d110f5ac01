# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Imports: the other account, the mapping of subjects, and requests without an answer yet."""

cimport cython
from libc.string cimport memcmp


cdef enum:
    # Mapped subjects kept per import before starting afresh.
    MOST = 4096


cdef class AccountMapping:
    """The other account of an import, and the mapping of subjects between the two.

    For a stream ``account`` is the exporter, for a service the account that gets the requests.
    """

    cdef bytes map(self, const char* subject, int slen):
        """The subject on the other side; None if there is nothing to change."""
        cdef bytes key
        if self.mapper is None:
            return None
        if self.last_from is not None and len(self.last_from) == slen and memcmp(
            <char*>self.last_from, subject, slen
        ) == 0:
            return self.last_to
        key = subject[:slen]
        answer = self.known.get(key)
        if answer is None:
            answer, always = self.mapper.map(key)
            if not always:
                return answer
            if len(self.known) >= MOST:
                self.known.clear()
            self.known[key] = answer
        self.last_from = key
        self.last_to = answer
        return answer


cdef class ServiceImport(AccountMapping):
    """The import of a service."""


@cython.no_gc
cdef class PendingRequest:
    """A request to an imported service that has no answer yet.

    The garbage collector ignores it, since it would look at a million of them at once. Only
    ``older`` and ``newer`` form cycles, and the table that has the request breaks these.
    """
