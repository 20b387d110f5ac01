# cython: language_level=3
from libc.stdint cimport int64_t, uint8_t
from libc.stdlib cimport free
from libc.string cimport memcpy

# pubsub.wire.mqtt.packets
cdef enum:
    PUBLISH = 3
    PUBACK = 4
    PUBREC = 5
    PUBREL = 6
    PUBCOMP = 7
    RETAIN = 1
    QOS_BITS = 6
    DUP = 8

# pubsub.wire.mqtt.properties: those of PUBLISH
cdef enum:
    PAYLOAD_FORMAT = 0x01
    MESSAGE_EXPIRY = 0x02
    CONTENT_TYPE = 0x03
    RESPONSE_TOPIC = 0x08
    CORRELATION_DATA = 0x09
    SUBSCRIPTION_IDENTIFIER = 0x0B
    TOPIC_ALIAS = 0x23
    USER_PROPERTY = 0x26

cdef enum:
    # Bytes of the lines ``NATS/1.0`` and ``Nmqtt-Pub:0``, and the place of that digit.
    FIRST_LINES = 23
    QOS_AT = 20
    # Most messages of devices are shorter.
    ON_STACK = 1024

# Borrowed bytes.
cdef struct Span:
    const char* data
    size_t size

# Bytes that are being written. It lies on the stack, since a delivery can cause another one.
cdef struct Buffer:
    char* data
    size_t size
    size_t room
    char own[ON_STACK]

# The properties of a PUBLISH that the parser acts on; -1 and NULL for missing ones.
cdef struct Routing:
    int alias
    Span response
    Span correlation

cdef int grow_buffer(Buffer* out, size_t more) except -1
cdef int put_decimal(Buffer* out, int64_t value) except -1
cdef int put_base64(Buffer* out, Span data) except -1
cdef bint put_subject(Buffer* out, Span topic) except -1
cdef bint put_topic(Buffer* out, Span subject) except -1
cdef bint put_header_lines(Buffer* out, Span properties, int64_t now, Routing* routing) except -1
cdef int put_properties(Buffer* out, Span headers, Span reply) except -1
cdef bint is_header_value(Span text) noexcept
cdef Span behind(Span text, const char* mark) noexcept
cdef int64_t expires_at(Span headers) noexcept


cdef inline Span span(const char* data, size_t size) noexcept:
    cdef Span made
    made.data = data
    made.size = size
    return made


cdef inline Span span_of(bytes data):
    return span(data, len(data))


cdef inline Span take(Span* rest, size_t size) noexcept:
    """Remove the first bytes; their ``data`` is NULL if there are too few."""
    if size > rest.size:
        return span(NULL, 0)
    rest.data += size
    rest.size -= size
    return span(rest.data - size, size)


cdef inline int64_t take_number(Span* rest, size_t size) noexcept:
    """Remove an integer of up to four bytes; -1 if there are too few."""
    cdef Span field = take(rest, size)
    cdef int64_t value = 0
    cdef size_t i
    for i in range(field.size):
        value = value << 8 | <uint8_t>field.data[i]
    return -1 if field.data == NULL else value


cdef inline Span take_prefixed(Span* rest) noexcept:
    # -1 becomes a size that nothing has
    return take(rest, <size_t>take_number(rest, 2))


cdef inline void open_buffer(Buffer* out) noexcept:
    out.data = out.own
    out.size = 0
    out.room = ON_STACK


cdef inline void close_buffer(Buffer* out) noexcept:
    if out.room != ON_STACK:
        free(out.data)


cdef inline char* room_for(Buffer* out, size_t more) except NULL:
    """The end of a buffer, with room behind it. Earlier pointers into it become invalid."""
    if more > out.room - out.size:
        grow_buffer(out, more)
    return out.data + out.size


cdef inline int put(Buffer* out, const char* data, size_t size) except -1:
    memcpy(room_for(out, size), data, size)
    out.size += size
    return 0


cdef inline int put_number(Buffer* out, int64_t value, int size) except -1:
    cdef char* at = room_for(out, size)
    cdef int i
    for i in range(size):
        at[i] = <char>(value >> 8 * (size - 1 - i))
    out.size += size
    return 0
