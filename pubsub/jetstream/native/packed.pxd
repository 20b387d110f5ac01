# cython: language_level=3
"""A message of a stream in memory, see ``_HEAD`` in ``store/memory.py``."""

from libc.stdint cimport uint32_t, uint64_t

# The subject, the headers and the payload follow.
cdef struct PackedHead:
    uint64_t time
    uint32_t slen
    uint32_t hlen
