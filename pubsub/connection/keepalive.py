"""PING and PONG, which detect a dead peer and measure the round-trip time.

The rules are nats-server's (processPingTimer). The first PING measures the round trip soon after
the connection begins. From then on, a PING is due every ``ping_interval``. Clients and leaf nodes
that sent something within the interval receive none, except once an hour. Routes and gateways
always receive one.

Intervals are measured on the monotonic clock: the wall clock can be adjusted while a PONG is
pending.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.errors import StaleConnection

if TYPE_CHECKING:
    from pubsub.connection.interfaces import PingedConnection

__all__ = ["NEVER", "SHORTEST_RTT", "plan_first_ping", "pong_received", "send_ping"]

#: The first PING is delayed by up to this fraction, so that peers that connected together do not
#: all answer at the same time.
FIRST_PING_JITTER = 0.2
#: Seconds after which the round trip is measured again, even if the peer is active.
RTT_INTERVAL = 3600.0
#: ``ping_sent`` before the first PING, as the monotonic clock may begin at 0
NEVER = float("-inf")
#: The shortest round trip in seconds. The clock may not have advanced, but 0 means "never
#: measured".
SHORTEST_RTT = 1e-9
#: The minimum seconds between two PINGs: with an interval of 0, the server would do nothing else.
SHORTEST_INTERVAL = 0.01


def interval_of(connection: PingedConnection) -> float:
    """Seconds between two PINGs."""
    interval, _ = connection.ping_options()
    return min(max(interval, SHORTEST_INTERVAL), connection.kind.longest_ping_interval)


def plan_first_ping(connection: PingedConnection) -> None:
    """Plan the first PING, which measures the round trip soon after the start."""
    delay = min(interval_of(connection), connection.kind.first_ping)
    _plan(connection, delay * (1 + connection.context.random.random() * FIRST_PING_JITTER))


def _plan(connection: PingedConnection, delay: float) -> None:
    deadlines = connection.context.deadlines
    deadlines.cancel(connection.ping_deadline)
    connection.ping_deadline = deadlines.add(delay, _ping_due, connection)


def _ping_due(connection: PingedConnection) -> None:
    connection.ping_deadline = None
    if connection.closed_state is not None or connection.link is None:
        return
    postponed = connection.ping_postponed()
    if postponed > 0:
        _plan(connection, postponed)
        return
    connection.debug(f"{connection.kind.name} Ping Timer")
    if not _is_active(connection):
        _, most = connection.ping_options()
        if connection.pings_out + 1 > most and not connection.is_transferring(
            interval_of(connection)
        ):
            connection.fault(StaleConnection())
            return
        send_ping(connection)
    _plan(connection, interval_of(connection))


def _is_active(connection: PingedConnection) -> bool:
    """Whether the peer sent something within the interval, and its round trip was measured
    recently."""
    context, link = connection.context, connection.link
    if connection.kind.always_pinged or link is None or not connection.rtt:
        return False
    silence = context.wall() - link.last_input
    # A negative value means that the clock was set back; then the time since the last input is
    # unknown.
    if not 0 <= silence < interval_of(connection):
        return False
    if context.monotonic() - connection.ping_sent > RTT_INTERVAL:
        return False
    connection.debug(f"Delaying PING due to remote client data or ping {silence:.0f}s ago")
    return True


def send_ping(connection: PingedConnection) -> None:
    """Send a PING and remember the time."""
    link = connection.link
    if link is None:
        return
    connection.ping_sent = connection.context.monotonic()
    connection.pings_out += 1
    if link.trace:
        connection.traced("out", "PING", b"")
    link.write(b"PING\r\n")
    link.flush()


def pong_received(connection: PingedConnection) -> None:
    """Measure the round-trip time; ignore a PONG without a PING."""
    if connection.pings_out:
        connection.pings_out = 0
        elapsed = connection.context.monotonic() - connection.ping_sent
        connection.rtt = max(elapsed, SHORTEST_RTT)
        if connection.link is not None:
            # The description of the requester for services of other accounts contains the round
            # trip.
            connection.link.forget_request_info()
