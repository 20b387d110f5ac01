# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Small functions on bytes: splitting, numbers, subjects. All are inline, and none allocates."""

from libc.stdint cimport uint64_t
from libc.string cimport memcmp, memcpy

cdef extern from *:
    """
    static const char pubsub_pairs[] =
        "00010203040506070809101112131415161718192021222324252627282930313233343536373839"
        "40414243444546474849505152535455565758596061626364656667686970717273747576777879"
        "8081828384858687888990919293949596979899";
    """
    # the numbers from 0 to 99, two digits each
    const char* PAIRS "pubsub_pairs"
    # of GCC and Clang
    int trailing_zeros "__builtin_ctzll"(unsigned long long) noexcept nogil


cdef inline bint blank(char c) noexcept nogil:
    return c == c' ' or c == c'\t'


cdef inline uint64_t word_at(const void* data) noexcept nogil:
    """Eight bytes, the first the lowest; compilers make one load of it."""
    cdef const unsigned char* p = <const unsigned char*>data
    return (
        <uint64_t>p[0] | <uint64_t>p[1] << 8 | <uint64_t>p[2] << 16 | <uint64_t>p[3] << 24
        | <uint64_t>p[4] << 32 | <uint64_t>p[5] << 40 | <uint64_t>p[6] << 48 | <uint64_t>p[7] << 56
    )


cdef inline uint64_t bytes_below(uint64_t word, uint64_t limit) noexcept nogil:
    """Mark the first of eight bytes that is less than ``limit``, which is at most 128; 0: none is.

    The subtraction sets the highest bit of such a byte, and ``~word`` excludes bytes that had it.
    Marks after the first one mean nothing.
    """
    return (
        word - limit * <uint64_t>0x0101010101010101
    ) & ~word & <uint64_t>0x8080808080808080


cdef inline bint has_line_break(const char* p, int n) noexcept nogil:
    """Whether there is a CR or LF."""
    cdef int i = 0
    if n >= 8:
        # The last eight bytes may overlap.
        while not bytes_below(word_at(p + i), c'\r' + 1):
            if i == n - 8:
                return False
            i = min(i + 8, n - 8)
    while i < n:
        if <unsigned char>p[i] <= c'\r' and (p[i] == c'\r' or p[i] == c'\n'):
            return True
        i += 1
    return False


cdef inline bint separates(char c, bint* line_break) noexcept nogil:
    """Whether a byte ends a field; see :c:func:`split_fields`."""
    if <unsigned char>c > c' ':
        return False
    if c == c' ':
        return True
    if c == c'\r' or c == c'\n':
        if line_break == NULL:
            return True
        line_break[0] = True
    return c == c'\t'


cdef inline int split_fields(
    const char* p, int n, const char** starts, int* lengths, int limit, bint* line_break
) noexcept nogil:
    """Split on space and tab.

    :param line_break: set if a field has a CR or LF; with NULL, these separate fields, too.
    :returns: the number of fields, ``limit + 1`` if there are more than ``limit``.
    """
    cdef int count = 0
    cdef int i = 0
    cdef int start
    cdef uint64_t found
    while True:
        while i < n and separates(p[i], line_break):
            i += 1
        if i >= n:
            return count
        if count == limit:
            return limit + 1
        start = i
        i += 1
        # Subjects are long: skip what cannot be a separator, eight bytes at a time.
        while n - i >= 8:
            found = bytes_below(word_at(p + i), c' ' + 1)
            if found:
                i += trailing_zeros(found) >> 3
                break
            i += 8
        while i < n and not separates(p[i], line_break):
            i += 1
        starts[count] = p + start
        lengths[count] = i - start
        count += 1


cdef inline int parse_size(const char* p, int n) noexcept nogil:
    """1 to 9 ASCII digits as a number, -1 for anything else (nats-server's parseSize)."""
    cdef int i
    cdef int value = 0
    cdef int digit
    if n == 0 or n > 9:
        return -1
    for i in range(n):
        digit = p[i] - c'0'
        if digit < 0 or digit > 9:
            return -1
        value = value * 10 + digit
    return value


cdef inline int write_number(char* out, uint64_t value) noexcept nogil:
    """Write ``value`` in decimal; the number of bytes (at most 20)."""
    cdef char digits[20]
    cdef int start = 20
    while value >= 100:
        start -= 2
        memcpy(digits + start, PAIRS + 2 * (value % 100), 2)
        value //= 100
    if value >= 10:
        start -= 2
        memcpy(digits + start, PAIRS + 2 * value, 2)
    else:
        start -= 1
        digits[start] = <char>(c'0' + value)
    memcpy(out, digits + start, 20 - start)
    return 20 - start


cdef inline bint is_literal(const char* p, int n) noexcept nogil:
    """No empty token, and no token that is exactly ``*`` or ``>``."""
    cdef int start = 0
    cdef int i
    for i in range(n + 1):
        if i == n or p[i] == c'.':
            if i == start:
                return False
            if i - start == 1 and (p[start] == c'*' or p[start] == c'>'):
                return False
            start = i + 1
    return True


cdef inline int classify_pattern(const char* p, int n, int* tokens) noexcept nogil:
    """-1 if not a subject one can subscribe to, 0 literal, 1 with wildcards."""
    cdef int start = 0
    cdef int end
    cdef int kind = 0
    tokens[0] = 0
    while True:
        end = start
        while end < n and p[end] != c'.':
            end += 1
        if end == start:
            return -1
        tokens[0] += 1
        if end - start == 1:
            if p[start] == c'>':
                # It has to be the last token.
                return 1 if end == n else -1
            if p[start] == c'*':
                kind = 1
        if end == n:
            return kind
        start = end + 1


cdef inline int count_tokens(const char* p, int n) noexcept nogil:
    """The number of tokens of a subject."""
    cdef int count = 1
    cdef int i
    for i in range(n):
        if p[i] == c'.':
            count += 1
    return count


cdef inline bint has_empty_token(const char* p, int n) noexcept nogil:
    """Whether a published subject has an empty token, so that no subscription can match it."""
    cdef uint64_t dots = <uint64_t>0x2E2E2E2E2E2E2E2E
    cdef int i = 0
    if n == 0 or p[0] == c'.' or p[n - 1] == c'.':
        return True
    if n > 8:
        # Compare eight bytes and those behind each of them at once; the last nine may overlap.
        while True:
            if bytes_below((word_at(p + i) ^ dots) | (word_at(p + i + 1) ^ dots), 1):
                return True
            if i == n - 9:
                return False
            i = min(i + 8, n - 9)
    for i in range(1, n):
        if p[i] == c'.' and p[i - 1] == c'.':
            return True
    return False


cdef inline bint starts_with(const char* p, int n, const char* prefix, int length) noexcept nogil:
    return n >= length and memcmp(p, prefix, length) == 0


cdef inline char* write_field(char* at, const char* text, size_t n) noexcept nogil:
    """Write a field and the space behind it; the place of the next field."""
    memcpy(at, text, n)
    at[n] = c' '
    return at + n + 1
