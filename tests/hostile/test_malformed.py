"""Malformed input of every kind: the answer, the close reason, the log, and the other clients."""

from __future__ import annotations

import time

import pytest

from pubsub.connection.rate_limited_log import LINES_PER_SECOND
from tests.hostile.peers import Peer, Witness
from tests.hostile.servers import Server, Starter, eventually
from tests.hostile.table import GUARDED, OPEN, ROWS, Row

PONG = b"PONG\r\n"

pytestmark = pytest.mark.compared


class Ground:
    """A server, its witness, and the number of log lines that tests have caused."""

    def __init__(self, server: Server, **options: str) -> None:
        self.server = server
        self.witness = Witness(server.client(**options), server.client(**options))
        self._seconds = (0, 0)
        self._lines = [0, 0]

    def may_be_provoked(self) -> bool:
        """Return whether the rate limit of the log allows another line in this second, and count
        it.

        The server's seconds may be those of the wall clock or of the monotonic clock, depending on
        its reactor.
        """
        now = int(time.time()), int(time.monotonic())
        for which in (0, 1):
            if now[which] != self._seconds[which]:
                self._lines[which] = 0
        self._seconds = now
        if max(self._lines) >= LINES_PER_SECOND - 2:
            return False
        self._lines = [lines + 1 for lines in self._lines]
        return True


class Grounds:
    """The servers for the table; several, so that few rows have to wait for the rate limit of a
    log."""

    def __init__(self, start: Starter) -> None:
        self.open = [Ground(start(OPEN)) for _ in range(3)]
        self.guarded = [Ground(start(GUARDED), auth_token="s3cret")]

    def pick(self, row: Row) -> Ground:
        """Return a server for this row."""
        grounds = self.guarded if row.guarded else self.open
        return eventually(
            lambda: next((ground for ground in grounds if ground.may_be_provoked()), None),
            "a log with room",
        )


@pytest.fixture(scope="module")
def grounds(start_shared: Starter) -> Grounds:
    return Grounds(start_shared)


def expectation(row: Row, server: Server) -> tuple[tuple[bytes, ...], str]:
    """Return the possible answers, and the reason for closing."""
    if row.older is not None and server.version < (2, 10):
        return row.older.answers, row.older.reason
    if row.repeated and not server.flavour.ours:
        return (row.answer, row.answer * 2), row.reason
    return (row.answer,), row.reason


def provoke(ground: Ground, row: Row, trickle: bool) -> None:
    """Send a row's bytes, and check all effects."""
    server, witness = ground.server, ground.witness
    answers, reason = expectation(row, server)
    with server.peer() as peer:
        peer.send(row.before)
        if trickle:
            middle = len(row.data) // 2
            peer.trickle(row.data[:middle])
            witness.speak()
            peer.trickle(row.data[middle:])
        else:
            peer.send(row.data)
        witness.speak()
        assert (peer.rest() if reason else peer.until_pong(row.answer.count(PONG))) in answers
    witness.check()
    if not reason:
        assert not server.page(f"connz?state=closed&cid={peer.cid}")["connections"] or (
            server.reason(peer.cid) == "Client Closed"
        )
    else:
        assert server.reason(peer.cid) == reason
    if server.flavour.ours:
        eventually(
            lambda: (
                f"cid:{peer.cid} - " in server.log
                and "Client connection closed" in server.log.rpartition(f"cid:{peer.cid} - ")[2]
            ),
            "the last line about a connection",
        )
        assert len(server.lines(peer.cid)) == row.lines, server.lines(peer.cid)


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_malformed_input_is_answered_as_by_nats_server(grounds: Grounds, row: Row) -> None:
    provoke(grounds.pick(row), row, trickle=False)


@pytest.mark.slow
@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_malformed_input_byte_by_byte_has_the_same_answer(grounds: Grounds, row: Row) -> None:
    provoke(grounds.pick(row), row, trickle=True)


def test_afterwards_only_the_other_clients_are_connected(grounds: Grounds) -> None:
    for ground in [*grounds.open, *grounds.guarded]:
        server = ground.server
        eventually(
            lambda server=server: server.varz("connections") == 2,  # type: ignore[misc]
            "only the bystanders are left",
        )
        ground.witness.check()


def test_input_before_a_half_close_is_processed(
    grounds: Grounds,
) -> None:
    """Complete operations count, incomplete ones do not."""
    server = grounds.open[0].server
    with server.client() as listener, server.client() as peer:
        listener.send(b"SUB last 1\r\n")
        listener.ping()
        peer.send(b"PUB last 4\r\ngone\r\nPUB last 4\r\nhal")
        peer.half_close()
        assert peer.rest() == b""
        assert listener.until_pong() == b"MSG last 1 4\r\ngone\r\n"
    assert server.reason(peer.cid) == "Client Closed"


def test_client_that_sends_nothing_stays_connected(grounds: Grounds) -> None:
    with Peer(grounds.open[0].server.port) as peer:
        grounds.open[0].witness.check()
        assert peer.silent()
        peer.ping()
