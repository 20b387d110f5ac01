"""Readers that stop reading while others publish."""

from __future__ import annotations

import pytest

from tests.hostile.flooding import PAYLOAD, Deaf, load
from tests.hostile.peers import Witness
from tests.hostile.servers import Starter, eventually
from tests.support.servers import needs_proc

MEBIBYTE = 1 << 20
#: Beyond max_pending: the pool of output blocks (16 MiB), the read buffer, one more message.
MARGIN = 40 * MEBIBYTE


@needs_proc
@pytest.mark.parametrize("stall", [True, False], ids=["stall", "no_fast_producer_stall"])
def test_reader_that_stops_is_closed_or_slows_the_publisher(start: Starter, stall: bool) -> None:
    server = start(
        f"max_pending: 8MB\nwrite_deadline: 60s\nno_fast_producer_stall: {str(not stall).lower()}\n"
    )
    witness = Witness(server.client(), server.client())
    before = server.resident()
    with Deaf(server) as deaf, load(server) as publisher:
        if stall:
            # the publisher is slowed down at 75 %, so this takes some time
            assert server.reason(deaf.cid) == "Slow Consumer (Pending Bytes)"
            assert server.varz("slow_consumers") == 1
            assert server.varz("stalled_clients") > 0
        else:
            sent = eventually(lambda: server.varz("in_msgs") > 20_000, "the load goes on")
            assert sent
            # its pending output stays below three quarters of the limit, and it stays connected
            assert not server.page(f"connz?state=closed&cid={deaf.cid}")["connections"]
            assert server.varz("slow_consumers") == 0
        witness.check()
        assert server.resident() - before < 8 * MEBIBYTE + MARGIN
    publisher.ping()
    witness.check()
    if stall:
        assert len(server.lines(deaf.cid)) == 1


@needs_proc
def test_slow_readers_share_large_messages(start: Starter) -> None:
    server = start("max_pending: 4MB\n")
    witness = Witness(server.client(), server.client())
    before = server.resident()
    deaf = [Deaf(server) for _ in range(20)]
    with load(server):
        for peer in deaf:
            assert server.reason(peer.cid) == "Slow Consumer (Pending Bytes)"
        witness.check()
    # each subscriber may reach its own limit, but large payloads are stored only once
    assert server.resident() - before < 20 * 4 * MEBIBYTE + MARGIN
    assert server.varz("slow_consumers") == 20
    witness.check()


def test_reader_that_accepts_nothing_is_closed_after_write_deadline(start: Starter) -> None:
    server = start('write_deadline: "200ms"\nmax_pending: 64MB\n')
    witness = Witness(server.client(), server.client())
    publisher = server.client()
    with Deaf(server) as deaf:
        publisher.send(PAYLOAD * 1000)
        publisher.ping()
        assert server.reason(deaf.cid) == "Slow Consumer (Write Deadline)"
    assert server.varz("slow_consumers") == 1
    assert len(server.lines(deaf.cid)) == 1
    witness.check()
