# cython: language_level=3
from pubsub.router.native.types cimport Account


cdef class AccountMapping:
    cdef Account* account
    # see Account.token
    cdef object account_token
    cdef object mapper
    cdef dict known
    cdef bytes last_from
    cdef bytes last_to
    # message traces continue in the other account
    cdef bint allow_trace
    cdef bytes map(self, const char* subject, int slen)


cdef class ServiceImport(AccountMapping):
    cdef object export
    cdef object observer
    cdef bint share
    cdef bint located
    cdef int response
    cdef double threshold


cdef class PendingRequest:
    cdef Account* importer
    cdef ServiceImport service
    cdef bytes reply
    cdef object token
    cdef double since
    # the account of the service, and the reply subject that the service received
    cdef Account* exporter
    cdef bytes service_reply
    # other requests with the same reply subject: the previous and the next one
    cdef PendingRequest older
    cdef PendingRequest newer
