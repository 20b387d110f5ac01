"""Random operations on a stream until a crash, and checks of the recovered stream."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from pubsub.store_interfaces import IStreamStore, StoredMessage
from tests.jetstream.store.model import ModelStream, messages_of
from tests.jetstream.store.stores import Files
from tests.support.disk import Crash

SUBJECTS = [b"a", b"b", b"c"]


class Life:
    """A stream with random operations, which are the same for the same seed.

    :ivar confirmed: the state of the stream at the last successful commit.
    """

    def __init__(self, files: Files, seed: int, steps: int = 25) -> None:
        self.files = files
        self.steps = steps
        self.chance = Random(seed)
        self.model = ModelStream()
        self.confirmed: ModelStream | None = None
        self.time = 0

    def live(self) -> bool:
        """Execute all operations; return whether the end was reached without a crash."""
        try:
            self.stream = self.files.create()
            self.commit()
            for _ in range(self.steps):
                if self.files.disk.stopped:
                    return False
                self.chance.choice(self.deeds)(self)
                if self.chance.random() < 0.6:
                    self.commit()
            self.files.threads.release()
            self.commit()
            for _ in range(6):
                self.files.clock.advance(0)
        except Crash:
            return False
        return not self.files.disk.stopped

    def append(self) -> None:
        for _ in range(self.chance.choice((1, 1, 4))):
            self.time += 1
            subject = self.chance.choice(SUBJECTS)
            payload = self.chance.randbytes(self.chance.choice((0, 30, 700)))
            given = self.stream.append(self.time, subject, b"", payload)
            assert given == self.model.append(self.time, subject, b"", payload)

    def append_together(self) -> None:
        before = self.model.last_seq
        with self.stream.together():
            for _ in range(3):
                self.append()
        self.model.add_group(self.model.last_seq - before)

    def replace(self) -> None:
        """Replace a message by a newer one on its subject, as a key-value bucket does."""
        subject = self.chance.choice(SUBJECTS)
        before = self.model.subject_state(subject)
        self.stream.append(self.time, subject, b"", b"new")
        self.model.append(self.time, subject, b"", b"new")
        if before:
            self.stream.remove(before.first)
            self.model.remove(before.first)

    def remove(self) -> None:
        if self.model.messages:
            seq = self.chance.choice([*self.model.messages])
            self.stream.remove(seq)
            self.model.remove(seq)

    def purge(self) -> None:
        seq = self.chance.randint(self.model.first_seq, self.model.last_seq + 1)
        self.stream.remove_before(seq)
        self.model.remove_before(seq)

    def skip(self) -> None:
        self.stream.skip(2)
        self.model.skip(2)

    def hold(self) -> None:
        """Delay the syncs, or end the delay."""
        if self.files.threads.held is None:
            self.files.threads.hold()
        else:
            self.files.threads.release()

    def turn(self) -> None:
        self.files.clock.advance(0)

    deeds: tuple[Callable[[Life], None], ...] = (
        append,
        append,
        append_together,
        replace,
        replace,
        remove,
        purge,
        skip,
        hold,
        turn,
    )

    def commit(self) -> None:
        as_of_now = self.model.copy()

        def confirm(_: object) -> None:
            self.confirmed = as_of_now

        self.stream.commit().addCallback(confirm)
        if self.chance.random() < 0.7:
            self.files.clock.advance(0)


def check(stream: IStreamStore, confirmed: ModelStream, last: ModelStream) -> None:
    """Check that a crash may leave a stream in this state.

    :param last: the stream after all operations, confirmed or not.
    """
    found = messages_of(stream)
    assert list(stream.lost) == []
    for group in last.groups.values():
        assert stream.last_seq not in group[:-1], "messages that belong together were separated"
    assert confirmed.last_seq <= stream.last_seq <= last.last_seq
    for seq, message in found.items():
        assert message == last.everything[seq], "it has another message"
        assert seq not in confirmed.removed, "a removed message came back"
    for seq, expected in last.everything.items():
        if seq > stream.last_seq or expected is None or seq in found or seq in confirmed.removed:
            continue
        assert seq in last.removed, "a message has vanished"
        assert last.removed[seq] <= stream.last_seq, "it went without those that replace it"


def contents(stream: IStreamStore) -> tuple[int, int, dict[int, StoredMessage]]:
    """The part of a stream that must be equal after two recoveries."""
    return stream.first_seq, stream.last_seq, messages_of(stream)
