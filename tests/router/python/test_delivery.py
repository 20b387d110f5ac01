"""Frame headers, shared payloads, and the limit above which producers are delayed."""

from __future__ import annotations

from typing import Any, cast

import pytest

from pubsub.interfaces import RouterSettings
from pubsub.router.python.backend import PythonBackend
from pubsub.router.python.delivery import frame_head, stall_limit
from pubsub.router.python.link import PythonLink
from pubsub.router.python.message import Message
from pubsub.router.python.subscription import Subscription
from tests.router.recording import World

SUB = Subscription(cast(Any, None), cast(Any, None), b">", b"", b"s1", 1)


@pytest.mark.parametrize(
    ("message", "head"),
    [
        (Message(b"a.b", b"", 5, b"05"), b"MSG a.b s1 05"),
        (Message(b"a.b", b"r", 5, b"5"), b"MSG a.b s1 r 5"),
        (Message(b"a.b", b"", 5, b"5", 2, b"02"), b"HMSG a.b s1 02 5"),
        (Message(b"a.b", b"r", 5, b"5", 2, b"2"), b"HMSG a.b s1 r 2 5"),
        (Message(b"a.b", b"r", 5, b"5", 0, b"0"), b"MSG a.b s1 r 5"),
    ],
)
def test_frame_headers(message: Message, head: bytes) -> None:
    assert frame_head(SUB, message) == head


@pytest.mark.parametrize(("most", "limit"), [(100, 75), (64 << 20, 48 << 20), (7, 3)])
def test_stall_limit_is_rounded_as_in_nats_server(most: int, limit: int) -> None:
    assert stall_limit(RouterSettings(max_pending=most)) == limit


def test_subscribers_share_a_large_payload() -> None:
    """Copies for thousands of subscribers would take long, and much memory."""
    world = World(PythonBackend())
    links = [cast(PythonLink, world.attach(name)) for name in "ab"]
    for link in links:
        link.subscribe(b"big", b"", b"1")
    payload = b"x" * 16384
    world.router.publish("$G", b"big", b"", b"", payload)
    first, second = (max(link.out, key=len) for link in links)
    assert first is second
    assert world.output("a") == world.output("b") == b"MSG big 1 16384\r\n%b\r\n" % payload
