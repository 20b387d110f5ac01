# cython: language_level=3
from pubsub.router.native.imports cimport PendingRequest
from pubsub.router.native.types cimport Account

cdef int add_pending(Account* exporter, bytes service_reply, PendingRequest pending) except -1
cdef PendingRequest pop_pending(Account* exporter, bytes service_reply)
cdef int abandon(Account* exporter, bytes reply, str reason) except -1
cdef bint abandon_if_outdated(Account* exporter, bytes service_reply, double now) except -1
cdef list pending_answers(Account* exporter, int limit)
cdef int abandon_unsubscribed(Account* account, bytes subject) except -1
