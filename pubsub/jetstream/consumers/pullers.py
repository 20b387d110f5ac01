"""Lets the next leader of a stream tell clients that their pull requests are gone.

Requests wait only in the memory of the leader. If that crashes, a client would wait until its
request expires, which usually takes half a minute. So a record
(``store/server_records.py``) has the reply subjects of the requests that have waited
for a while, and of the clients that repeat theirs. It is written seldom, and no client waits for
it; one that gets the status without a waiting request only asks again.

A handover moves the requests instead. Where it cannot, it leaves the status to the next leader,
too: a client that got it earlier would ask again while the stream has no leader.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pubsub.jetstream.status import status
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.steps import complete, for_each

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.consumers.waiting import WaitingPull
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore

__all__ = ["Pullers"]

#: Seconds from a request with a new reply subject until the record is written.
_DELAY = 0.25
#: Seconds for which a reply subject that was used twice stays, after its last request.
_REPEATS = 10.0
#: The most reply subjects, and the longest one: a record has at most 128 kB.
_MOST, _LONGEST = 1024, 127


class Pullers:
    """The clients that pull from the consumers of one replicated stream."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        #: by reply subject: the last request, and until when to expect another one
        self._latest: dict[bytes, tuple[WaitingPull, float]] = {}
        self._stored: set[bytes] = set()
        self._record: IConsumerStore | None = None
        self._timer: IDelayedCall | None = None
        self._is_final = False

    def add(self, pull: WaitingPull) -> None:
        """A request has begun to wait."""
        reply, clock = pull.reply, self._stream.clock
        if reply in self._latest:
            self._latest[reply] = pull, clock.seconds() + _REPEATS
        elif len(self._latest) < _MOST and len(reply) <= _LONGEST:
            self._latest[reply] = pull, 0.0
        if self._timer is None and reply not in self._stored:
            self._timer = clock.callLater(_DELAY, self._write)

    def _write(self) -> None:
        self._timer = None
        self._forget_ended()
        if self._stream.replication is not None and not self._latest.keys() <= self._stored:
            self._store()

    def _forget_ended(self) -> None:
        now = self._stream.clock.seconds()
        self._latest = {
            reply: (pull, until)
            for reply, (pull, until) in self._latest.items()
            if pull.owner is not None or until > now
        }

    def _store(self) -> None:
        stream = self._stream
        self._stored, subjects = {*self._latest}, b" ".join(self._latest)
        if self._record is None:
            self._record = OwnRecord.PULLS.put(stream.store, subjects)
        else:
            OwnRecord.PULLS.update(stream.store, self._record, subjects)
        stream.commits.touched()

    def store_waiting(self) -> list[WaitingPull]:
        """Write the record a last time; return the requests that are the next leader's now."""
        stream, was_final, self._is_final = self._stream, self._is_final, True
        self._forget_ended()
        if was_final or not (self._latest or OwnRecord.PULLS.get(stream.store)):
            return []
        self._store()
        pulls = [pull for pull, _ in self._latest.values() if pull.owner]
        replies = [pull.reply for pull in pulls]
        stream.commits.outcome().addErrback(lambda _: complete(self._end(replies)))
        return pulls

    def hand_over(self) -> None:
        """Drop the waiting requests that the next leader will end."""
        for pull in self.store_waiting():
            if pull.owner:
                pull.owner.remove(pull)

    def notify(self) -> Steps[None]:
        """Tell the clients of the last leader, in steps. The consumers are subscribed by now."""
        stream = self._stream
        known = OwnRecord.PULLS.get(stream.store) if stream.replication is not None else None
        stored = known[0].split(b" ") if known else ()
        replies = [each for each in stored if each and each not in self._latest]
        yield from self._end(replies)

    def _end(self, replies: Sequence[bytes]) -> Steps[None]:
        outlet, headers = self._stream.outlet, status(409, "Leadership Change")
        yield from for_each(replies, lambda each: outlet.publish(each, b"", headers=headers))

    def stop(self) -> None:
        """Stop the timer."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
