"""The permissions of a leaf node apply to each queue group behind it."""

from __future__ import annotations

import pytest

from tests.router.importing import Prefix, Streams
from tests.router.recording import World
from tests.router.serving import add_interest, gateway, leaf, route


@pytest.fixture(autouse=True)
def restricted(world: World) -> None:
    link = leaf(world, "restricted")
    denied = {(b"secret", b"workers"), (b"p.a", b"workers"), (b"p.b", b"")}
    link.set_permissions(None, None, lambda *question: question not in denied)
    for group in b"workers", b"audit":
        add_interest(link, b">", group)


@pytest.mark.parametrize(
    ("connect", "line"),
    [
        (World.attach, b"PUB %b 0"),
        (route, b"RMSG $G %b | workers audit 0"),
        (gateway, b"RMSG $G %b | workers audit 0"),
        (leaf, b"LMSG %b | workers audit 0"),
    ],
)
def test_message_goes_to_a_member_that_may_have_it(world: World, connect, line: bytes) -> None:
    connect(world, "sender")
    world.feed("sender", line % b"open" + b"\r\n\r\n")
    assert world.output("restricted") == b"LMSG open | workers audit 0\r\n\r\n"
    add_interest(leaf(world, "free"), b">", b"workers")
    world.feed("sender", (line % b"secret" + b"\r\n\r\n") * 20)
    assert world.output("restricted") == b"LMSG secret | audit 0\r\n\r\n" * 20
    assert world.output("free") == b"LMSG secret | workers 0\r\n\r\n" * 20


def test_denied_message_does_not_circle_among_hubs(world: World) -> None:
    add_interest(route(world, "hub"), b">", b"workers")
    assert world.feed("hub", b"RMSG $G secret | workers 0\r\n\r\n") == b""
    assert world.output("restricted") == b""


def test_imported_message_is_checked_on_its_new_subject(world: World) -> None:
    world.router.set_stream_imports("$G", Streams({b">": [("X", b">", Prefix(b"p."))]}))
    world.attach("sender", account="X")
    world.feed("sender", b"PUB a 0\r\n\r\nPUB b 0\r\n\r\n")
    assert world.output("restricted") == b"LMSG p.a | audit 0\r\n\r\n"


@pytest.mark.parametrize("queue", [b"", b"workers"])
@pytest.mark.parametrize("prefixes", [[b"ok."], [b"no.", b"ok."], [b"ok.", b"no."], [b"no."]])
def test_only_the_subject_that_crosses_the_link_needs_permission(
    world: World, prefixes: list[bytes], queue: bytes
) -> None:
    imports = [("X", b">", Prefix(prefix)) for prefix in prefixes]
    world.router.set_stream_imports("UP", Streams({b">": imports}))
    link = leaf(world, "hub", "UP")
    link.set_permissions(None, None, lambda subject, group: subject.startswith(b"ok."))
    add_interest(link, b">", queue, account="UP")
    world.attach("sender", account="X")
    world.feed("sender", b"PUB a 0\r\n\r\n")
    frame = b"LMSG ok.a %b0\r\n\r\n" % (queue and b"| workers ")
    assert world.output("hub") == (frame if b"ok." in prefixes else b"")
