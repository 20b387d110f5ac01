# cython: language_level=3
from libc.stdint cimport int64_t

from pubsub.router.native.types cimport Conn, Core

cdef extern from *:
    # Cython's own macro
    bint unlikely(bint) noexcept nogil

cdef enum:
    # A unit is about the work of receiving a message and delivering it to one subscriber, 20 to
    # 50 ns. The router reads the clock, which takes 25 ns, once for so many units.
    UNITS = 256
    # so many bytes of input count as one unit at least
    BYTES = 64
    # SUB and UNSUB: some hundred nanoseconds, and microseconds when other servers are notified.
    SUBSCRIBING = 16

cdef extern from "<stdint.h>":
    # No limit for matching. Cython would keep an enum in a ``long``, which may have 32 bits.
    const int64_t UNLIMITED "(INT64_C(1) << 62)"

cdef bint read_clock(Core* core) noexcept
cdef int wait_for_turn(Conn* conn) except -1
cdef int plan_turn(Core* core) except -1
cdef Conn* next_waiting(Core* core) noexcept


cdef inline bint slice_over(Core* core) noexcept:
    """Whether the slice is over: further work has to wait for a later turn."""
    return core.units <= 0 and read_clock(core)


cdef inline void set_units(Core* core, int units) noexcept:
    core.units_per_clock_read = units
    # With one unit every operation ends a slice, however short it is.
    core.bytes_per_clock_read = (units - 1) * BYTES + 1
    # A tenth of a millisecond; with one unit, all of them are long. Without a scheduler there are no
    # later turns.
    core.short_matching = UNLIMITED if core.scheduler == NULL else 2 * (units - 1) - 1
    core.short_delivery = <size_t>-1 if core.scheduler == NULL else 4 * (units - 1)


cdef inline void spend(Core* core, int64_t units) noexcept:
    core.units -= units


cdef inline void spend_all(Core* core) noexcept:
    """After slow work, such as a call into Python: read the clock before the next operation."""
    core.units = 0


cdef inline void end_slice(Core* core) noexcept:
    """End the slice after the current operation."""
    core.units = 0
    # any time in the past but 0.0, which means that the slice has not begun
    core.slice_end = -1.0


cdef inline void begin_slice(Core* core) noexcept:
    """Begin a slice for the next link. It contains at least one operation."""
    core.units = core.units_per_clock_read
    core.slice_end = 0.0
