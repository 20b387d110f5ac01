# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The compiled twin of :class:`pubsub.transport.tls_records.TlsRecords`.

It calls the OpenSSL that pyOpenSSL uses, on the objects of pyOpenSSL's connection, and links
nothing. Of a stranger's bytes it reads only the lengths of records, to divide the input; OpenSSL
checks them. Each call of OpenSSL gets the room that is left in its buffer.

OpenSSL may call back into Python. So there is no static buffer, each method keeps a reference to
the connection while it runs, and the pointers are checked again after each such call.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport uintptr_t

cdef enum:
    HEADER = 5
    # The first bit of a ClientHello in the format of SSL 2; the next 15 bits are its length.
    SSL2 = 0x80
    # The most clear text in one record, and more than any cipher adds to it.
    RECORD = 16384
    OVERHEAD = 128
    # The most that OpenSSL gets or gives at once.
    PART = RECORD + OVERHEAD
    SSL_ERROR_WANT_READ = 2

ctypedef int (*Transfer)(void*, void*, int) noexcept

cdef Transfer SSL_read = NULL, SSL_write = NULL, BIO_read = NULL, BIO_write = NULL
cdef int (*SSL_get_error)(void*, int) noexcept
cdef unsigned long (*ERR_peek_error)() noexcept
cdef void (*ERR_clear_error)() noexcept


def use_library(address):
    """Take the functions of OpenSSL. ``address`` checks the signature of each."""
    global SSL_read, SSL_write, BIO_read, BIO_write, SSL_get_error, ERR_peek_error, ERR_clear_error
    SSL_write = <Transfer><uintptr_t>address("SSL_write", "int(*)(SSL*, void*, int)")
    BIO_read = <Transfer><uintptr_t>address("BIO_read", "int(*)(BIO*, void*, int)")
    BIO_write = <Transfer><uintptr_t>address("BIO_write", "int(*)(BIO*, void*, int)")
    SSL_get_error = <int (*)(void*, int) noexcept><uintptr_t>address(
        "SSL_get_error", "int(*)(SSL*, int)"
    )
    ERR_peek_error = <unsigned long (*)() noexcept><uintptr_t>address(
        "ERR_peek_error", "unsigned long(*)()"
    )
    ERR_clear_error = <void (*)() noexcept><uintptr_t>address("ERR_clear_error", "void(*)()")
    # This one comes last, since it shows that all are there.
    SSL_read = <Transfer><uintptr_t>address("SSL_read", "int(*)(SSL*, void*, int)")


@cython.no_gc_clear
cdef class NativeTlsRecords:
    """A subclass has ``failed(tls, result, is_reading)``, which sets ``ended`` after a call of
    OpenSSL has failed, and empties its error queue."""

    def __init__(self, tls, uintptr_t ssl, uintptr_t input, uintptr_t output):
        if SSL_read == NULL or not (ssl and input and output):
            raise ValueError("OpenSSL is unknown, or the connection has no buffers in memory")
        self.tls, self.is_open, self.has_unsent = tls, True, True
        self.ssl, self.input, self.output = <void*>ssl, <void*>input, <void*>output

    cdef size_t advance(self, const unsigned char* data, size_t n) noexcept:
        """Count the bytes that belong to the current record, and return their number. It is not 0
        unless ``n`` is. ``arrived`` is 0 afterwards if the record is complete."""
        cdef size_t taken = 0
        while self.arrived < HEADER and taken < n:
            self.header[self.arrived] = data[taken]
            self.arrived += 1
            taken += 1
        if self.arrived < HEADER:
            return taken
        if self.header[0] < SSL2:
            self.size = HEADER + self.header[3] * 256 + self.header[4]
        else:
            self.size = 2 + (self.header[0] - SSL2) * 256 + self.header[1]
            self.size = max(self.size, <size_t>HEADER)
        n = min(n - taken, self.size - self.arrived)
        self.arrived = 0 if self.arrived + n == self.size else self.arrived + n
        return taken + n

    def count(self, bytes data not None):
        cdef size_t at = 0, n = len(data), count = 0
        while at < n:
            at += self.advance(<const unsigned char*>PyBytes_AS_STRING(data) + at, n - at)
            count += 1
        return count

    cdef int read_record(self, char* clear, size_t room) except -1:
        """Return the size of the next clear text; 0 if there is none yet, or TLS has ended."""
        if ERR_peek_error():
            # The error of another connection would be taken for one of this.
            ERR_clear_error()
        tls = self.tls
        cdef void* ssl = self.ssl
        cdef int got = SSL_read(ssl, clear, min(room, <size_t>RECORD))
        if got <= 0 and SSL_get_error(ssl, got) != SSL_ERROR_WANT_READ:
            self.failed(tls, got, True)
        return max(got, 0)

    cdef bytes decrypt_into(self, const char* data, size_t n, size_t* used):
        """Return a buffer whose first ``used`` bytes are the clear text of the input."""
        # A record is longer than its clear text.
        cdef size_t room = self.arrived + n, at = 0, part
        cdef bytes clear = PyBytes_FromStringAndSize(NULL, room)
        cdef int got
        used[0], self.has_control = 0, False
        while at < n and self.is_open and self.ended is None and self.ssl != NULL:
            part = self.advance(<const unsigned char*>data + at, min(n - at, <size_t>PART))
            if BIO_write(self.input, <void*>(data + at), part) != <int>part:
                raise MemoryError("no memory for TLS")
            at += part
            got = self.read_record(PyBytes_AS_STRING(clear) + used[0], room - used[0])
            used[0] += got
            self.has_control = self.has_control or not (got or self.arrived)
        return clear

    def decrypt(self, bytes data not None):
        cdef size_t used
        cdef bytes clear = self.decrypt_into(data, len(data), &used)
        return PyBytes_FromStringAndSize(clear, used)

    def read(self, count):
        cdef bytes clear = PyBytes_FromStringAndSize(NULL, RECORD)
        cdef int got = 1
        pieces = []
        while got and len(pieces) < count and self.ssl != NULL:
            got = self.read_record(PyBytes_AS_STRING(clear), RECORD)
            pieces.append(PyBytes_FromStringAndSize(clear, got))
        return b"".join(pieces)

    cdef bytes encrypt_into(self, const char* clear, size_t n, size_t* used):
        """Return a buffer whose first ``used`` bytes have to be sent next; none after an error."""
        cdef size_t room = n + (n // RECORD + 1) * OVERHEAD, at = 0
        cdef bytes records = PyBytes_FromStringAndSize(NULL, room)
        cdef int got = 0
        tls = self.tls
        used[0] = 0
        if not self.is_open or self.ssl == NULL:
            return b""
        while True:
            if at < n:
                got = SSL_write(self.ssl, <void*>(clear + at), min(n - at, <size_t>RECORD))
                if got <= 0:
                    self.failed(tls, got, False)
                if got <= 0 or self.ssl == NULL:
                    used[0] = 0
                    return b""
                at += got
            if used[0] < room:
                got = BIO_read(
                    self.output, PyBytes_AS_STRING(records) + used[0],
                    min(room - used[0], <size_t>(2 * PART)),
                )
                used[0] += max(got, 0)
            if at == n:
                break
        if used[0] == room or got == 2 * PART:
            # OpenSSL had records of its own, or the peer has asked for short ones.
            records = PyBytes_FromStringAndSize(records, used[0]) + self.pop_output()
            used[0] = len(records)
        return records

    def encrypt(self, clear):
        cdef size_t used
        cdef bytes whole = bytes(clear)
        cdef bytes records = self.encrypt_into(whole, len(whole), &used)
        return PyBytes_FromStringAndSize(records, used)

    def pop_output(self):
        cdef bytes part = PyBytes_FromStringAndSize(NULL, PART)
        cdef int got = PART
        pieces = []
        while got == PART and self.output != NULL:
            got = BIO_read(self.output, PyBytes_AS_STRING(part), PART)
            pieces.append(PyBytes_FromStringAndSize(part, max(got, 0)))
        return b"".join(pieces)

    def release(self):
        self.ssl = self.input = self.output = NULL
        self.is_open, self.ended, self.tls = False, None, None
