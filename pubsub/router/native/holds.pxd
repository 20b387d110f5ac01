# cython: language_level=3
"""The compiled version of :mod:`pubsub.router.python.holds`."""

from pubsub.router.native.prefixes cimport PREFIX_LENGTH, has_prefix
from pubsub.router.native.text cimport starts_with
from pubsub.router.native.types cimport Account, Conn, Core, Message

cdef enum:
    # as in ``pubsub.values.jetstream``
    CONGESTED = 16
    REPORTED_BYTES = 65536


cdef inline bint is_congested(Core* core, Conn* dest) noexcept:
    return dest.pending > core.max_pending // CONGESTED


cdef inline bint is_reported(Conn* dest, size_t before, Message* m) noexcept:
    """Whether to report the last message of a congested link, which had ``before`` bytes."""
    cdef int at = PREFIX_LENGTH if has_prefix(m.reply, m.rlen) else 0
    return before // REPORTED_BYTES != dest.pending // REPORTED_BYTES and (
        m.rlen > 0 and starts_with(m.reply + at, m.rlen - at, b"$JS.ACK.", 8)
    )


cdef inline int report_congestion(Conn* dest, Account* account, bytes inbox, Message* m) except -1:
    """The handler only sets a timer, so no link or subscription ends."""
    congested = getattr(<object>dest.handler, "delivery_congested", None)
    if congested is not None:
        congested(<object>account.name, inbox, <bytes>m.reply[:m.rlen])
    return 0
