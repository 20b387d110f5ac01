"""The batch that a SINK link receives in a turn, without an object for each message."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from pubsub.interfaces import LinkOptions, PeerKind, RouterSettings
from tests.router.recording import Recorder
from tests.support.needs.router import native_backend


class Sink(Recorder):
    """Stores its batches."""

    def __init__(self) -> None:
        super().__init__("sink", [])
        self.batches: list[Any] = []

    def batch_received(self, messages: Sequence[Any]) -> None:
        self.batches.append(messages)


def batch_of(*messages: tuple[bytes, bytes, bytes, bytes], headers: bool = True) -> Any:
    """The batch for these messages: subject, reply, headers, payload."""
    router = native_backend().create(RouterSettings())
    sink = Sink()
    link = router.attach(sink, PeerKind.SINK, 0, "A")
    link.options = LinkOptions(headers=headers)
    link.subscribe(b">", b"", b"12")
    for message in messages:
        router.publish("A", *message)
    router.flush()
    (batch,) = sink.batches
    return batch


def test_a_batch_is_a_sequence_of_tuples() -> None:
    batch = batch_of((b"a.b", b"r", b"NATS/1.0\r\nA: b\r\n\r\n", b"one"), (b"c", b"", b"", b""))
    assert isinstance(batch, Sequence)
    assert len(batch) == 2
    assert batch[0] == (b"12", b"a.b", b"r", b"NATS/1.0\r\nA: b\r\n\r\n", b"one")
    assert list(batch)[1:] == [(b"12", b"c", b"", b"", b"")]


def test_a_link_without_headers_gets_none() -> None:
    batch = batch_of((b"a", b"r", b"NATS/1.0\r\nA: b\r\n\r\n", b"one"), headers=False)
    assert list(batch) == [(b"12", b"a", b"r", b"", b"one")]


@pytest.mark.parametrize("size", [1, 100, 70_000])
def test_batches_keep_their_messages(size: int) -> None:
    """The memory of an old batch is reused, but only after that batch was freed."""
    first = batch_of(*[(b"a", b"", b"", b"%d" % at * size) for at in range(20)])
    second = batch_of(*[(b"b", b"", b"", b"x" * size) for at in range(20)])
    assert [message[4] for message in first] == [b"%d" % at * size for at in range(20)]
    assert {message[4] for message in second} == {b"x" * size}
