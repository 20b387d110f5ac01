"""The table of the connections of one kind."""

from __future__ import annotations

import pytest

from pubsub.errors import ClosedState, SlowConsumer, StaleConnection
from tests.connection.peers import KINDS


@pytest.mark.parametrize("kind", KINDS)
def test_close_all_closes_the_connections_and_waits_for_the_transports(kind: str) -> None:
    peer = KINDS[kind]()
    protocol, table = peer.protocol, peer.protocol.table
    gone: list[object] = []
    protocol.transport.loseConnection = lambda: None
    table.close_all().addCallback(gone.append)
    assert protocol.closed_state is ClosedState.SERVER_SHUTDOWN
    assert (table.closing, table.open, table.alive, gone) == (True, {}, 1, [])
    protocol.connectionLost()
    assert (table.alive, gone) == (0, [None])
    table.when_all_lost().addCallback(gone.append)
    assert gone == [None, None]


@pytest.mark.parametrize("kind", KINDS)
def test_connection_after_close_all_is_dropped(kind: str) -> None:
    peer = KINDS[kind]()
    table = peer.protocol.table
    table.closing = True
    late = KINDS[kind]().protocol
    late.table = table
    late.link = None
    late.connectionMade()
    assert late.closed_state is ClosedState.SERVER_SHUTDOWN
    assert list(table.open.values()) == [peer.protocol]


@pytest.mark.parametrize("kind", KINDS)
def test_slow_and_stale_connections_of_each_kind_are_counted(kind: str) -> None:
    slow, stale = KINDS[kind]().protocol, KINDS[kind]().protocol
    slow.fault(SlowConsumer())
    stale.fault(StaleConnection())
    assert (slow.table.slow_consumers, slow.table.stale_connections) == (1, 0)
    assert (stale.table.slow_consumers, stale.table.stale_connections) == (0, 1)
    assert slow.closed_state is ClosedState.SLOW_CONSUMER_PENDING_BYTES
    assert stale.closed_state is ClosedState.STALE_CONNECTION


@pytest.mark.parametrize("kind", ["route", "gateway", "leafnode"])
def test_output_outside_of_a_read_is_flushed_once_in_the_next_turn(kind: str) -> None:
    peer = KINDS[kind]()
    context = peer.protocol.context
    planned = len(context.deadlines.clock.getDelayedCalls())
    peer.protocol.send(b"PING\r\n")
    peer.protocol.send(b"PING\r\n")
    assert len(context.deadlines.clock.getDelayedCalls()) == planned + 1
    assert peer.send(b"").count(b"PING\r\n") == 2
