# cython: language_level=3
from pubsub.router.native.types cimport Account, Sub

cdef object describe(Sub* sub)
cdef list describe_matching(Account* account, bytes subject, int most)
