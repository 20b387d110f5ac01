"""A second subscriber to all subjects of a stream, during a handover.

Both the old leader and its successor have one, so for a while both receive each message. The old
leader's tap notes a digest of each message that its stream has taken. The successor's tap buffers
the messages, and later skips one for each digest.

Equal messages have equal digests, so both taps have to begin at the same message of each sender.
Markers (:mod:`pubsub.cluster.routes.markers`) give that place: what precedes one does not count. A
hub, a nats-server or another cluster gives none. Their messages count from the start of each tap,
which is exact unless two of them are equal.

A queue group delivers a message only once, so such a message is never skipped. If no stream takes
it here, it is published again.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import DeferredSemaphore

from pubsub.interfaces import PeerKind
from pubsub.jetstream.streams.headers import MSG_ID
from pubsub.router.internal import InternalClient
from pubsub.steps import for_each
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
#: stands for the connections that never have a marker
_UNMARKED = object()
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


class _Copy(NamedTuple):
    number: int
    #: its route; ``None`` if it has entered the cluster here
    connection: object
    message: InternalMessage


class Tap:
    """Buffers the traffic of a stream, or notes what the stream has taken.

    :param is_far: whether the other tap is in another cluster.
    :param overflowed: called when ``max_buffered_size`` is exceeded; it has to close the tap.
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
        is_far: bool,
        is_buffering: bool,
    ) -> None:
        self.account, self.token, self.opened = account, token, account.clock.seconds()
        self.is_far, self.is_buffering, self.is_closed = is_far, is_buffering, False
        self.sids: dict[Interest, bytes] = {}
        self._site, self._overflowed = site, overflowed
        self._client = InternalClient(site.router, account.name, account.clock)
        self._count = self._size = 0
        self._buffered: defaultdict[Interest, list[_Copy]] = defaultdict(list)
        #: by connection: the digests since its marker; the number of the last message before that
        self._taken: defaultdict[object, list[bytes]] = defaultdict(list)
        self._markers: dict[object, int] = {}
        site.links.markers.watchers[token] = self._marked

    def subscribe(self, interest: Interest) -> None:
        """Receive the messages of a subject."""
        if interest not in self.sids and not self.is_closed:
            received = partial(self._received, interest)
            self.sids[interest] = self._client.subscribe(interest[0], received, interest[1])

    def _marked(self, connection: object) -> None:
        self._markers[connection] = self._count
        self._taken.pop(connection, None)

    def _connection(self) -> object:
        """The connection whose marker applies to the current message."""
        handler = self._site.router.requester()
        link: Any = getattr(handler, "link", None)
        kind = link and link.kind
        if self.is_far or (kind == PeerKind.LEAF and link.peer.spoke):
            return _UNMARKED
        return handler if kind == PeerKind.ROUTE and not link.peer.worker else None

    def _digest(self, interest: Interest, copy: _Copy) -> bytes:
        """Other headers are left out, as those of a trace differ on each route."""
        _, connection, (subject, reply, headers, payload) = copy
        sender = getattr(connection, "remote_id", "" if connection else self._site.server_id)
        given = (headers and get_header(headers, MSG_ID)) or b""
        text = b" ".join([sender.encode(), interest[0], subject, reply, given, payload])
        return blake2b(text, digest_size=_DIGEST).digest()

    def _received(self, interest: Interest, message: InternalMessage) -> None:
        if self.is_closed and not interest[1]:
            return
        if _TRACED in message.headers:
            # as the stream stores it
            message = message._replace(headers=disable_trace(message.headers))
        self._count += 1
        copy, size = _Copy(self._count, self._connection(), message), _OBJECTS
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
            self._taken[copy.connection].append(self._digest(interest, copy))

    # the old leader

    @property
    def is_exact(self) -> bool:
        """Whether all senders so far have sent a marker."""
        return self._taken.keys() <= self._markers.keys()

    @property
    def is_ambiguous(self) -> bool:
        """Whether a sender without a marker is known to repeat a message."""
        unmarked = (self._taken[each] for each in self._taken.keys() - self._markers.keys())
        return any(len({*digests}) < len(digests) for digests in unmarked)

    def cut(self, entrances: Iterable[Entrance]) -> bytes:
        """Take the place of a stream's subscriptions, all at once; return the digests."""
        self.is_buffering = True
        for client, sid, subject, queue in entrances:
            self.subscribe((subject, queue))
            # the client keeps its callback, for the messages that wait in the router
            client.link.unsubscribe(sid)
        return b"".join(map(b"".join, self._taken.values()))

    # the next leader

    def skip(self, digests: bytes) -> Steps[None]:
        """Drop the messages that the old leader has taken, which have all arrived."""
        taken: Counter[bytes] = Counter()
        each = (digests[at : at + _DIGEST] for at in range(0, len(digests), _DIGEST))
        yield from for_each(zip(each), taken.update)

        def sift(interest: Interest, kept: list[_Copy], copy: _Copy) -> None:
            if copy.number <= self._markers.get(copy.connection, 0):
                return
            if not taken or (digest := self._digest(interest, copy)) not in taken:
                kept.append(copy)
            elif (left := taken.pop(digest)) > 1:
                taken[digest] = left - 1

        for interest, copies in [*self._buffered.items()]:
            if not interest[1]:
                kept: list[_Copy] = []
                count = len(copies)
                yield from for_each(copies[:count], partial(sift, interest, kept))
                copies[:count] = kept

    def replay(self, entrances: Sequence[Entrance]) -> None:
        """Give way to subscriptions that were made in this very step, and pass them their messages
        in order."""
        found: defaultdict[InternalClient, list[tuple[int, Any]]] = defaultdict(list)
        for client, sid, subject, queue in () if self.is_closed else entrances:
            for number, _, message in self._buffered.pop((subject, queue), ()):
                found[client].append((number, (sid, *message)))
            self._client.unsubscribe(self.sids.pop((subject, queue), b""))
        for client, messages in found.items():
            client.replay([message for _, message in sorted(messages)])

    def close(self, *, refuse: bool = False) -> Steps[None]:
        """Stop buffering at once; the steps unsubscribe.

        :param refuse: answer the remaining requests with "no responders", as no stream takes them.
        """
        self.is_closed = True
        del self._site.links.markers.watchers[self.token]
        return self._leave(refuse)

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
        client.close()
