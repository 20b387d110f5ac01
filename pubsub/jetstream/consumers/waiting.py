"""The pull requests that wait for messages of a consumer.

A client chooses ``max_waiting``, so there may be a hundred thousand. No operation here looks at all
of them, except that they are sorted by user once, when a limit for each user first needs that.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from itertools import chain, count, islice
from typing import TYPE_CHECKING

from pubsub.router.restrictions import namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pubsub.jetstream.consumers.pull import PullBody

__all__ = ["LAST_RANK", "WaitingPull", "WaitingPulls"]

_SECOND = 1_000_000_000
#: The highest priority number, and the rank of all requests of a consumer without priorities.
LAST_RANK = 9
#: The number of postponed heartbeats that one call of ``next_time`` puts in their new places.
_MOST_POSTPONED = 256
#: The tickets in one part of a :class:`_Line` differ only in this number of low bits.
_PART_BITS = 8
_NUMBERS = count()

#: a time, a unique number so that requests are never compared, and the request
_Planned = tuple[float, int, "WaitingPull"]


class WaitingPull:
    """A request that is waiting for messages."""

    __slots__ = (
        "body",
        "delivered",
        "expires",
        "heartbeat",
        "in_checked",
        "in_rank",
        "in_satisfied",
        "left",
        "owner",
        "pin",
        "planned",
        "rank",
        "reply",
        "requester",
        "size",
        "was_seen",
    )

    def __init__(self, reply: bytes, body: PullBody, now: float) -> None:
        self.reply = reply
        self.body = body
        #: of an imported request: the account and the reply subject of its client, and whether this
        #: server has known of a subscription to that
        self.requester: tuple[str, bytes] | None = None
        self.was_seen = False
        #: the id of the pinned client that the request contains or was given
        self.pin = body.id
        #: how many messages and bytes the request may still get
        self.left = max(body.batch, 1)
        self.size = body.max_bytes
        self.delivered = 0
        #: seconds of the reactor's clock; 0.0 for never
        self.expires = now + body.expires / _SECOND if body.expires else 0.0
        self.heartbeat = now + body.idle_heartbeat / _SECOND if body.idle_heartbeat > 0 else 0.0
        #: requests with a lower rank are served first
        self.rank = LAST_RANK
        #: the requests that it belongs to, and its tickets in their lines
        self.owner: WaitingPulls | None = None
        self.in_checked = self.in_rank = self.in_satisfied = 0
        self.planned: _Planned | None = None

    def postpone_heartbeat(self, now: float) -> None:
        """Begin a new interval, if the request has heartbeats."""
        if self.body.idle_heartbeat > 0:
            self.heartbeat = now + self.body.idle_heartbeat / _SECOND

    @property
    def user(self) -> bytes:
        """The prefix of its client's inboxes if that is a restricted user, else ``b""``."""
        return namespace_of(self.requester[1] if self.requester else self.reply)

    @property
    def due(self) -> float:
        """When it expires or gets a heartbeat; 0.0 for never."""
        if self.expires and self.heartbeat:
            return min(self.expires, self.heartbeat)
        return self.expires or self.heartbeat


class _Line:
    """Requests in the order in which they were added; each has a ticket for its removal.

    It consists of small dictionaries, since enlarging one with 100,000 keys takes 20 ms.
    """

    __slots__ = ("_parts", "_ticket")

    def __init__(self) -> None:
        self._parts: dict[int, dict[int, WaitingPull]] = {}
        self._ticket = 0

    def __bool__(self) -> bool:
        return bool(self._parts)

    def __iter__(self) -> Iterator[WaitingPull]:
        return chain.from_iterable(map(dict.values, self._parts.values()))

    def append(self, pull: WaitingPull) -> int:
        ticket = self._ticket = self._ticket + 1
        self._parts.setdefault(ticket >> _PART_BITS, {})[ticket] = pull
        return ticket

    def remove(self, ticket: int) -> None:
        part = self._parts[ticket >> _PART_BITS]
        del part[ticket]
        if not part:
            del self._parts[ticket >> _PART_BITS]


class WaitingPulls:
    """The requests of one consumer, in the order in which they are served.

    Most requests find no other one, and a message that is ready. So such a request gets its places
    in the lines and among the times only when something asks for those.

    :ivar count: their number.
    :ivar wanted: the number of messages that they can still get.
    """

    __slots__ = (
        "_by_user",
        "_checked",
        "_ranks",
        "_satisfied",
        "_times",
        "_unplaced",
        "count",
        "wanted",
    )

    def __init__(self) -> None:
        #: all requests, in the order of :meth:`least_checked`
        self._checked = _Line()
        #: the requests of each rank, the lowest rank first
        self._ranks: dict[int, _Line] = {}
        #: sorted; a heartbeat may have been postponed since its entry was made
        self._times: list[_Planned] = []
        self._satisfied = _Line()
        #: the only request, while it is in none of ``_checked``, ``_ranks`` and ``_times``
        self._unplaced: WaitingPull | None = None
        #: those of restricted users; ``None`` until :meth:`count_of` is called
        self._by_user: dict[bytes, dict[WaitingPull, None]] | None = None
        self.count = self.wanted = 0

    def __len__(self) -> int:
        return self.count

    def add(self, pull: WaitingPull, rank: int) -> None:
        """Add a request after those with the same or a lower rank."""
        pull.owner, pull.rank = self, rank
        if self._unplaced:
            self._place(self._unplaced)
        if self.count:
            self._place(pull)
        else:
            self._unplaced = pull
        self.count += 1
        self.wanted += pull.left
        if self._by_user is not None and (user := pull.user):
            self._by_user.setdefault(user, {})[pull] = None
        if pull.body.no_wait and not pull.expires:
            pull.in_satisfied = self._satisfied.append(pull)

    def _place(self, pull: WaitingPull) -> None:
        self._unplaced, pull.in_checked = None, self._checked.append(pull)
        self._append(pull, pull.rank)
        self._plan(pull)

    def _append(self, pull: WaitingPull, rank: int) -> None:
        if rank not in self._ranks:
            self._ranks = dict(sorted({**self._ranks, rank: _Line()}.items()))
        pull.rank, pull.in_rank = rank, self._ranks[rank].append(pull)

    def remove(self, pull: WaitingPull) -> bool:
        """Remove a request, and return whether it was still there.

        A client in this process gets its messages at once, and may end the requests meanwhile.
        """
        if pull.owner is not self:
            return False
        pull.owner = None
        if pull is self._unplaced:
            self._unplaced = None
        else:
            self._checked.remove(pull.in_checked)
            self._ranks[pull.rank].remove(pull.in_rank)
            self._cancel(pull)
        if pull.in_satisfied:
            self._satisfied.remove(pull.in_satisfied)
        self.count -= 1
        self.wanted -= pull.left
        if self._by_user and (user := pull.user):
            del self._by_user[user][pull]
            if not self._by_user[user]:
                del self._by_user[user]
        return True

    # restricted users

    def count_of(self, user: bytes) -> int:
        """The number of requests with this :attr:`WaitingPull.user`."""
        if self._by_user is None:
            self._by_user = {}
            for pull in self.first(self.count or 1):
                if each := pull.user:
                    self._by_user.setdefault(each, {})[pull] = None
        return len(self._by_user.get(user, ()))

    def least_checked_of(self, user: bytes, most: int) -> list[WaitingPull]:
        """Return some of the requests that :meth:`count_of` has counted; further calls return the
        others."""
        pulls = (self._by_user or {}).get(user, {})
        found = [*islice(pulls, most)]
        for pull in found:
            pulls[pull] = pulls.pop(pull)
        return found

    # order

    def first(self, most: int) -> list[WaitingPull]:
        """The requests that are served next; ``most`` is at least 1."""
        if self._unplaced:
            return [self._unplaced]
        return [*islice(chain.from_iterable(self._ranks.values()), most)]

    def move_back(self, pull: WaitingPull, rank: int) -> None:
        """Move a request behind those with the same or a lower rank, if it is still there."""
        if pull is self._unplaced:
            pull.rank = rank
        elif pull.owner is self and (self.count > 1 or rank != pull.rank):
            self._ranks[pull.rank].remove(pull.in_rank)
            self._append(pull, rank)

    def served(self, pull: WaitingPull, messages: int, now: float) -> bool:
        """Count messages that a request got; return whether it is still there."""
        if pull.owner is not self:
            return False
        pull.delivered += messages
        pull.left -= messages
        self.wanted -= messages
        if pull.heartbeat:
            pull.postpone_heartbeat(now)
        if pull.body.no_wait and not pull.in_satisfied:
            pull.in_satisfied = self._satisfied.append(pull)
        return True

    def satisfied(self, most: int) -> list[WaitingPull]:
        """Requests with ``no_wait`` that end when there are no further messages."""
        return [*islice(self._satisfied, most)] if self._satisfied else []

    def least_checked(self, most: int) -> list[WaitingPull]:
        """Return some requests; further calls return the others."""
        if self._unplaced:
            self._place(self._unplaced)
        found = [*islice(self._checked, most)]
        if self.count > most:
            for pull in found:
                self._checked.remove(pull.in_checked)
                pull.in_checked = self._checked.append(pull)
        return found

    # times

    def _plan(self, pull: WaitingPull) -> None:
        if due := pull.due:
            pull.planned = due, next(_NUMBERS), pull
            insort(self._times, pull.planned)

    def _cancel(self, pull: WaitingPull) -> None:
        if pull.planned is not None:
            del self._times[bisect_left(self._times, pull.planned)]
            pull.planned = None

    def next_time(self) -> float | None:
        """When the next request expires or gets a heartbeat, or earlier; ``None`` for never."""
        if self._unplaced:
            return self._unplaced.due or None
        times = self._times
        for _ in range(_MOST_POSTPONED):
            if not times:
                return None
            time, _number, pull = times[0]
            if time == pull.due:
                break
            self._cancel(pull)
            self._plan(pull)
        return times[0][0]

    def overdue(self, now: float, most: int) -> list[WaitingPull]:
        """Requests whose time had come when they were planned last, the earliest first."""
        if self._unplaced:
            self._place(self._unplaced)
        return [pull for time, _, pull in self._times[:most] if time <= now]
