"""No subject, reply subject or queue group has CR or LF, and none closes a link between servers."""

from __future__ import annotations

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.errors import InvalidSubject, LineBreakInSubject
from pubsub.interfaces import PeerKind
from tests.router.recording import World
from tests.router.serving import gateway, leaf, route

#: at each place of the words of eight bytes that the compiled router reads
WITH_CR = [b"a" * at + b"\r" + b"b" * rest for at in range(18) for rest in (0, 1, 9)]
in_pieces = pytest.mark.parametrize("piece", [1, 1000])


@pytest.fixture(autouse=True)
def reader(world: World) -> None:
    assert world.attach("reader").subscribe(b">", b"", b"1")


def feed(world: World, name: str, data: bytes, piece: int) -> list[type]:
    """Return the kinds of the peer's faults."""
    for at in range(0, len(data), piece):
        world.feed(name, data[at : at + piece])
    return [type(fault) for fault in world.peers[name].faults]


@in_pieces
def test_publisher_is_refused(world: World, piece: int) -> None:
    forms = b"PUB %b 0", b"PUB a %b 0", b"HPUB %b 0 0", b"HPUB a %b 0 0"
    for line in [b"PUB \na 0", *(form % each for form in forms for each in WITH_CR)]:
        world.attach(name := line.hex())
        assert feed(world, name, line + b"\r\n\r\n", piece) == [LineBreakInSubject]
    assert world.output("reader") == b""
    world.attach("other")
    assert not feed(world, "other", b"PUB a\v\f\x8d\x8a\0bcdefgh 0\r\n\r\n", piece)
    assert world.output("reader") == b"MSG a\v\f\x8d\x8a\0bcdefgh 1 0\r\n\r\n"


@in_pieces
def test_subscriber_is_refused(world: World, piece: int) -> None:
    link = world.attach("c")
    lines = [b"SUB %b 1\r\n" % each for each in (*WITH_CR[1:], b"\na", b"a q\r")]
    assert feed(world, "c", b"".join(lines), piece) == [InvalidSubject] * len(lines)
    assert not link.subscriptions()


@in_pieces
@pytest.mark.parametrize(
    ("connect", "start"), [(route, b"RMSG $G"), (gateway, b"RMSG $G"), (leaf, b"LMSG")]
)
def test_message_of_a_server_is_dropped_and_its_link_stays(world, connect, start, piece) -> None:
    connect(world, "s")
    bad = *WITH_CR, b"\na", b"p.\na", b"a\rb\rc", b"a r\r", b"a $JS.ACK.x@\nb", b"a | q\r"
    lines = [b"%b %b 2\r\nhi\r\n" % (start, each) * 2 for each in (*bad, b"good")]
    with capturedLogs() as logged:
        assert not feed(world, "s", b"".join(lines), piece)
    assert world.output("reader") == b"MSG good 1 2\r\nhi\r\n" * 2
    assert "Dropped a message with CR or LF" in formatEvent(logged[0])


def test_plugin_can_neither_publish_nor_subscribe(world: World) -> None:
    link = world.attach("plugin", kind=PeerKind.INTERNAL)
    for text in (*WITH_CR, *(each.replace(b"\r", b"\n") for each in WITH_CR), b"good"):
        for one, other in (text, b""), (b"a", text):
            results = {
                bool(link.publish(one, other, b"", b"")),
                bool(world.router.publish("$G", one, other, b"", b"")),
                link.subscribe(one, other, one + other),
            }
            assert results == {text == b"good"}
