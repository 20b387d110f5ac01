# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The blocks of a message index, with fields that compiled code accesses directly."""


cdef class BlockFields:
    """The fields of ``store/blocks.py:Block``."""
