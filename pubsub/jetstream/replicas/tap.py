"""A second subscriber to all subjects of a stream, during a handover.

Both the old leader and its successor have one, so for a while both receive each message. The old
leader's tap notes a digest of each message that its stream has taken. The successor's tap buffers
the messages, and later skips one for each digest.

Equal messages have equal digests, so both taps have to begin at the same message of each sender.
Markers give that place: what precedes one does not count. Those of the cluster come from
:mod:`pubsub.cluster.routes.markers`, and those of hubs and other clusters from
:mod:`pubsub.cluster.relay`.

A nats-server or an earlier release gives none, so each tap sets a *checkpoint* instead, after a
round trip. The successor also gets all that follows the old leader's checkpoint. It may lack an
*early* message, which precedes that; otherwise it has that message before its own checkpoint, and
the old leader takes all up to there. So the successor skips those, and no later one for an early
digest. Nothing is lost, and only equal messages can be taken twice.

A partition can delay the successor's copies until its stream runs. So if a connection is silent,
that tap *lingers* beside the stream, and has it skip each message of the connection for which a
digest is left. Its marker may be delayed too, so the messages before a marker are also early ones.
A digest that names no server could match another sender's message, so it counts only for a request
that the old leader has taken exactly once.

A queue group delivers a message only once, so such a message is never skipped. If no stream takes
it here, it is published again.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from hashlib import blake2b
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred, DeferredSemaphore, ensureDeferred

from pubsub.interfaces import PeerKind
from pubsub.jetstream.streams.headers import MSG_ID, without_prefixes
from pubsub.router.internal import InternalClient, MessageSink
from pubsub.steps import for_each, wait_until
from pubsub.wire.headers import get_header
from pubsub.wire.traces import DEST, disable_trace

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage, IRouter
    from pubsub.jetstream.interfaces import LinkFlush
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.router.internal import Entrance
    from pubsub.steps import Steps

__all__ = ["Interest", "Tap", "TapSite"]

#: a subject and a queue group
Interest = tuple[bytes, bytes]

#: The bytes of the objects for one message, besides its texts.
_OBJECTS = 320
#: The bytes of a digest: even a million messages collide only once in 30 million handovers.
_DIGEST = 8
#: The streams that a stopping server hands over at a time. Each pause would grow with more.
_AT_ONCE = 32
#: Seconds between the round trips of a tap that lingers.
_AGAIN = 1.0
#: The headers that servers add or change on the way, so that the copies of a message differ.
_CHANGED = (
    b"Nats-Trace-",
    b"Nats-Request-Info:",
    b"Sent-On-Behalf:",
    b"Pubsub-User:",
    b"Pubsub-Account:",
    b"Pubsub-Client-Id:",
)
#: The same in a reply subject: the prefix of a gateway, and the subject that an import has chosen.
_GATEWAY_PREFIX, _IMPORTED = re.compile(rb"^_GR_\.[^.]*\.[^.]*\."), b"_R_."
_TRACED = f"\r\n{DEST}:".encode()
_NO_RESPONDERS = b"NATS/1.0 503\r\n\r\n"


@dataclass
class TapSite:
    """What the taps of a server share."""

    router: IRouter
    server_id: str
    links: LinkFlush
    #: whether the server with a key is in another cluster
    is_far: Callable[[int], bool]
    #: the bytes in all taps
    size: int = 0
    retiring: DeferredSemaphore = field(default_factory=lambda: DeferredSemaphore(_AT_ONCE))


class _Path(NamedTuple):
    """Messages that arrive in order with one marker."""

    #: ``None`` if the two copies part on this server
    connection: Any
    #: the connections before that one; ``None`` if the markers of this cluster apply
    relayed: bytes | None


class _Marker(NamedTuple):
    #: the number of the last message before it
    number: int
    server: bytes


class _Copy(NamedTuple):
    number: int
    path: _Path
    message: InternalMessage


class Tap:
    """Buffers the traffic of a stream, or notes what the stream has taken.

    :param is_far: whether the other tap is in another cluster.
    :param overflowed: called when ``max_buffered_size`` is exceeded; it has to close the tap.
    :ivar version: that of the handover's record, which determines the digests.
    :ivar opened: when it was created. Both servers count times from there.
    :ivar is_buffering: false while the stream runs on this server, and takes the messages.
    """

    def __init__(
        self,
        site: TapSite,
        account: JetStreamAccount,
        token: bytes,
        overflowed: Callable[[], object],
        *,
        version: int,
        is_far: bool,
        is_buffering: bool,
    ) -> None:
        self.account, self.token, self.opened = account, token, account.clock.seconds()
        self.is_far, self.is_buffering, self.is_closed = is_far, is_buffering, False
        self.version = version
        self.sids: dict[Interest, bytes] = {}
        self._site, self._overflowed = site, overflowed
        self._client = InternalClient(site.router, account.name, account.clock)
        self._count = self._size = self._checkpoint = 0
        self._buffered: defaultdict[Interest, list[_Copy]] = defaultdict(list)
        #: the digests since the marker of each path, or since the checkpoint
        self._taken: defaultdict[_Path, list[bytes]] = defaultdict(list)
        #: the digests before the marker of each route, which name its server
        self._unmarked: defaultdict[_Path, list[bytes]] = defaultdict(list)
        self._early = b""
        self._markers: dict[_Path, _Marker] = {}
        #: of a successor: the unused digests, and the unused early ones
        self._unused: Sequence[Counter[object]] = ()
        #: all digests, if a connection is silent
        self._totals: Counter[object] = Counter()
        #: the silent connections, each with the number of its last message that may be delayed
        self._silent: dict[object, float] = {}
        #: while it lingers: the stream's sinks, the end, and the warning that is still unused
        self._sinks: dict[Interest, MessageSink] = {}
        self._lingering: Deferred[None] | None = None
        self._warn: Callable[[], object] | None = None
        site.links.markers.watchers[token] = self._route_marked
        site.links.relay.watchers[token] = self._marked

    def subscribe(self, interest: Interest) -> None:
        """Receive the messages of a subject."""
        if interest not in self.sids and not self.is_closed:
            received = partial(self._received, interest)
            self.sids[interest] = self._client.subscribe(interest[0], received, interest[1])

    def _route_marked(self, route: Any) -> None:
        self._marked(route, None, self._server_at(route))

    def _server_at(self, route: Any) -> bytes:
        return (self._site.server_id if route is None else str(route.remote_id)).encode()

    def _marked(self, connection: Any, relayed: bytes | None, server: bytes) -> None:
        path = _Path(connection, relayed)
        self._markers[path] = _Marker(self._count, server)
        self._early += b"".join(self._unmarked.pop(path, self._taken.pop(path, [])))

    def checkpoint(self) -> None:
        """Note that the early messages of the senders without a marker have all arrived."""
        self._checkpoint = self._count
        for path, digests in self._taken.items():
            if path not in self._markers:
                self._early += b"".join(digests)
                digests.clear()

    def _path(self) -> _Path:
        """That of the current message."""
        handler: Any = self._site.router.requester()
        if not getattr(handler, "is_source", False):
            return _Path(None, b"" if self.is_far else None)
        if self.is_far or handler.link.kind == PeerKind.LEAF:
            return _Path(handler, handler.path)
        return _Path(handler if handler.link.kind == PeerKind.ROUTE else None, None)

    def _digest(self, interest: Interest, copy: _Copy, *, named: bool = False) -> bytes:
        """Return ``b""`` for a message that must not be skipped.

        :param named: include the sender on a route whose marker is still to come.
        """
        _, path, (subject, reply, headers, payload) = copy
        marker = self._markers.get(path)
        if self.version == 1:
            server = self._server_at(path.connection) if path.relayed is None else b""
            headers = (headers and get_header(headers, MSG_ID)) or b""
            # Without a checkpoint, a digest could skip a later message, and nobody would notice.
            if not (marker or reply or headers):
                return b""
        else:
            server = marker.server if marker else b""
            if named:
                # An equal message after the marker must have another digest.
                server = b"early " + self._server_at(path.connection)
            headers = headers and without_prefixes(headers, _CHANGED)
            if path.relayed is not None:
                reply = self._common_reply(path, reply)
        text = b" ".join([server, interest[0], subject, reply, headers, payload])
        return blake2b(text, digest_size=_DIGEST).digest()

    def _common_reply(self, path: _Path, reply: bytes) -> bytes:
        """The part of a reply subject that both taps get. Without a marker it has to tell equal
        messages apart, so that of an import is left out only if this server has chosen it."""
        reply, connection = _GATEWAY_PREFIX.sub(b"", reply), path.connection
        is_own = getattr(connection, "spoke", False) and connection.account != self.account.name
        return b"" if reply.startswith(_IMPORTED) and (is_own or path in self._markers) else reply

    def _received(self, interest: Interest, message: InternalMessage) -> None:
        sink = self._sinks.get(interest)
        if self.is_closed and not interest[1] and sink is None:
            return
        if _TRACED in message.headers:
            # as the stream stores it
            message = message._replace(headers=disable_trace(message.headers))
        self._count += 1
        copy, size = _Copy(self._count, self._path(), message), _OBJECTS
        if sink is not None:
            if self._is_delayed_duplicate(interest, copy):
                _Duplicates.of(sink).add(message)
            return
        if self.is_buffering:
            size += sum(map(len, message))
        if self._site.size + size > self.account.server_limits.max_buffered_size:
            if not self.is_closed:
                self._overflowed()
            return
        self._size += size
        self._site.size += size
        if self.is_buffering:
            self._buffered[interest].append(copy)
        else:
            path = copy.path
            self._taken[path].append(self._digest(interest, copy))
            if path.relayed is None and path not in self._markers:
                self._unmarked[path].append(self._digest(interest, copy, named=True))

    # the old leader

    @property
    def is_exact(self) -> bool:
        """Whether all senders so far have sent a marker."""
        return self._taken.keys() <= self._markers.keys()

    @property
    def is_ambiguous(self) -> bool:
        """Whether the stream has taken a message that has no digest."""
        return any(b"" in digests for digests in self._taken.values())

    def cut(self, entrances: Iterable[Entrance]) -> tuple[bytes, bytes]:
        """Take the place of a stream's subscriptions, all at once; return the digests, and the
        early ones."""
        self.is_buffering = True
        for client, sid, subject, queue in entrances:
            self.subscribe((subject, queue))
            # the client keeps its callback, for the messages that wait in the router
            client.link.unsubscribe(sid)
        return b"".join(map(b"".join, self._taken.values())), self._early

    # the next leader

    def flush(self, has_stopped: Callable[[], bool], warn: Callable[[], object]) -> Steps[None]:
        """Wait for the copies of all that the old leader has taken, or else begin to linger.

        :param has_stopped: whether this server's stream has.
        :param warn: called once if the stream gets a delayed message that may be a duplicate.
        """
        links, clock = self._site.links, self.account.clock
        answers: list[bool] = []

        def round_trip() -> Deferred[None]:
            answers.clear()
            return links.everywhere(is_far=self.is_far).addCallback(
                lambda it: answers.append(it[0])
            )

        def is_over() -> bool:
            return any(answers) or has_stopped() or (self.is_closed and not self._sinks)

        async def linger() -> None:
            while not await wait_until(clock, is_over, _AGAIN):
                self._leave_removed_subjects()
                if answers:
                    round_trip()

        def caught_up(_: None, connection: object) -> None:
            self._silent[connection] = self._count

        # A round trip leaves such a connection out, even if it recovers meanwhile.
        silent = links.silent()
        yield round_trip()
        if not any(answers):
            self._silent = dict.fromkeys([*silent, *links.silent()], inf)
            for each in self._silent:
                links.caught_up(each).addCallback(caught_up, each)
            self._warn, self._lingering = warn, ensureDeferred(linger())

    def _leave_removed_subjects(self) -> None:
        """Their publishers expect "no responders", unless a new subject has taken their place."""
        kept = {each[2:] for sink in {*self._sinks.values()} for each in sink.entrances()}
        for each in self._client.entrances() if kept <= self._sinks.keys() else ():
            if each[2:] in self._sinks and each[2:] not in kept:
                self._client.unsubscribe(each.sid)

    def _is_delayed_duplicate(self, interest: Interest, copy: _Copy) -> bool:
        number, path, message = copy
        if number > self._silent.get(path.connection, 0) or interest[1]:
            return False
        (taken, early), digest = self._unused, self._digest(interest, copy)
        if marker := self._markers.get(path):
            return number <= marker.number or _use(taken, digest)
        if path.relayed is None and _use(early, self._digest(interest, copy, named=True)):
            return True
        if self._totals[digest] == 1 and self._common_reply(path, message.reply):
            return _use(taken, digest) or _use(early, digest)
        if self._warn is not None and (digest in taken or digest in early):
            self._warn()
            self._warn = None
        return False

    def skip(self, digests: bytes, early_digests: bytes) -> Steps[bool]:
        """Drop the messages that the old leader has taken, after :meth:`flush`; return whether it
        is certain that the stream gets none of them."""
        taken, early = (yield from _count(digests)), (yield from _count(early_digests))
        self._unused, is_certain = (taken, early), True
        if self._silent:
            self._totals = yield from _count(digests + early_digests)

        def sift(interest: Interest, kept: list[_Copy], copy: _Copy) -> None:
            nonlocal is_certain
            marker = self._markers.get(copy.path)
            if marker and copy.number <= marker.number:
                return
            digest = self._digest(interest, copy) if taken or early else None
            if _use(taken, digest):
                return
            if not marker and copy.number <= self._checkpoint:
                _use(early, digest)
            elif not (self._silent and self._is_delayed_duplicate(interest, copy)):
                is_certain &= digest != b"" and digest not in early
                kept.append(copy)

        for interest, copies in [*self._buffered.items()]:
            if not interest[1]:
                kept: list[_Copy] = []
                count = len(copies)
                yield from for_each(copies[:count], partial(sift, interest, kept))
                copies[:count] = kept
        # A digest is left over if its message has changed on the way or is delayed, or in version
        # 1 if it is an early one.
        return is_certain and (not taken or bool(self._silent) or self.version == 1)

    def replay(self, entrances: Sequence[Entrance]) -> None:
        """Give way to subscriptions that were made in this very step, and pass them their messages
        in order."""
        found: defaultdict[InternalClient, list[tuple[int, Any]]] = defaultdict(list)
        for client, sid, subject, queue in () if self.is_closed else entrances:
            interest = subject, queue
            for copy in self._buffered.pop(interest, ()):
                if not (self._silent and self._is_delayed_duplicate(interest, copy)):
                    found[client].append((copy.number, (sid, *copy.message)))
            own = self.sids.pop(interest, b"")
            if self._silent and any(self._unused) and isinstance(client, MessageSink) and not queue:
                self._sinks[interest] = client
            else:
                self._client.unsubscribe(own)
        for client, messages in found.items():
            client.replay([message for _, message in sorted(messages)])

    def close(self, *, refuse: bool = False) -> Steps[None]:
        """Stop buffering at once; the steps unsubscribe.

        :param refuse: answer the remaining requests with "no responders", as no stream takes them.
        """
        self.is_closed = True
        if not self._sinks:
            self._unwatch()
        return self._leave(refuse)

    def _unwatch(self) -> None:
        del self._site.links.markers.watchers[self.token]
        del self._site.links.relay.watchers[self.token]

    def _leave(self, refuse: bool) -> Steps[None]:
        client, links = self._client, self._site.links
        groups = [each for each in self.sids if each[1]]
        plain = [sid for each, sid in self.sids.items() if not each[1]]
        yield from for_each(plain, client.unsubscribe)
        if groups:
            for each in groups:
                links.conceal(self.account.name, *each)
            yield links.everywhere(is_far=self.is_far)
            for each in groups:
                client.unsubscribe(self.sids[each])

        def pass_on(queue: bytes, copy: _Copy) -> None:
            subject, reply, headers, payload = copy.message
            if not (queue and client.publish(subject, payload, reply, headers)) and reply:
                client.publish(reply, b"", headers=_NO_RESPONDERS)

        while self._buffered:
            (_, queue), copies = self._buffered.popitem()
            if queue or refuse:
                yield from for_each(copies, partial(pass_on, queue))
        self._site.size -= self._size
        if self._sinks:
            yield self._lingering
            self._unwatch()
        client.close()


class _Duplicates:
    """Removes messages from the next batch of a sink, which has got them together with a tap."""

    def __init__(self) -> None:
        self._counts: Counter[object] = Counter()

    @classmethod
    def of(cls, sink: MessageSink) -> _Duplicates:
        if not isinstance(sink.filter_next, _Duplicates):
            sink.filter_next = cls()
        return sink.filter_next

    def add(self, message: InternalMessage) -> None:
        self._counts[self._key(*message)] += 1

    def __call__(self, batch: Iterable[Any]) -> list[Any]:
        return [it for it in batch if not (self._counts and _use(self._counts, self._key(*it[1:])))]

    @staticmethod
    def _key(subject: bytes, reply: bytes, headers: bytes, payload: bytes) -> object:
        return subject, reply, headers and without_prefixes(headers, (b"Nats-Trace-",)), payload


def _count(digests: bytes) -> Steps[Counter[object]]:
    counts: Counter[object] = Counter()
    each = (digests[at : at + _DIGEST] for at in range(0, len(digests), _DIGEST))
    yield from for_each(zip(each), counts.update)
    return counts


def _use(counts: Counter[object], digest: object) -> bool:
    """Remove a digest once; return whether it was there."""
    if (left := counts.pop(digest, 0)) > 1:
        counts[digest] = left - 1
    return bool(left)
