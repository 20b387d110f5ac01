# cython: language_level=3
"""The twin of :mod:`pubsub.router.reserved`."""

from pubsub.router.native.text cimport starts_with


cdef inline bint is_for_mqtt(const char* p, int n) noexcept nogil:
    if not starts_with(p, n, b"$MQTT.", 6):
        return False
    p += 6
    n -= 6
    return (
        starts_with(p, n, b"msgs.", 5) or starts_with(p, n, b"JSA.", 4)
        or starts_with(p, n, b"rmsgs.", 6) or starts_with(p, n, b"store.", 6)
        or starts_with(p, n, b"pub.", 4) or (n == 5 and starts_with(p, n, b"state", 5))
        or starts_with(p, n, b"sub.", 4) or starts_with(p, n, b"sess.", 5)
        or starts_with(p, n, b"qos2.", 5) or starts_with(p, n, b"out.", 4)
        or starts_with(p, n, b"deliver.", 8)
    )
