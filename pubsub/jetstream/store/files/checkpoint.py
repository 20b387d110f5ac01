"""Repeats the state of a stream's consumers in each segment, so that older segments can go.

This copy is a *checkpoint*. It lies between two entries for the stream, which have the flags
``CHECKPOINT_BEGINS`` and ``CHECKPOINT_ENDS``. A small one is the beginning of its segment. A large
one would delay all clients, so it is written in steps, between the entries of commits.

The consumers continue meanwhile. Each step copies what is true at its place in the log, and later
changes have their own entries. So the entries from the beginning of a checkpoint to its end give
the complete state. Until its end is on disk, recovery needs the segments before it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.consumers import apply_changes, apply_progress
from pubsub.jetstream.store.progress import KeptProgress

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.consumers import FileConsumer
    from pubsub.jetstream.store.files.log import StreamLog
    from pubsub.steps import Slices, Steps

__all__ = ["Checkpoints", "RecoveredConsumers"]

#: The work of one step, up to a millisecond. Its unit is the work for one pending message.
STEP = 4096 if COMPILED else 1024
#: The work for an entry, besides its contents.
_ENTRY = 32 if COMPILED else 8
#: The bytes of a configuration that count as one unit.
_BYTES = 32

Consumers = dict[str, tuple[bytes, KeptProgress]]


class Checkpoints:
    """Writes the checkpoints of one stream, and sets ``log.checkpoint``.

    :param consumers: the current consumers by name.
    :param add_stream: adds an entry for the stream, with the given flags.
    :param write_step: calls :meth:`advance` and writes the log, unless changes wait for a commit;
        returns whether it has written.
    :param ended: called when a checkpoint was completed in steps.
    """

    def __init__(
        self,
        log: StreamLog,
        slices: Slices,
        consumers: Mapping[str, FileConsumer],
        add_stream: Callable[[int], None],
        write_step: Callable[[], bool],
        ended: Callable[[], object],
    ) -> None:
        self._log = log
        self._slices = slices
        self._consumers = consumers
        self._add_stream = add_stream
        self._write_step = write_step
        self._ended = ended
        #: adds the remaining entries; ``None`` before the first step and after the last one
        self._rest: Iterator[int] | None = None
        #: whether the end is in the buffer of the log
        self._ending = False
        self._running = self._stopped = self._has_failed = False

    @property
    def is_incomplete(self) -> bool:
        """Whether the active segment lacks a complete checkpoint."""
        return self._log.checkpoint != self._log.active.number

    def begin(self) -> None:
        """Add the first entries of a new segment.

        The entry for the stream is written twice: without its name, no data could be recovered.
        """
        log = self._log
        self._add_stream(records.CHECKPOINT_BEGINS)
        self._rest, self._ending = self._entries(), False
        if sum(map(_work, self._consumers.values())) <= STEP:
            self._add_step()
            log.checkpoint = log.active.number
            return
        self._add_stream(0)
        if log.checkpoint == log.active.number:
            # An earlier segment with this number had a small checkpoint, but was never written.
            log.checkpoint = 0

    def advance(self) -> None:
        """Add a step, if one is needed. All changes of the consumers are in the log."""
        if self.is_incomplete and not self._ending:
            if self._rest is None:
                self._add_stream(records.CHECKPOINT_BEGINS)
                self._rest = self._entries()
            self._add_step()

    def written(self) -> None:
        """Continue after the log has written its entries, or was read at the start."""
        if self._stopped or not self.is_incomplete:
            return
        self._has_failed = False
        if self._ending:
            self._log.checkpoint = self._log.active.number
            self._ended()
        elif not self._running:
            self._running = True
            self._slices.run(self._write_between_commits())

    def discarded(self) -> None:
        """Begin again with the next commit, since the log could not write its entries."""
        self._rest, self._ending, self._has_failed = None, False, True

    def stop(self) -> None:
        """Stop; the next start begins an incomplete checkpoint again."""
        self._stopped = True

    def _write_between_commits(self) -> Steps[None]:
        while not (self._stopped or self._has_failed) and self.is_incomplete and self._write_step():
            yield
        self._running = False

    def _add_step(self) -> None:
        assert self._rest is not None
        done = 0
        for work in self._rest:
            done += work
            if done > STEP:
                return
        self._add_stream(records.CHECKPOINT_ENDS)
        self._rest, self._ending = None, True

    def _entries(self) -> Iterator[int]:
        """Add one entry at a time, and yield the work that it took."""
        for name, consumer in list(self._consumers.items()):
            subject, parts = name.encode(), consumer.encode_state(STEP)
            while self._consumers.get(name) is consumer and (part := next(parts, None)):
                kind, payload, messages = part
                self._log.add(kind, subject=subject, payload=payload)
                self._log.active.state += records.FIXED + len(subject) + len(payload)
                yield _ENTRY + (len(payload) // _BYTES if kind == records.CONSUMER else messages)


def _work(consumer: FileConsumer) -> int:
    """The work for a consumer whose progress is one entry."""
    return 2 * _ENTRY + len(consumer.config) // _BYTES + consumer.messages


class RecoveredConsumers:
    """The consumers of a stream, built from the entries of its log in order.

    :ivar all: the configuration and progress of each, by name.
    :ivar in_checkpoint: whether a checkpoint has begun, but not ended.
    :ivar had_checkpoint: whether any checkpoint has ended.
    """

    def __init__(self) -> None:
        self.all: Consumers = {}
        self.in_checkpoint = self.had_checkpoint = False
        #: The state from the current checkpoint alone, if there is an older one. That may be
        #: outdated: joined segments have no entries for consumers, and damage loses some.
        self._newer: Consumers | None = None

    def apply_flags(self, flags: int) -> None:
        """Apply the flags of an entry for the stream."""
        if flags & records.CHECKPOINT_BEGINS:
            self.in_checkpoint = True
            self._newer = {} if self.all else None
        elif flags & records.CHECKPOINT_ENDS:
            self.in_checkpoint, self.had_checkpoint = False, True
            if self._newer is not None:
                self.all, self._newer = self._newer, None

    def put(self, name: str, config: bytes | None) -> None:
        """Add a consumer, or replace only its configuration; delete it for ``None``."""
        for each in (self.all,) if self._newer is None else (self.all, self._newer):
            if config is None:
                each.pop(name, None)
            else:
                each[name] = config, each[name][1] if name in each else KeptProgress()

    def apply_progress(self, name: str, kind: int, payload: bytes) -> None:
        """Change the progress of a consumer, unless its own entry is damaged, or the checkpoint
        has not reached it."""
        for consumers in (self.all, self._newer):
            if consumers and (known := consumers.get(name)):
                apply_progress(known[1], kind, payload)

    def apply_changes(self, name: bytes, payload: bytes) -> None:
        """The same for an entry of the kind PROGRESS_CHANGED."""
        for consumers in (self.all, self._newer):
            if consumers and (known := consumers.get(name.decode())):
                apply_changes(known[1], payload)

    def damaged(self) -> None:
        """Continue after entries that cannot be read."""
        # the checkpoint may lack a consumer that older segments have
        self._newer = None
        for _, progress in self.all.values():
            progress.damaged = True
