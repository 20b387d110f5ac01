# cython: language_level=3
cimport cython


@cython.no_gc_clear
cdef class NativeTlsRecords:
    # pyOpenSSL's connection, which owns the three pointers. They are NULL if it is None.
    cdef object tls
    cdef void* ssl
    cdef void* input
    cdef void* output
    cdef public bint is_open
    cdef public object ended
    cdef public bint has_unsent
    # Whether the last input had a record for OpenSSL itself, which may have answered it.
    cdef bint has_control
    # Of the current record: its header, the bytes that have arrived, and its size if that is known.
    cdef unsigned char header[5]
    cdef size_t arrived
    cdef size_t size
    cdef size_t advance(self, const unsigned char* data, size_t n) noexcept
    cdef int read_record(self, char* clear, size_t room) except -1
    cdef bytes decrypt_into(self, const char* data, size_t n, size_t* used)
    cdef bytes encrypt_into(self, const char* clear, size_t n, size_t* used)
