# cython: language_level=3
from pubsub.router.native.types cimport Conn, Core

cdef bint hand_over(Conn* conn) noexcept
cdef bint start_sending(Core* core) noexcept
cdef Conn* next_returned(Core* core) noexcept
cdef Conn* next_unsent(Core* core) noexcept
cdef size_t take_back(Conn* conn) noexcept
