# cython: language_level=3
from libc.stdint cimport uint32_t, uint64_t

cdef enum:
    # The number of sequences in one block, as in ``store/index.py``.
    BLOCK = 4096


cdef class BlockFields:
    # arrays, unless the block is frozen
    cdef public object subject
    cdef public object preceding
    cdef public object size
    cdef public object place
    cdef public uint64_t base
    cdef public uint64_t version
    cdef public uint32_t room
    cdef public uint32_t live
    cdef public bint frozen
