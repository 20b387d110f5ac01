"""The wills that the store holds in case the server of their connection fails.

That server publishes a will itself, and then tells the store what is left to do. The store
publishes it if the server is silent, or if another connection takes the client id. A will is kept
until it has been stored, so a failure can repeat it, but not lose it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.mqtt.channel import SILENCE, WILL, WILL_GRACE, WILL_WAIT, WillMessage
from pubsub.mqtt.encoding import decode, encode
from pubsub.mqtt.publisher import EVERYWHERE, TO_RETAIN

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadlines
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.mqtt.publisher import Publisher
    from pubsub.mqtt.store.records import Records
    from pubsub.steps import Steps

__all__ = ["Wills"]

#: Seconds before each further attempt: a stream may have lost its leader with the same server.
_PAUSES = (1, 2, 4, 8, 16, 32)
#: The wills of a turn: about a millisecond.
_AT_ONCE = 16


@dataclass(slots=True, eq=False)
class _Held:
    server: bytes
    cid: int
    client_id: bytes
    will: WillMessage
    #: its record; 0 without one
    seq: int = 0
    #: see :meth:`~pubsub.mqtt.publisher.Publisher.publish_will`
    places: int = EVERYWHERE
    attempts: int = 0
    #: the store has to publish it
    is_due: bool = False
    #: its first attempt has ended
    is_answered: bool = False
    #: Its client is back, so it must not replace what that has retained since.
    is_outdated: bool = False
    #: answers the next connection of its client
    then: Callable[[], object] | None = None
    #: the server and connection of the client's will that was held when this one came
    previous: tuple[bytes, int] | None = None


class Wills:
    """The wills of one account, by the name of their server and the id of their connection.

    :param wake: called after a change that no operation has caused.
    """

    def __init__(
        self,
        stream: StreamContext,
        records: Records,
        publisher: Publisher,
        deadlines: Deadlines,
        wake: Callable[[], object],
    ) -> None:
        self._stream = stream
        self._records = records
        self._publisher = publisher
        self._deadlines = deadlines
        self._wake = wake
        self._held: dict[bytes, dict[int, _Held]] = {}
        self._latest: dict[bytes, _Held] = {}
        #: the seconds since a server was heard, if it has been
        self._silence: dict[bytes, float] = {}
        self._due: deque[_Held] = deque()
        self.is_stopped = False
        #: while the store takes no messages: the wills that wait for that
        self._paused: list[_Held] | None = None

    def pause(self) -> None:
        """Publish nothing until :meth:`resume`."""
        self._paused = []

    def resume(self) -> None:
        """Publish the wills that have become due."""
        paused, self._paused = self._paused, None
        self._deadlines.spread(self._begin, paused or ())

    def save(self) -> Iterator[tuple[bytes, int, bytes, WillMessage, int, bool, bool]]:
        """The arguments of :meth:`restore` for each will whose record does not tell all."""
        for wills in self._held.values():
            for it in wills.values():
                if it.is_due or it.is_outdated or not it.seq:
                    state = it.places, it.is_due, it.is_outdated
                    yield it.server, it.cid, it.client_id, it.will, *state

    def restore(
        self, server: bytes, cid: int, client_id: bytes, will: Sequence[Any], *state: Any
    ) -> None:
        """Go on with a will of the previous leader."""
        if (held := self._find(server, cid)) is None:
            self._add(held := _Held(server, cid, client_id, WillMessage(*will)))
        held.places, held.is_due, held.is_outdated = state
        if held.is_due:
            self._begin(held)

    def read(self, seq: int, data: bytes) -> None:
        """Read a record.

        :raises ValueError: it is malformed.
        """
        server, cid, client_id, fields = decode(data, (bytes, int, bytes, WILL))
        self._add(_Held(server, cid, client_id, WillMessage(*fields), seq))

    def _add(self, held: _Held) -> None:
        if (same := self._find(held.server, held.cid)) is not None:
            self._remove(same)
        if (earlier := self._latest.get(held.client_id)) is not None:
            held.previous = earlier.server, earlier.cid
            earlier.is_outdated |= earlier.then is None
        self._held.setdefault(held.server, {})[held.cid] = self._latest[held.client_id] = held

    def _find(self, server: bytes, cid: int) -> _Held | None:
        return self._held.get(server, {}).get(cid)

    def is_held(self, server: bytes, cid: int) -> bool:
        """Whether a connection has a will that was not published."""
        return (held := self._find(server, cid)) is not None and not held.attempts

    def hold(
        self, server: bytes, cid: int, client_id: bytes, will: WillMessage, *, durably: bool
    ) -> None:
        """Keep a will; ``durably``, if there is room for its record."""
        if self.is_held(server, cid):
            held = self._latest[client_id] = self._held[server][cid]
            held.is_outdated = False
            return
        held = _Held(server, cid, client_id, will)
        self._add(held)
        self._silence[server] = 0
        if durably:
            held.seq = self._records.replace(0, b"w.w", encode((server, cid, client_id, will)))

    def settle(self, server: bytes, cid: int, places: int) -> None:
        """The connection has ended, and its will has yet to reach these places."""
        if (held := self._find(server, cid)) is not None:
            held.places &= places
            held.is_due = True
            if not held.places:
                self._remove(held)
            elif held.then is not None:
                self._begin(held)
            else:
                # the operations of other clients must not wait for thousands of wills
                if not self._due:
                    self._deadlines.add(0.0, Wills._publish_due, self)
                self._due.append(held)

    def abandon(self) -> Steps[None]:
        """The servers of all wills are dead, so clients that return need not wait for their word.
        The other wills wait for :meth:`watch`, which gives subscribers time to connect again."""
        for held in [it for wills in self._held.values() for it in wills.values()]:
            held.is_due = True
            yield

    def _publish_due(self) -> None:
        for _ in range(min(len(self._due), _AT_ONCE)):
            self._begin(self._due.popleft())
        if self._due:
            self._deadlines.add(0.0, Wills._publish_due, self)

    def precede(
        self, server: bytes, cid: int, client_id: bytes, then: Callable[[], object]
    ) -> None:
        """Call a function when the will of a client's previous connection is out of the way."""
        held = self._latest.get(client_id)
        if self.is_held(server, cid):
            # Its own will is here from an attempt on an earlier channel, or with an earlier leader.
            previous = self._held[server][cid].previous
            held = None if previous is None else self._find(*previous)
        if held is None:
            then()
        elif held.is_answered:
            held.is_outdated = True
            then()
        else:
            held.then = then
            self._deadlines.add(0.0 if held.is_due else WILL_GRACE, self._begin, held)
            self._deadlines.add(WILL_GRACE + WILL_WAIT, self._make_way, held)

    def has(self, client_id: bytes) -> bool:
        """Whether the will of a connection with this id is held."""
        return client_id in self._latest

    def outdate(self, client_id: bytes) -> None:
        """A client is connected again."""
        if client_id in self._latest:
            self._latest[client_id].is_outdated = True

    def keep_alive(self, server: bytes) -> None:
        """A server is alive."""
        if server in self._held:
            self._silence[server] = 0

    def watch(self, head_start: float) -> Steps[None]:
        """Publish the wills of dead servers. Call this once a second.

        :param head_start: the seconds that a server may need to find a new store.
        """
        dead: list[_Held] = []
        for server, wills in self._held.items():
            silence = self._silence[server] = self._silence.get(server, -head_start) + 1
            if silence - 1 <= SILENCE < silence:
                dead += wills.values()
        while dead:
            held = dead.pop()
            if self._silence.get(held.server, 0) > SILENCE:
                self._begin(held)
            yield

    def _begin(self, held: _Held) -> None:
        if not held.attempts:
            self._publish(held)

    def _publish(self, held: _Held) -> None:
        held.is_due = True
        if self._paused is not None:
            self._paused.append(held)
        elif held.places:
            held.attempts += 1
            places = held.places & ~TO_RETAIN if held.is_outdated else held.places
            published = self._publisher.publish_will(held.will, self._stream.now() / 1e9, places)
            published.addCallback(self._published, held)

    def _published(self, places: int, held: _Held) -> None:
        if self.is_stopped or self._find(held.server, held.cid) is not held:
            return
        held.places &= places
        held.is_answered = True
        if held.places and held.attempts <= len(_PAUSES):
            self._make_way(held)
            self._deadlines.add(_PAUSES[held.attempts - 1], self._publish, held)
        else:
            self._remove(held)

    def _make_way(self, held: _Held) -> None:
        then, held.then = held.then, None
        if then is not None:
            held.is_outdated = True
            then()
            self._wake()

    def _remove(self, held: _Held) -> None:
        held.places = 0
        del self._held[held.server][held.cid]
        if not self._held[held.server]:
            del self._held[held.server]
            self._silence.pop(held.server, None)
        if self._latest.get(held.client_id) is held:
            del self._latest[held.client_id]
        if held.seq:
            self._records.remove(held.seq)
            self._wake()
        self._make_way(held)
