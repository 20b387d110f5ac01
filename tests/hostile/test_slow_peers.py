"""Peers that send nothing, half of everything, or one byte at a time.

The servers have short time limits here; the tests make no assertion about times.
"""

from __future__ import annotations

from typing import Any

import pytest

from tests.hostile.peers import Peer, Witness
from tests.hostile.servers import Server, Starter, eventually
from tests.support.certs import Authority

EXPIRED = b"-ERR 'Authentication Timeout'\r\n"
STALE = b"-ERR 'Stale Connection'\r\n"
#: A fast machine trickles more than the default length of a line before the timeout.
GUARDED = "debug: true\nmax_control_line: 65536\nauthorization { token: s3cret, timeout: 0.3 }"


@pytest.fixture(scope="module")
def guarded(start_shared: Starter) -> Server:
    return start_shared(GUARDED)


def punctual(server: Server, **options: Any) -> Peer:
    """Connect a client within the time limit; on a busy machine, this may need several attempts."""

    def join() -> Peer | None:
        try:
            return server.client(**options)
        except AssertionError, OSError:
            return None

    return eventually(join, "a client in time")


@pytest.fixture
def witness(guarded: Server) -> Witness:
    token = "s3cret"
    return Witness(punctual(guarded, auth_token=token), punctual(guarded, auth_token=token))


@pytest.mark.compared
@pytest.mark.parametrize(
    "data",
    [b"", b"C", b"CONNECT", b"CONNECT   \t ", b'CONNECT {"auth_token":"s3cret"}', b"CONNECT {}\r"],
    ids=["nothing", "a byte", "a verb", "blanks", "no line end", "half a line end"],
)
def test_client_without_connect_is_closed_after_the_timeout(
    guarded: Server, witness: Witness, data: bytes
) -> None:
    with guarded.peer() as peer:
        peer.trickle(data)
        assert peer.rest() == EXPIRED
    assert guarded.reason(peer.cid) == "Authentication Timeout"
    if guarded.flavour.ours:
        assert len(guarded.lines(peer.cid)) == 1
    witness.check()


@pytest.mark.compared
def test_slow_connect_does_not_extend_the_timeout(guarded: Server, witness: Witness) -> None:
    with guarded.peer() as peer:
        peer.send(b"CONNECT {")
        while peer.trickle(b" ") and peer.silent():
            witness.speak()
            witness.check()
        assert peer.rest() == EXPIRED
    assert guarded.reason(peer.cid) == "Authentication Timeout"


@pytest.mark.compared
def test_many_clients_without_connect_are_all_closed(guarded: Server, witness: Witness) -> None:
    peers = [guarded.peer() for _ in range(200)]
    witness.check()
    assert {peer.rest() for peer in peers} == {EXPIRED}
    witness.check()
    assert {guarded.reason(peer.cid) for peer in peers[::40]} == {"Authentication Timeout"}


@pytest.mark.compared
def test_client_that_does_not_answer_pings_is_closed(start: Starter) -> None:
    server = start('ping_interval: "300ms"\nping_max: 2\n')
    with server.peer() as silent, server.client() as half:
        # an incomplete payload does not count as activity either
        half.send(b"PUB foo 100\r\nhalf of it")
        for peer in (silent, half):
            assert peer.rest().replace(b"PING\r\n", b"") == STALE
            assert server.reason(peer.cid) == "Stale Connection"
    if server.version >= (2, 12):
        assert server.varz("stale_connections") == 2


def test_slow_payload_keeps_the_connection_open(start: Starter) -> None:
    """The client cannot answer PING in the middle of it, but it is not stale."""
    server = start()
    with server.client() as reader, server.client() as writer:
        witness = Witness(server.client(), server.client())
        reader.send(b"SUB slow 1\r\n")
        reader.ping()
        writer.send(b"PUB slow 2000\r\n")
        for _ in range(20):
            writer.trickle(b"x" * 100)
            witness.check()
        assert reader.until_pong() == b""
        writer.send(b"\r\n")
        writer.ping()
        assert reader.until_pong() == b"MSG slow 1 2000\r\n" + b"x" * 2000 + b"\r\n"


@pytest.fixture(scope="module")
def encrypted(start_shared: Starter, tmp_path_factory: pytest.TempPathFactory) -> Server:
    authority = Authority(tmp_path_factory.mktemp("ca"))
    issued = authority.issue("server", names=["localhost"], addresses=["127.0.0.1"])
    return start_shared(
        f"debug: true\nallow_non_tls: true\n"
        f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}", timeout: 0.3 }}'
    )


@pytest.mark.parametrize(
    "data",
    [b"\x16\x03\x01", b"\x16\x03\x01\x02\x00\x01\x00\x01"],
    ids=["half a record header", "the beginning of a hello"],
)
def test_missing_tls_handshake_times_out(encrypted: Server, data: bytes) -> None:
    plain = Witness(punctual(encrypted), punctual(encrypted))
    with encrypted.peer() as peer:
        peer.trickle(data)
        assert peer.rest() == b""
    assert encrypted.reason(peer.cid) == "TLS Handshake Failure"
    plain.check()


def test_binary_data_in_place_of_tls_fails_the_handshake(encrypted: Server) -> None:
    with encrypted.peer() as peer:
        peer.send(b"\x16\x03\x01\x00\x20" + bytes(range(32)))
        peer.rest()  # perhaps a TLS alert, which is not checked here
    assert encrypted.reason(peer.cid) == "TLS Handshake Failure"


@pytest.fixture(scope="module")
def proxied(start_shared: Starter) -> Server:
    return start_shared("proxy_protocol: true\ndebug: true\n")


@pytest.fixture(scope="module")
def impatient(start_shared: Starter) -> Server:
    """No option sets this timeout. The tests of the handshake check its value with a clock."""
    prelude = "from pubsub.connection import handshake; handshake.PROXY_TIMEOUT = 0.5"
    return start_shared("proxy_protocol: true\ndebug: true\n", prelude)


@pytest.mark.slow
@pytest.mark.parametrize("data", [b"", b"PROXY TCP4 1"], ids=["nothing", "half of it"])
def test_missing_proxy_header_times_out(impatient: Server, data: bytes) -> None:
    server = impatient
    with Peer(server.port) as peer:
        peer.send(data)
        assert peer.rest() == b""
    assert server.reason(peer.cid) == "Protocol Violation"
    assert len(server.lines(peer.cid)) == 1


@pytest.mark.parametrize(
    "data",
    [
        b"PROXY TCP4 999.0.0.1 192.0.2.1 1 2\r\n",
        b"PROXY " + b"x" * 200,
        b"\r\n\r\n\x00\r\nQUIT\n\x31\x11\x00\x0c" + bytes(12),
        b"\r\n\r\n\x00\r\nQUIT\n\x21\xff\xff\xff",
    ],
    ids=["no address", "too long", "a version that does not exist", "a family that does not exist"],
)
def test_malformed_proxy_header_is_refused(proxied: Server, data: bytes) -> None:
    server = proxied
    for trickle in (False, True):
        with server.peer() as peer:
            if trickle:
                peer.trickle(data)
            else:
                peer.send(data)
            assert peer.rest() == b""
        assert server.reason(peer.cid) == "Protocol Violation"
        eventually(lambda cid=peer.cid: server.lines(cid))  # type: ignore[misc]
        assert len(server.lines(peer.cid)) == 1
