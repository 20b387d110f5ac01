# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Topics as subjects and properties as headers, and back: the twin of :mod:`pubsub.wire.mqtt`.

The functions only tell whether their input is valid. The Python codec says what is wrong with it.
"""

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport malloc
from libc.string cimport memchr, memcmp, memcpy, strlen

from pubsub.wire.mqtt.properties import MAX_USER_PROPERTIES

from pubsub.router.native.text cimport write_number

cdef enum:
    MAX_STRING = 0xFFFF

# How a header has the value of a property.
cdef enum Encoding:
    PLAIN
    PERCENT
    BASE64

cdef int most_pairs = MAX_USER_PROPERTIES
cdef const char* HEX = b"0123456789ABCDEF"
cdef const char* DIGITS64 = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"


cdef int grow_buffer(Buffer* out, size_t more) except -1:
    cdef size_t room = 2 * out.room + more
    cdef char* grown = <char*>malloc(room)
    if grown == NULL:
        raise MemoryError("no memory for an MQTT packet")
    memcpy(grown, out.data, out.size)
    close_buffer(out)
    out.data = grown
    out.room = room
    return 0


# --- text -------------------------------------------------------------------------------

cdef inline bint begins(Span text, const char* start) noexcept:
    return text.size >= strlen(start) and memcmp(text.data, start, strlen(start)) == 0


cdef inline bint equals(Span text, const char* other) noexcept:
    return text.size == strlen(other) and begins(text, other)


cdef Span take_until(Span* rest, char separator) noexcept:
    """Remove the bytes before a separator, and that; without one, all."""
    cdef const char* end = <const char*>memchr(rest.data, separator, rest.size)
    cdef Span first = take(rest, rest.size if end == NULL else <size_t>(end - rest.data))
    take(rest, 1)
    return first


cdef Span behind(Span text, const char* mark) noexcept:
    """What follows the first ``mark``, which has several bytes; NULL if there is none."""
    while text.size:
        take_until(&text, mark[0])
        if begins(text, mark + 1):
            take(&text, strlen(mark + 1))
            return text
    return span(NULL, 0)


cdef bint is_text(Span text) noexcept:
    """Whether a field is complete, and UTF-8 without control characters and non-characters."""
    cdef const uint8_t* p = <const uint8_t*>text.data
    cdef size_t at = 0
    cdef size_t more
    cdef uint32_t code
    cdef uint32_t least
    while at < text.size:
        code = p[at]
        at += 1
        if 0x20 <= code < 0x7F:
            continue
        more = 1 if code < 0xE0 else 2 if code < 0xF0 else 3
        if not 0xC0 <= code < 0xF8 or more > text.size - at:
            return False
        least = 0xA0 if more == 1 else 0x800 if more == 2 else 0x10000
        code &= 0x3F >> more
        while more:
            if p[at] & 0xC0 != 0x80:
                return False
            code = code << 6 | p[at] & 0x3F
            at += 1
            more -= 1
        if not least <= code <= 0x10FFFF or 0xD800 <= code <= 0xDFFF:
            return False
        if 0xFDD0 <= code <= 0xFDEF or code & 0xFFFE == 0xFFFE:
            return False
    return p != NULL and text.size <= MAX_STRING


cdef bint is_topic(Span text) noexcept:
    return (
        text.size != 0 and is_text(text) and memchr(text.data, c'+', text.size) == NULL
        and memchr(text.data, c'#', text.size) == NULL
    )


cdef int hex_value(char digit) noexcept:
    """Negative for another character, even after it is combined with a second digit."""
    if c'0' <= digit <= c'9':
        return digit - c'0'
    return (digit | 0x20) - c'a' + 10 if c'a' <= digit | 0x20 <= c'f' else -256


cdef inline char* write_escape(char* at, char sign, uint8_t byte) noexcept:
    at[0] = sign
    at[1] = HEX[byte >> 4]
    at[2] = HEX[byte & 15]
    return at + 3


cdef int put_text(Buffer* out, const char* text) except -1:
    return put(out, text, strlen(text))


cdef int put_decimal(Buffer* out, int64_t value) except -1:
    cdef int size = write_number(room_for(out, 20), value)
    out.size += size
    return 0


cdef int put_quoted(Buffer* out, Span text) except -1:
    cdef char* at = room_for(out, 3 * text.size)
    cdef uint8_t byte
    cdef size_t i
    for i in range(text.size):
        byte = text.data[i]
        if byte <= 0x20 or byte in b"%=\x7f":
            at = write_escape(at, c'%', byte)
        else:
            at[0] = byte
            at += 1
    out.size = at - out.data
    return 0


cdef int put_unquoted(Buffer* out, Span text) except -1:
    cdef int byte
    while text.size:
        byte = -1
        if text.data[0] == c'%' and text.size > 2:
            byte = hex_value(text.data[1]) * 16 + hex_value(text.data[2])
        put_number(out, text.data[0] if byte < 0 else byte, 1)
        take(&text, 1 if byte < 0 else 3)
    return 0


cdef int put_base64(Buffer* out, Span data) except -1:
    cdef size_t size
    cdef size_t i
    cdef int64_t group
    while data.size:
        size = min(data.size, <size_t>3)
        group = take_number(&data, size) << 8 * (3 - size)
        for i in range(4):
            put_number(out, DIGITS64[group >> 18 - 6 * i & 63] if i <= size else c'=', 1)
    return 0


cdef bint put_from_base64(Buffer* out, Span text) except -1:
    cdef const char* digit
    cdef uint32_t group = 0
    cdef size_t i
    if text.size % 4:
        return False
    for i in range(2):
        if text.size and text.data[text.size - 1] == c'=':
            text.size -= 1
    for i in range(text.size):
        digit = <const char*>memchr(DIGITS64, text.data[i], 64)
        if digit == NULL:
            return False
        group = group << 6 | <uint32_t>(digit - DIGITS64)
        if i % 4:
            put_number(out, group >> 6 - 2 * (i % 4), 1)
    return True


# --- topics -----------------------------------------------------------------------------

cdef inline bint put_simple(Buffer* out, Span text, char separator, char other) except -1:
    """Convert in either direction, if only the separators change."""
    cdef char* at = room_for(out, text.size)
    cdef char last = other
    cdef char byte
    cdef size_t i
    for i in range(text.size):
        byte = text.data[i]
        if not (c'>' < byte < 0x7F or c'0' <= byte < c'>' or byte in b"-$"):
            if byte != separator or last == other:
                return False
            byte = other
        at[i] = last = byte
    if last == other or text.size > MAX_STRING:
        return False
    out.size += text.size
    return True


cdef bint put_subject(Buffer* out, Span topic) except -1:
    """Add the subject of a topic; False if that is invalid."""
    cdef const char* p = topic.data
    cdef char* at
    cdef size_t i
    cdef bint is_first = True
    if put_simple(out, topic, c'/', c'.'):
        return True
    if not is_topic(topic):
        return False
    at = room_for(out, 3 * topic.size + 2)
    for i in range(topic.size + 1):
        if i == topic.size or p[i] == c'/':
            if is_first:
                at[0] = c'/'
                at += 1
            at[0] = c'.'
            at += 1
            is_first = True
            continue
        if p[i] == c'.':
            at[0] = at[1] = c'/'
            at += 2
        elif p[i] == c' ' or (
            p[i] in b"*>" and is_first and (i + 1 == topic.size or p[i + 1] == c'/')
        ):
            at = write_escape(at, c'/', p[i])
        else:
            at[0] = p[i]
            at += 1
        is_first = False
    # without the last dot
    out.size = at - out.data - 1
    return True


cdef bint put_topic(Buffer* out, Span subject) except -1:
    """Add the topic that has this subject; False if there is none."""
    cdef size_t start = out.size
    cdef Span rest = subject
    cdef Buffer again
    cdef int64_t byte
    if put_simple(out, subject, c'.', c'/'):
        return True
    while rest.size:
        byte = take_number(&rest, 1)
        if byte == c'.':
            byte = c'/'
        elif byte == c'/' and begins(rest, b"/"):
            byte = c'.'
            take(&rest, 1)
        elif byte == c'/':
            byte = hex_value(rest.data[0]) * 16 + hex_value(rest.data[1]) if rest.size > 1 else -1
            if byte < 0:
                continue
            take(&rest, 2)
        put_number(out, byte, 1)
    open_buffer(&again)
    try:
        return (
            put_subject(&again, span(out.data + start, out.size - start))
            and again.size == subject.size and memcmp(again.data, subject.data, again.size) == 0
        )
    finally:
        close_buffer(&again)


# --- properties as headers --------------------------------------------------------------

cdef bint is_header_value(Span text) noexcept:
    cdef size_t i
    for i in range(text.size):
        if <uint8_t>text.data[i] < 0x20 or text.data[i] == 0x7F:
            return False
    return text.size == 0 or (text.data[0] != c' ' and text.data[text.size - 1] != c' ')


cdef bint is_header_name(Span name) noexcept:
    cdef size_t i
    for i in range(name.size):
        if not c'!' <= name.data[i] <= c'~' or name.data[i] == c':':
            return False
    if begins(name, b"Nats-"):
        return equals(name, b"Nats-Msg-Id")
    return name.size != 0 and not begins(name, b"Nmqtt-") and not equals(name, b"Content-Type")


cdef bint put_user_line(Buffer* out, Span* rest) except -1:
    cdef Span name = take_prefixed(rest)
    cdef Span value = take_prefixed(rest)
    if not (is_text(name) and is_text(value)):
        return False
    if is_header_name(name) and is_header_value(value) and not begins(value, b"$MQTT."):
        put(out, name.data, name.size)
        put_text(out, b": ")
        put(out, value.data, value.size)
    else:
        put_text(out, b"Nmqtt-Property:")
        put_quoted(out, name)
        put_text(out, b"=")
        put_quoted(out, value)
    put_text(out, b"\r\n")
    return True


cdef bint put_line(Buffer* out, int64_t key, Span* rest, int64_t now, Routing* routing) except -1:
    """Add the line for any other property."""
    cdef int64_t number
    cdef Span value
    if key == TOPIC_ALIAS:
        routing.alias = <int>take_number(rest, 2)
        return routing.alias >= 0
    if key == PAYLOAD_FORMAT:
        number = take_number(rest, 1)
        put_text(out, b"Nmqtt-Format:1\r\n" if number else b"Nmqtt-Format:0\r\n")
        return 0 <= number <= 1
    if key == MESSAGE_EXPIRY:
        number = take_number(rest, 4)
        put_text(out, b"Nmqtt-Expires:")
        put_decimal(out, now + number)
        put_text(out, b"\r\n")
        return number >= 0
    value = take_prefixed(rest)
    if key == CONTENT_TYPE and is_text(value):
        if is_header_value(value):
            put_text(out, b"Content-Type: ")
            put(out, value.data, value.size)
        else:
            put_text(out, b"Nmqtt-Type:")
            put_quoted(out, value)
    elif key == RESPONSE_TOPIC and is_topic(value):
        routing.response = value
        put_text(out, b"Nmqtt-Response:")
        put_quoted(out, value)
    elif key == CORRELATION_DATA and value.data != NULL:
        routing.correlation = value
        put_text(out, b"Nmqtt-Correlation:")
        put_base64(out, value)
    else:
        return False
    put_text(out, b"\r\n")
    return True


cdef bint put_header_lines(Buffer* out, Span properties, int64_t now, Routing* routing) except -1:
    """Add the lines for the properties of a PUBLISH; False if these are invalid."""
    cdef Buffer pairs
    cdef int count = 0
    cdef uint64_t seen = 0
    cdef int64_t key
    open_buffer(&pairs)
    try:
        while properties.size:
            key = take_number(&properties, 1)
            if key == USER_PROPERTY:
                count += 1
                if count > most_pairs or not put_user_line(&pairs, &properties):
                    return False
            elif not put_line(out, key, &properties, now, routing) or seen >> key & 1:
                return False
            seen |= <uint64_t>1 << key
        put(out, pairs.data, pairs.size)
        return True
    finally:
        close_buffer(&pairs)


# --- headers as properties --------------------------------------------------------------

cdef int64_t expires_at(Span headers) noexcept:
    """The last second in which a message is delivered; 0 for no limit."""
    cdef int64_t value
    cdef size_t i
    while True:
        headers = behind(headers, b"\r\nNmqtt-Expires:")
        if headers.data == NULL:
            return 0
        take(&headers, begins(headers, b" "))
        value = i = 0
        while i < headers.size and i < 18 and c'0' <= headers.data[i] <= c'9':
            value = value * 10 + (headers.data[i] - c'0')
            i += 1
        if 0 < i < headers.size and headers.data[i] == c'\r':
            return value


cdef Span end_prefixed(Buffer* out, size_t start) noexcept:
    """Write the length before the bytes from ``start`` on, and return them."""
    cdef size_t size = out.size - start
    out.data[start - 2] = <char>(size >> 8)
    out.data[start - 1] = <char>size
    return span(out.data + start, size)


cdef bint put_value(Buffer* out, int key, Span text, Encoding encoding) except -1:
    """Add a value with its length; False if the property cannot have it."""
    cdef size_t start = out.size + 2
    put_number(out, 0, 2)
    if encoding == BASE64:
        return put_from_base64(out, text) and end_prefixed(out, start).size <= MAX_STRING
    if encoding == PERCENT:
        put_unquoted(out, text)
    else:
        put(out, text.data, text.size)
    text = end_prefixed(out, start)
    return is_topic(text) if key == RESPONSE_TOPIC else is_text(text)


cdef int put_pair(Buffer* out, Span name, Span value, Encoding encoding) except -1:
    cdef size_t start = out.size
    put_number(out, USER_PROPERTY, 1)
    if not (
        put_value(out, USER_PROPERTY, name, encoding)
        and put_value(out, USER_PROPERTY, value, encoding)
    ):
        out.size = start
    return 0


cdef int put_single(Buffer* out, Span name, Span value, int seen) except -1:
    """Add a property that is not among the bits of ``seen``; return these, with its own."""
    cdef size_t start = out.size
    cdef Encoding encoding = PERCENT
    cdef int key = CONTENT_TYPE
    if equals(name, b"Content-Type"):
        encoding = PLAIN
    elif equals(name, b"Nmqtt-Format") and (equals(value, b"0") or equals(value, b"1")):
        key = PAYLOAD_FORMAT
    elif equals(name, b"Nmqtt-Response"):
        key = RESPONSE_TOPIC
    elif equals(name, b"Nmqtt-Correlation"):
        key, encoding = CORRELATION_DATA, BASE64
    elif not equals(name, b"Nmqtt-Type"):
        return seen
    if seen >> key & 1:
        return seen
    put_number(out, key, 1)
    if key == PAYLOAD_FORMAT:
        put_number(out, value.data[0] - c'0', 1)
    elif not put_value(out, key, value, encoding):
        out.size = start
        return seen
    return seen | 1 << key


cdef Span stripped(Span text) noexcept:
    while text.size and text.data[0] in b" \t\r":
        take(&text, 1)
    while text.size and text.data[text.size - 1] in b" \t\r":
        text.size -= 1
    return text


cdef int put_properties(Buffer* out, Span headers, Span reply) except -1:
    """Add the properties for any header block, without the expiry, and for a reply subject."""
    cdef Buffer pairs
    cdef Span name
    cdef Span value
    cdef size_t start
    cdef int seen = 0
    take_until(&headers, c'\n')
    open_buffer(&pairs)
    try:
        while headers.size:
            value = take_until(&headers, c'\n')
            if memchr(value.data, c':', value.size) == NULL:
                continue
            name = take_until(&value, c':')
            value = stripped(value)
            if equals(name, b"Nmqtt-Property"):
                name = take_until(&value, c'=')
                put_pair(&pairs, name, value, PERCENT)
            elif begins(name, b"Nmqtt-") or equals(name, b"Content-Type"):
                seen = put_single(out, name, value, seen)
            elif not (equals(name, b"Nats-Msg-Id") and begins(value, b"$MQTT.")):
                put_pair(&pairs, name, value, PLAIN)
        put(out, pairs.data, pairs.size)
    finally:
        close_buffer(&pairs)
    if reply.size and not seen >> RESPONSE_TOPIC & 1:
        start = out.size
        put_number(out, RESPONSE_TOPIC << 16, 3)
        if put_topic(out, reply):
            end_prefixed(out, start + 3)
        else:
            out.size = start
    return 0
