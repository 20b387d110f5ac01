"""What a process knows about the subjects of all streams in its server's catalog.

The user's own server checks permissions, wherever the stream runs. JetStream reports each change
here, and the first worker passes it on to the others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakValueDictionary

from pubsub.router.guards import StoredSubjects
from pubsub.steps import Slices

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.steps import Steps

__all__ = ["OriginOutline", "StreamOutline", "StreamOutlines", "outline_of"]

#: The subjects that are counted in one step, about a millisecond.
_AT_ONCE = 256


class OriginOutline(NamedTuple):
    """Messages that a mirror or a source copies."""

    stream: str
    filter: str
    #: the destination of its transform; ``""`` if they keep their subjects
    dest: str


class StreamOutline(NamedTuple):
    """The part of a stream's configuration that decides which messages it has and publishes."""

    subjects: tuple[str, ...]
    no_ack: bool
    #: the destination of ``subject_transform``, or ``""``
    dest: str
    #: the source and the destination of ``republish``, or nothing
    republish: tuple[str, ...]
    origins: tuple[OriginOutline, ...]

    @classmethod
    def from_row(cls, row: Sequence[Any]) -> StreamOutline:
        """Read an outline that has passed through JSON."""
        subjects, no_ack, dest, republish, origins = row
        copied = tuple(map(OriginOutline._make, origins))
        return cls(tuple(subjects), no_ack, dest, tuple(republish), copied)


def outline_of(name: str, config: Mapping[str, Any]) -> StreamOutline:
    """Read a configuration as JSON.

    :raises TypeError, AttributeError: a field has a wrong type.
    """
    origins = []
    for source in filter(None, [config.get("mirror"), *(config.get("sources") or ())]):
        whole = {"src": source.get("filter_subject")}
        for each in source.get("subject_transforms") or (whole,):
            src, dest = _texts(each or {}, "src", "dest")
            (stream,) = _texts(source, "name")
            origins.append(OriginOutline(stream, src or ">", "" if dest == src else dest))
    subjects = tuple(map(str, config.get("subjects") or (() if origins else (name,))))
    (dest,) = _texts(config.get("subject_transform") or {}, "dest")
    src, to = _texts(config.get("republish") or {}, "src", "dest")
    republish = (src or ">", to) if to else ()
    return StreamOutline(subjects, bool(config.get("no_ack")), dest, republish, tuple(origins))


def _texts(fields: Mapping[str, Any], *names: str) -> list[str]:
    return [str(fields.get(name) or "") for name in names]


class StreamOutlines:
    """The streams of all accounts.

    :ivar changed: called with the account, the name and the outline after each change.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self.changed: Callable[[str, str, StreamOutline | None], object] | None = None
        self._clock = clock
        self._slices: Slices | None = None
        self._outlines: dict[tuple[str, str], StreamOutline] = {}
        #: An account's subjects live as long as a stream or a guard refers to them.
        self._stored: WeakValueDictionary[str, StoredSubjects] = WeakValueDictionary()
        self._users: dict[tuple[str, str], StoredSubjects] = {}

    def __iter__(self) -> Iterator[tuple[str, str]]:
        """Iterate over the account and the name of each stream, as they are now."""
        return iter([*self._outlines])

    def find(self, account: str, name: str) -> StreamOutline | None:
        """The outline of a stream, if this server knows it."""
        return self._outlines.get((account, name))

    def stored(self, account: str) -> StoredSubjects:
        """The subjects of an account's streams, which follow later changes."""
        if (stored := self._stored.get(account)) is None:
            stored = self._stored[account] = StoredSubjects()
        return stored

    def put(self, account: str, name: str, outline: StreamOutline | None) -> None:
        """Add, change or remove a stream. Hundreds of subjects take effect in later turns."""
        key, before = (account, name), self.find(account, name)
        if outline == before:
            return
        stored = self.stored(account)
        if outline is None:
            del self._outlines[key], self._users[key]
        else:
            self._outlines[key], self._users[key] = outline, stored
        steps = _count(stored, _changes(before, outline))
        if next(steps, False) is None:
            self._slices = self._slices or Slices(self._clock)
            self._slices.run(steps)
        if self.changed is not None:
            self.changed(account, name, outline)

    def clear(self) -> None:
        """Remove all streams, since JetStream has stopped."""
        if self._slices is not None:
            self._slices.stop()
        for stored in [*self._stored.values()]:
            stored.clear()
        known, self._outlines, self._users, self._slices = self._outlines, {}, {}, None
        if self.changed is not None:
            for account, name in known:
                self.changed(account, name, None)


def _changes(old: StreamOutline | None, new: StreamOutline | None) -> Iterator[tuple[str, int]]:
    """The additions come first, so that a subject that stays is never missing."""
    for outline, change in ((new, 1), (old, -1)):
        # A stream without acknowledgements records traffic, including the answers.
        if outline is not None and not outline.no_ack:
            yield from ((subject, change) for subject in outline.subjects)


def _count(stored: StoredSubjects, changes: Iterator[tuple[str, int]]) -> Steps[None]:
    while True:
        part = [*islice(changes, _AT_ONCE)]
        for subject, change in part:
            stored.count(subject.encode(errors="replace"), change)
        if len(part) < _AT_ONCE:
            return
        yield
