# cython: language_level=3
from pubsub.router.native.accounts cimport NativeAccounts
from pubsub.router.native.types cimport Conn


cdef class NativeGateways(NativeAccounts):
    cdef readonly object long_lines
    cdef list _routes
    cdef list _hubs
    cdef list _gateways
    cdef tuple _gateway_links
    cdef object _clock
    cdef int link_added(self, object link, Conn* conn) except -1
    cdef int link_removed(self, object link, Conn* conn) except -1
    cdef int peer_changed(self, object link, Conn* conn, object peer) except -1
    cdef int gateways_changed(self) except -1
