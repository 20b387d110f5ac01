"""Keeps a retained message from following its replacement to a client.

The two take different ways: the old one comes from the stream, perhaps through the queue of the
session, and the new one from its publisher. Only the subscriber's server sees their order. So while
retained messages are under way, it subscribes to their filters itself, and notes the messages with
RETAIN. Other deliveries cost nothing.

A message with QoS 1 or 2 reaches a persistent session only if the store has had the filter in time,
and the store also sends messages from before SUBSCRIBE. So such a message counts as a replacement
once it has come both ways.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.mqtt.channel import BY_FILTERS
from pubsub.router.internal import InternalClient
from pubsub.wire.mqtt.headers import is_passed_on, is_retained, qos_of
from pubsub.wire.mqtt.packets import DUP, RETAIN
from pubsub.wire.mqtt.topics import RESERVED

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.connection.deadlines import Deadline
    from pubsub.interfaces import ILink, IRouter
    from pubsub.mqtt.clients.session import ClientSession
    from pubsub.wire.mqtt.topics import Filter

__all__ = ["Replacements", "RetainedWatch"]

#: An account keeps its latest notes: between this number and twice as many, 12 MB. Older messages
#: have reached the stream, or its service waits for them.
_NOTES = 32_768
#: Seconds without a delivery after which the store is taken to have dropped what it has not sent.
_SILENCE = 5.0

#: the moment, the hash of the payload, and the QoS
_Note = tuple[int, int, int]
_NO_NOTE = -1, 0, 0


def _lacks_dollar(subject: bytes, queue: bytes) -> bool:
    return not subject.startswith(b"$")


class Replacements(InternalClient):
    """Notes the messages with RETAIN on the watched filters of one account in this process."""

    def __init__(self, router: IRouter, account: str, clock: IReactorTime) -> None:
        super().__init__(router, account, clock)
        #: For the filters that begin with a wildcard. On a subject with ``$``, it would count as a
        #: responder, or as the keeper of a copy for a stream.
        self._wide: ILink = router.attach(self, self._kind, 0, account)
        self._wide.options = self.link.options
        self._wide.set_permissions(None, None, _lacks_dollar)
        self._moment = 0
        #: the sid and the number of watches, by subject
        self._watched: dict[bytes, tuple[bytes, int]] = {}
        #: by a hash, since a subject can have 64 KiB
        self._notes: dict[int, _Note] = {}
        self._older: dict[int, _Note] = {}

    def moment(self) -> int:
        """Return a number that only later notes reach."""
        self._moment += 1
        return self._moment

    def _link_for(self, wanted: Filter) -> ILink:
        return self._wide if wanted.skips_dollar else self.link

    def watch(self, wanted: Filter) -> None:
        """Begin to note the messages of a filter."""
        for subject in wanted.subjects:
            sid, count = self._watched.get(subject) or (b"%d" % self.moment(), 0)
            self._watched[subject] = sid, count + 1
            # this link would get the copies for the streams, and count as their keeper
            if not count and not subject.startswith(RESERVED):
                self._link_for(wanted).subscribe(subject, b"", sid)

    def release(self, wanted: Filter) -> None:
        """Undo one :meth:`watch`."""
        for subject in wanted.subjects:
            sid, count = self._watched.pop(subject)
            if count > 1:
                self._watched[subject] = sid, count - 1
            else:
                self._link_for(wanted).unsubscribe(sid)
        if not self._watched:
            self._notes, self._older = {}, {}

    def close(self) -> None:
        """Stop receiving."""
        self._wide.close()
        super().close()

    def message_received(
        self, sid: bytes, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> None:
        """Note a message, unless a stream or a service import only passes it on."""
        if not (headers and is_retained(headers)):
            return
        if not (is_passed_on(headers) or reply.startswith(b"$JS.ACK.")):
            self.note(subject, hash(payload), qos_of(headers))

    def note(self, key: object, digest: int = 0, qos: int = 0) -> None:
        """Replace the note for a key."""
        if len(self._notes) >= _NOTES:
            self._notes, self._older = {}, self._notes
        self._notes[hash(key)] = self._moment, digest, qos

    def find(self, key: object) -> _Note:
        """The latest note for a key."""
        return self._notes.get(hash(key)) or self._older.get(hash(key), _NO_NOTE)


class RetainedWatch:
    """It is ``session.watch`` while retained messages are under way to a client.

    :ivar since: the moment at which each filter was subscribed to.
    """

    __slots__ = ("_deadline", "_is_silent", "_queued", "_readers", "_session", "since")

    def __init__(self, session: ClientSession) -> None:
        self._session = session
        self.since: dict[Filter, int] = {}
        self._readers: set[object] = set()
        #: by the hash of a retained message: how often the store has yet to send it, and its moment
        self._queued: dict[int, tuple[int, int]] = {}
        self._deadline: Deadline | None = None
        self._is_silent = False

    def add(self, reader: object, wanted: Filter) -> None:
        """Watch a filter that the link has, at least until its reader has finished."""
        replacements = self._session.account.replacements
        if wanted not in self.since:
            replacements.watch(wanted)
        self.since[wanted] = replacements.moment()
        self._readers.add(reader)

    def remove(self, wanted: Filter) -> None:
        """Watch a filter no more."""
        if self.since.pop(wanted, 0):
            self._session.account.replacements.release(wanted)

    def is_outdated(self, subject: bytes, payload: bytes, since: int) -> bool:
        """Whether the client has got a replacement for a retained message since a moment."""
        session = self._session
        moment, digest, qos = session.account.replacements.find(subject)
        # the noted message may be this one, and have missed the subscription
        if moment < since or digest == hash(payload):
            return False
        if qos and session.name and (grant := session.mqtt.granted(subject)) and grant.qos:
            return session.account.replacements.find((session.cid, subject))[0] >= since
        return True

    def expect(self, subject: bytes, headers: bytes, payload: bytes, since: int) -> None:
        """A retained message goes into the queue of the session."""
        key = hash((subject, headers, payload))
        self._queued[key] = self._queued.get(key, (0, 0))[0] + 1, since

    def admits(self, delivery: Any) -> bool:
        """Whether to write a message of the store, whose turn it is."""
        _, flags, identifier, subject, headers, payload = delivery
        self._is_silent = False
        if identifier == BY_FILTERS and is_retained(headers):
            self._session.account.replacements.note((self._session.cid, subject))
        if identifier == BY_FILTERS or not flags & RETAIN:
            return True
        if (key := hash((subject, headers, payload))) not in self._queued:
            return True
        count, since = self._queued.pop(key)
        if count > 1:
            self._queued[key] = count - 1, since
        # the client may hold the packet id of a repetition
        is_admitted = bool(flags & DUP) or not self.is_outdated(subject, payload, since)
        if not (self._queued or self._readers):
            self.close()
        return is_admitted

    def finish(self, reader: object) -> None:
        """A reader has sent or queued its last message."""
        self._readers.discard(reader)
        self._is_silent = False
        if not (self._queued or self._readers):
            self.close()
        elif self._deadline is None:
            self._look()

    def _look(self) -> None:
        session, self._deadline = self._session, None
        if self._is_silent and not self._readers and session.mqtt.room == session.window:
            self.close()
        else:
            self._is_silent = session.is_attached
            deadlines = session.client.context.deadlines
            self._deadline = deadlines.add(_SILENCE, RetainedWatch._look, self)

    def close(self) -> None:
        """Watch nothing any more."""
        self._session.watch = None
        self._session.client.context.deadlines.cancel(self._deadline)
        for wanted in [*self.since]:
            self.remove(wanted)
