"""Header editors: which messages they get, and what becomes of their results."""

from __future__ import annotations

from dataclasses import replace
from itertools import product

import pytest
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.errors import UnfitPlugin
from pubsub.interfaces import IHeaderEditor, IRouter, PeerKind, ServerPeer
from pubsub.router.subjects import matches
from tests.router.recording import QUIET, World, play

BLOCK = b"NATS/1.0\r\nBy: a\r\n\r\n"


@implementer(IHeaderEditor)
class Editor:
    def __init__(self, subjects=(b"in.>",), markers=(b"mark",), result=BLOCK):
        self.subjects, self.markers, self.result, self.seen = subjects, markers, result, []

    def edit(self, sender, subject, headers):
        self.seen.append(subject)
        return headers if self.result is None else self.result


def setup(world, editor=None):
    world.attach("b")
    world.feed("b", b"SUB > 1\r\n")
    world.router.set_header_editor("test", editor or Editor())


@pytest.mark.parametrize(
    ("kind", "plain", "with_headers", "is_edited"),
    [
        (PeerKind.CLIENT, b"PUB", b"HPUB", True),
        (PeerKind.LEAF, b"LMSG", b"HMSG", True),
        (PeerKind.ROUTE, b"RMSG", b"HMSG", False),
    ],
)
def test_messages_are_edited_where_they_enter(backend, kind, plain, with_headers, is_edited):
    def linked(world):
        if kind != PeerKind.CLIENT:
            world.peers["a"].link.peer = ServerPeer(account="$G")
        setup(world)

    marked = b"NATS/1.0\r\nMARK:\r\n\r\n"
    data = b"%b in.a 2\r\nhi\r\n" % plain * 3 + b"%b out 0\r\n\r\n" % plain
    data += b"%b out 19 20\r\n%b!\r\n" % (with_headers, marked)
    first = b"HMSG in.a 1 19 21\r\n%bhi\r\n" % BLOCK if is_edited else b"MSG in.a 1 2\r\nhi\r\n"
    last = b"HMSG out 1 19 20\r\n%b!\r\n" % (BLOCK if is_edited else marked)
    world = play(backend, data, linked, kind=kind)
    assert world.output("b") == first * 3 + b"MSG out 1 0\r\n\r\n" + last


def test_an_editor_gets_exactly_its_subjects_also_on_a_repeated_line(world):
    def joined(tokens):
        return [b".".join(row) for size in (1, 2, 3) for row in product(tokens, repeat=size)]

    verifyObject(IRouter, world.router)
    world.attach("a")
    subjects = joined([b"a", b"ab", b"*"])
    for pattern in [*joined([b"a", b"*", b"*a"]), b">", b"a.>", b"*.a.>", b">a"]:
        world.feed("a", b"PUB a 0\r\n\r\n" * 3)
        world.router.set_header_editor("test", editor := Editor([pattern], result=None))
        world.feed("a", b"".join(b"PUB %b 0\r\n\r\n" % each for each in subjects))
        assert editor.seen == [each for each in subjects if matches(each, pattern)]
    world.router.set_header_editor("test", None)
    assert world.router.header_editors is None


def test_a_large_message_keeps_its_payload_for_all_readers(world):
    setup(world)
    world.feed("b", b"SUB in.* 2\r\n")
    world.attach("a")
    payload = bytes(range(256)) * 200
    world.feed("a", b"PUB in.a 51200\r\n" + payload[:9])
    world.feed("a", payload[9:] + b"\r\n")
    assert world.output("b").count(b" 19 51219\r\n%b%b\r\n" % (BLOCK, payload)) == 2


@pytest.mark.parametrize("result", [b"", b"x\r\n\r\n", BLOCK.decode(), bytearray(BLOCK), 1])
def test_a_slip_lets_nothing_through(world, result):
    setup(world, Editor(result=result))
    world.attach("a")
    world.feed("a", b"HPUB in.a 19 19\r\n%b\r\n" % BLOCK)
    assert world.output("b") == b""
    for editor in Editor(b"in"), Editor([b"a..b"]), Editor(["a"]), Editor(markers=[b""]):
        with pytest.raises(UnfitPlugin):
            world.router.set_header_editor("other", editor)


@pytest.mark.parametrize(("kind", "verb"), [(PeerKind.CLIENT, b"PUB"), (PeerKind.LEAF, b"LMSG")])
def test_max_payload_counts_the_new_headers_and_ends_no_connection(backend, kind, verb):
    world = World(backend)
    setup(world)
    link = world.attach("a", replace(QUIET, max_payload=20), kind)
    if kind == PeerKind.LEAF:
        link.peer = ServerPeer(account="$G")
    world.feed("a", b"%b in.a 1\r\nx\r\n%b in.a 2\r\nxx\r\n" % (verb, verb))
    assert world.output("b") == b"HMSG in.a 1 19 20\r\n%bx\r\n" % BLOCK
    assert not link.closed


@pytest.mark.parametrize(
    ("inbox", "stored", "is_edited"),
    [(b"box", b"in.a", True), (b"in.a", b"out", True), (b"box", b"out", False)],
)
def test_a_delivery_from_a_leaf_node_matches_by_both_subjects(backend, inbox, stored, is_edited):
    world = World(backend)
    setup(world)
    world.attach("a", replace(QUIET, max_payload=2), PeerKind.LEAF).peer = ServerPeer(account="$G")
    world.feed("a", b"LMSG %b $JS.ACK.S.C.1.1.1.1.0@%b 2\r\nxx\r\n" % (inbox, stored))
    assert world.output("b").partition(b"\r\n")[2] == BLOCK * is_edited + b"xx\r\n"


def test_a_marker_is_found_at_any_place_of_the_headers_and_nowhere_else(world):
    world.attach("a")
    world.router.set_header_editor("test", editor := Editor(result=None))
    for size, at in product(range(1, 56), range(56)):
        data = (b"m..k" * 14 if size % 2 else b"x" * 56)[:at] + b"mArK" + b"y" * 60
        world.feed("a", b"HPUB out %d %d\r\n%b\r\n" % (size, len(data), data))
        assert bool(editor.seen) == (at + 4 <= size)
        editor.seen.clear()
