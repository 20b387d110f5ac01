"""Keeps the manifest up to date with the open streams, and knows which of them are damaged."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.store.files.disk import is_shortage
from pubsub.jetstream.store.files.log import key_of
from pubsub.jetstream.store.files.manifest import Description, KnownStream
from pubsub.jetstream.store.files.placed import offset_of, place_at, segment_of
from pubsub.store_interfaces import StoreProblem

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.jetstream.store.files.interfaces import Committed
    from pubsub.jetstream.store.files.log import StreamLog
    from pubsub.jetstream.store.files.manifest import Manifest
    from pubsub.jetstream.store.files.stream import FileStream
    from pubsub.steps import Slices, Steps

__all__ = ["DIRECTORY", "OpenStreams"]

#: Stands for the directory of a stream in stored texts, as a store can be moved.
DIRECTORY = "{directory}"
#: The number of streams in one step: half a millisecond.
_TOGETHER = 100
_FROM_PEERS = "this replica needs a copy from the other ones"


def _accept_loss(name: str, seq: int) -> str:
    """The advice for a stream that has lost messages below a sequence, which is its last word."""
    # The CLI would take such a name for an option or a file. Without a name, it asks for one.
    stream = [] if name.startswith(("-", "@")) else [name]
    purge = shlex.join(["nats", "stream", "purge", *stream, "--seq", str(seq)])
    return (
        "to accept the loss, stop the server and run pubsub-admin repair, "
        f"or discard every message below sequence {seq}, including intact ones: {purge}"
    )


def _synced_end(log: StreamLog) -> int:
    """The end of the last entry that is on disk."""
    if offset_of(log.synced):
        return log.synced
    # the file of that segment may not exist yet
    number = segment_of(log.synced) - 1
    before = log.segments.get(key_of(number))
    return 0 if before is None or before.number != number else place_at(number, before.size)


class OpenStreams:
    """The streams that were opened or created, and not deleted.

    :param in_thread: runs a function in a thread; returns a Deferred with the result.
    """

    _log = Logger()

    def __init__(
        self, manifest: Manifest, in_thread: Callable[..., Deferred[object]], slices: Slices
    ) -> None:
        self._slices = slices
        self._manifest = manifest
        self._in_thread = in_thread
        self._streams: dict[StreamLog, FileStream] = {}
        self._damaged: dict[StreamLog, FileStream] = {}
        #: whether a thread writes the manifest; whether another write is due, and a sync with it
        self._writing = self._due = self._sync = False
        self._failing = False
        #: gets the path of the manifest, and each fault of the disk in writing it
        self.report: Callable[[str, OSError], object] = lambda path, error: None

    def add(self, stream: FileStream) -> None:
        """Begin to follow a stream. The caller writes the manifest."""
        self._streams[stream.log] = stream
        stream.log.segment_synced = partial(self.note_ends, [stream])
        stream.losses.changed = partial(self._losses_changed, stream)
        if stream.losses.text or stream.losses.unreadable:
            self._damaged[stream.log] = stream
        self._note(stream, losses=True)

    def remove(self, log: StreamLog) -> None:
        """Stop following a stream that is being deleted."""
        self._streams.pop(log, None)
        self._damaged.pop(log, None)

    def known(self, stream: FileStream) -> KnownStream | None:
        """Record the end of a closed stream; return what the manifest says about it."""
        if stream.log in self._streams:
            self._note(stream)
        known = self._manifest.streams.get(stream.log.stream_id)
        return known if known and known.end else None

    def note_ends(self, streams: Iterable[Committed]) -> None:
        """Record how much of some logs is on disk."""
        self._slices.run(self._note_in_steps([*streams]))

    def _note_in_steps(self, streams: Sequence[Committed]) -> Steps[None]:
        changed = False
        for number, each in enumerate(streams, 1):
            stream = self._streams.get(each.log)
            changed |= stream is not None and self._note(stream)
            if not number % _TOGETHER:
                yield
        if changed and self._streams:
            self._write()

    def note_all(self) -> None:
        """Record the ends of all streams, which are closed. The caller writes the manifest."""
        for stream in self._streams.values():
            self._note(stream)
        self._streams.clear()
        self._due = False

    def _losses_changed(self, stream: FileStream) -> None:
        if stream.log not in self._streams:
            return
        if stream.losses.text or stream.losses.unreadable:
            self._damaged[stream.log] = stream
        else:
            self._damaged.pop(stream.log, None)
        if self._note(stream, losses=True):
            self._sync = True
            self._write()

    def _note(self, stream: FileStream, *, losses: bool = False) -> bool:
        """Put the state of a stream into the manifest; return whether it has changed."""
        log, end = stream.log, _synced_end(stream.log)
        known = self._manifest.streams.get(log.stream_id)
        known = known if known and known.end else None
        if known is None and not end:
            return False
        old = known.description if known else Description(stream.account, stream.name, 0, b"")
        new = old
        if stream.config != old.config or stream.created != old.created:
            new = old._replace(created=stream.created, config=stream.config)
        if losses or known is None:
            found = stream.losses
            is_over = old.damage and not found.text
            new = new._replace(
                lost=(*found.lost.pairs(),),
                damage=found.text.replace(log.directory, DIRECTORY),
                damaged_seq=found.last_seq,
                acknowledged=place_at(log.active.number, log.active.size + 1)
                if is_over
                else old.acknowledged,
                kept_closed=False,
            )
        if known is not None and end <= known.end:
            # After a loss at the end, these numbers are all that remains of it.
            return self._manifest.put(log.stream_id, known._replace(description=new))
        now = KnownStream(end, log.entry, stream.first_seq, stream.last_seq, new)
        return self._manifest.put(log.stream_id, now)

    def _write(self) -> None:
        self._due = True
        if not self._writing:
            write = partial(self._manifest.write, sync=self._sync)
            self._writing, self._due, self._sync = True, False, False
            self._in_thread(write).addCallbacks(self._written, self._failed)

    def _written(self, _: object, *, failing: bool = False) -> None:
        self._writing, self._failing = False, failing
        if self._due:
            self._write()

    def _failed(self, failure: Failure) -> None:
        failure.trap(OSError)
        if isinstance(failure.value, OSError) and not is_shortage(failure.value):
            self.report(self._manifest.path, failure.value)
        elif self._streams and not self._failing:
            self._log.warn(
                "cannot write {path}, will try again: {error}",
                path=self._manifest.path,
                error=failure.getErrorMessage(),
            )
        self._written(None, failing=True)

    def problems(self) -> Iterator[StoreProblem]:
        """The damage of the streams."""
        for stream in self._damaged.values():
            losses = stream.losses
            if losses.text:
                accept = _accept_loss(stream.name, losses.last_seq + 1)
                advice = _FROM_PEERS if stream.group else accept
                text = f"{losses.text} (lost: {len(losses.lost)}); {advice}"
                yield StoreProblem(text, stream.account, stream.name)
            for text in losses.unreadable.values():
                yield StoreProblem(text, stream.account, stream.name)
