"""The pages of subjects in the info of a stream.

Each page needs all subjects in their order. They are kept for the next page, which uses them if
the stream has not changed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream.filters import make_filter
from pubsub.jetstream.streams.search import count_subjects, release
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Slices, Steps

__all__ = ["SubjectPages"]

#: Seconds to wait for the request for the next page.
_PATIENCE = 5.0
#: The subjects that are encoded in one step.
_TOGETHER = 512
#: the characters that JSON contains as they are
_PLAIN = bytes(range(0x20, 0x7F)).translate(None, b'"\\<>&')


class SubjectPages:
    """Makes the pages for the streams of an account, and keeps the subjects of one request."""

    def __init__(self, clock: IReactorTime, slices: Slices) -> None:
        self._clock = clock
        self._slices = slices
        #: the subjects, what they depend on, and the call that drops them
        self._kept: tuple[list[tuple[bytes, int]], object, IDelayedCall] | None = None

    def read(
        self,
        stream: StreamContext,
        patterns: tuple[str, ...],
        part: range,
        counted: Callable[[], object],
    ) -> Steps[tuple[bytes, int]]:
        """Return a part of the matching subjects as the members of a JSON object, and the number
        of all of them.

        :param counted: called at the moment for which the numbers of their messages hold.
        """

        def state() -> object:
            store, commits = stream.store, stream.commits
            return patterns, commits, commits.failed_last, store.last_seq, store.messages

        began = state()
        if self._kept is not None and self._kept[1] == began:
            found = self._take()
            counted()
        else:
            found = yield from count_subjects(stream.store, make_filter(patterns), counted)
        total, pieces = len(found), list[bytes]()
        for at in range(part.start, min(part.stop, total), _TOGETHER):
            if pieces:
                yield
            pieces.append(_encode(found[at : min(at + _TOGETHER, part.stop)]))
        if part.stop < total and state() == began:
            self._drop()
            self._kept = found, began, self._clock.callLater(_PATIENCE, self._drop)
        else:
            yield from release(found)
        return b",".join(pieces), total

    def _take(self) -> list[tuple[bytes, int]]:
        if self._kept is None:
            return []
        (found, _, timer), self._kept = self._kept, None
        if timer.active():
            timer.cancel()
        return found

    def _drop(self) -> None:
        self._slices.empty(self._take())

    def close(self) -> None:
        """Stop the timer."""
        self._take()


def _encode(counts: list[tuple[bytes, int]]) -> bytes:
    text = b",".join(map(b'"%b":%d'.__mod__, counts))
    if len(text.translate(None, _PLAIN)) == 2 * len(counts):
        return text
    return go_json({subject.decode(errors="replace"): count for subject, count in counts})[1:-1]
