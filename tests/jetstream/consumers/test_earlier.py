"""Many earlier messages are acknowledged in parts."""

from __future__ import annotations

import pytest

from pubsub.jetstream.consumers.progress import EarlierMessages, Progress
from pubsub.jetstream.store.memory import MemoryStream


class Consumer:
    """A consumer with unacknowledged messages, and a log of its calls."""

    def __init__(self, count: int) -> None:
        stream = MemoryStream("S", b"", 0, 1)
        self.progress = Progress(stream.add_consumer("c", b""), 1)
        for seq in range(1, count + 1):
            self.progress.delivered(seq, 0, 10.0)
        self.log: list[str] = []
        self.earlier = EarlierMessages(
            self.progress, self.acknowledge, lambda: self.log.append("wake")
        )

    def acknowledge(self, seq: int, consumer_seq: int) -> None:
        self.log.append(str(seq))
        self.progress.acknowledge_to(seq, consumer_seq)


def test_a_few_messages_need_no_steps() -> None:
    consumer = Consumer(1000)
    assert consumer.earlier.before(1000, 1000, lambda: consumer.log.append("act")) is None
    assert consumer.log == ["act"]


@pytest.fixture
def consumer() -> Consumer:
    return Consumer(3000)


def test_many_messages_are_acknowledged_one_part_after_the_other(consumer: Consumer) -> None:
    work = consumer.earlier.before(2500, 2500, lambda: consumer.log.append("act"))
    assert work is not None
    assert consumer.log == []
    assert len([*work]) == 2
    assert consumer.log == ["1024", "2048", "act", "wake"]
    assert min(consumer.progress.pending) == 2049


def test_the_steps_end_with_the_consumer(consumer: Consumer) -> None:
    work = consumer.earlier.before(2500, 2500, lambda: consumer.log.append("act"))
    assert work is not None
    next(work)
    consumer.earlier.close()
    assert [*work] == []
    assert consumer.log == ["1024"]
