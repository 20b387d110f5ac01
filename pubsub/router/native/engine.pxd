# cython: language_level=3
from pubsub.router.native.gateways cimport NativeGateways
from pubsub.router.native.types cimport Account, Conn

cdef class NativeRouter(NativeGateways):
    cdef object _settings
    cdef object _interest_listeners
    cdef object _subscription_listeners
    # the two hooks that were set, and the combination of those that apply now
    cdef object _set_hook, _late_hook, _hook
    cdef readonly object header_editors
    cdef object _tracker
    cdef object _tracer


cdef class NativeLink:
    cdef Conn conn
    cdef NativeRouter router
    cdef object handler
    cdef object _transport
    cdef object _options
    cdef object _peer
    cdef object _mqtt
    # Account.token of each account that it has had: input and subscriptions can outlast a move
    cdef tuple account_tokens
    cdef object __weakref__
    cdef Account* use_account(self, str name) except NULL
    cdef list subscriptions_at(self, size_t place)
