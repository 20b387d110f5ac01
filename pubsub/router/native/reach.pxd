# cython: language_level=3
from pubsub.router.native.types cimport Account, Core


cdef bint reaches(Account* account, bytes subject, bytes queue, bint services) except -1
cdef int notify_reach(Core* core, object account) except -1
