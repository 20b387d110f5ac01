"""The index of subscriptions: literal subjects in one table, wildcards in a trie.

A published subject is looked up whole among the literals and token by token in the trie. Each
:class:`Node` stores plain subscriptions and queue groups in order of subscribing, so only the
result for a subject that matches several nodes has to be sorted.

One subject can lead through the whole trie, and match a million subscriptions. So matching can also
be done in steps (:mod:`pubsub.steps`). Subscriptions come and go between them: the result has no
new ones, and may have some that have ended.
"""

from __future__ import annotations

import math
import sys
from collections.abc import Iterator, Sequence
from itertools import chain
from operator import attrgetter

from pubsub.router.reserved import is_for_mqtt
from pubsub.router.subjects import has_empty_token, has_wildcard
from pubsub.steps import Steps, collect, for_each, sort

__all__ = [
    "BRIEF",
    "CONSENSUS",
    "NOTHING",
    "UNLIMITED",
    "Entry",
    "LongMatching",
    "Result",
    "SubscriptionIndex",
]

#: In the system account, subjects that begin so are only for the servers of a cluster.
CONSENSUS = b"$NRG."
#: A limit for matching that is never reached.
UNLIMITED = sys.maxsize
#: A limit for matching that cannot be interrupted.
BRIEF = 128
#: Copying so many subscriptions of one subject takes as long as following a path.
_COPIED = 64
#: Paths through the trie that one step follows. Each takes about a microsecond.
_PATHS = 128

_serial = attrgetter("serial")
_remote = attrgetter("remote")


class LongMatching(Exception):
    """Matching a subject takes more work than the caller allows at once."""


class Entry:
    """An entry of an index: a subscription.

    :ivar serial: the order of subscribing in the whole router, which is that of deliveries.
    :ivar active: False after the removal: a delivery in progress may still find it.
    :ivar since: the time of subscribing, if gateways are in use and it is :attr:`local`.
    """

    __slots__ = ("active", "queue", "serial", "since", "subject")

    #: Whether the entry is not counted as interest, because it is not a client's subscription.
    uncounted = False
    #: Whether the entry belongs to another server.
    remote = False
    #: The number of members of a queue group that the entry represents.
    weight = 1

    def __init__(self, subject: bytes, queue: bytes, serial: int) -> None:
        self.subject = subject
        self.queue = queue
        self.serial = serial
        self.active = True
        self.since = -math.inf

    @property
    def local(self) -> bool:
        """Whether the entry belongs to a client of its account, here or at a leaf node."""
        return not self.uncounted

    @property
    def is_of_client(self) -> bool:
        """Whether a client of this server has subscribed."""
        return False

    @property
    def is_of_server(self) -> bool:
        """Whether a server of this cluster or another one has subscribed, without an import."""
        return False


class Result:
    """The subscriptions for one subject; immutable.

    :ivar plain: subscriptions without a queue group, the oldest first.
    :ivar groups: the members of each queue group, the oldest first; the group with the
        oldest member first.
    :ivar remote: whether some members of queue groups are on other servers.
    """

    __slots__ = ("groups", "plain", "remote")

    def __init__(
        self,
        plain: tuple[Entry, ...] = (),
        groups: tuple[tuple[Entry, ...], ...] = (),
        remote: bool = False,
    ) -> None:
        self.plain = plain
        self.groups = groups
        self.remote = remote

    @property
    def fanout(self) -> int:
        """The maximum number of deliveries of one message."""
        return len(self.plain) + len(self.groups)


NOTHING = Result()


class Node:
    """The subscriptions to exactly one subject or pattern."""

    __slots__ = ("plain", "queues", "uncounted")

    def __init__(self) -> None:
        # dicts as ordered sets: serials only grow, so the order is that of subscribing
        self.plain: dict[Entry, None] = {}
        self.queues: dict[bytes, dict[Entry, None]] = {}
        #: number of entries that are not subscriptions of clients, by queue group
        self.uncounted: dict[bytes, int] | None = None

    def add(self, sub: Entry) -> int:
        """Add a subscription; return the number with its queue group, without uncounted ones."""
        members = self.queues.setdefault(sub.queue, {}) if sub.queue else self.plain
        members[sub] = None
        if sub.uncounted:
            self.uncounted = self.uncounted or {}
            self.uncounted[sub.queue] = self.uncounted.get(sub.queue, 0) + 1
        return self._interested(sub.queue, len(members))

    def discard(self, sub: Entry) -> int:
        """Remove a subscription; return the number that is left, counted as in :meth:`add`."""
        members = self.queues[sub.queue] if sub.queue else self.plain
        del members[sub]
        if sub.uncounted:
            assert self.uncounted is not None
            self.uncounted[sub.queue] -= 1
        if sub.queue and not members:
            del self.queues[sub.queue]
        return self._interested(sub.queue, len(members))

    def _interested(self, queue: bytes, members: int) -> int:
        return members if self.uncounted is None else members - self.uncounted.get(queue, 0)

    def __iter__(self) -> Iterator[Entry]:
        """All subscriptions; the node may change meanwhile."""
        for members in (self.plain, *self.queues.values()):
            yield from tuple(members)

    @property
    def empty(self) -> bool:
        """Whether there are no subscriptions."""
        return not self.plain and not self.queues


class _Level:
    """One node of the trie of patterns."""

    __slots__ = ("any", "here", "rest", "tokens")

    def __init__(self) -> None:
        #: below a literal token
        self.tokens: dict[bytes, _Level] = {}
        #: below ``*``
        self.any: _Level | None = None
        #: patterns that end here
        self.here: Node | None = None
        #: patterns that continue with ``>``
        self.rest: Node | None = None

    @property
    def empty(self) -> bool:
        return not (self.tokens or self.any or self.here or self.rest)


class SubscriptionIndex:
    """The subscriptions of one account.

    :ivar is_system: whether that is the system account.
    """

    __slots__ = ("_literals", "_newest", "_root", "count", "inserts", "is_system", "removes")

    def __init__(self) -> None:
        self._literals: dict[bytes, Node] = {}
        self._root = _Level()
        #: the highest serial so far
        self._newest = 0
        self.is_system = False
        self.count = 0
        self.inserts = 0
        self.removes = 0

    def insert(self, sub: Entry) -> int:
        """Add a subscription to a valid pattern; return the result of :meth:`Node.add`."""
        self.count += 1
        self.inserts += 1
        self._newest = max(self._newest, sub.serial)
        if not has_wildcard(sub.subject):
            node = self._literals.get(sub.subject)
            if node is None:
                node = self._literals[sub.subject] = Node()
            return node.add(sub)
        row = sub.subject.split(b".")
        level = self._root
        for token in row[:-1]:
            level = _descend(level, token)
        if row[-1] == b">":
            level.rest = level.rest or Node()
            return level.rest.add(sub)
        level = _descend(level, row[-1])
        level.here = level.here or Node()
        return level.here.add(sub)

    def remove(self, sub: Entry) -> int:
        """Remove an existing subscription; return the result of :meth:`Node.discard`."""
        self.count -= 1
        self.removes += 1
        if not has_wildcard(sub.subject):
            node = self._literals[sub.subject]
            left = node.discard(sub)
            if node.empty:
                del self._literals[sub.subject]
            return left
        return _remove(self._root, sub.subject.split(b"."), 0, sub)

    def match(self, subject: bytes, most: int = UNLIMITED) -> Result:
        """The subscriptions for ``subject``.

        :raises LongMatching: there are more than ``most`` paths to follow through the trie, or
            subscriptions and queue groups to sort.
        """
        if has_empty_token(subject):
            return NOTHING
        if is_for_mqtt(subject) or (self.is_system and subject.startswith(CONSENSUS)):
            return self._match_for_servers(subject)
        found: list[Node] = []
        node = self._literals.get(subject)
        if node is not None:
            found.append(node)
        root = self._root
        if root.tokens or root.any is not None or root.rest is not None:
            paths = [(root, 0)]
            _follow(paths, subject.split(b"."), found, most)
            if paths:
                raise LongMatching
        if not found:
            return NOTHING
        if len(found) == 1:
            (node,) = found
            if not node.queues and len(node.plain) // _COPIED <= most:
                return Result(tuple(node.plain))
        for node in found:
            most -= len(node.plain) + len(node.queues)
        if most < 0:
            raise LongMatching
        return _merge(found)

    def _match_for_servers(self, subject: bytes) -> Result:
        """Match only what servers have subscribed below the same first token."""
        found = [self._literals[subject]] if subject in self._literals else []
        row = subject.split(b".")
        if row[0] in self._root.tokens:
            _follow([(self._root.tokens[row[0]], 1)], row, found, UNLIMITED)
        allowed = Node()
        for entry in sorted(chain.from_iterable(found), key=_serial):
            if not entry.is_of_client if is_for_mqtt(subject) else entry.is_of_server:
                allowed.add(entry)
        return _merge([allowed])

    def match_in_steps(self, subject: bytes) -> Steps[Result]:
        """The same as :meth:`match`, in steps."""
        if has_empty_token(subject):
            return NOTHING
        if is_for_mqtt(subject) or (self.is_system and subject.startswith(CONSENSUS)):
            return self._match_for_servers(subject)
        found = [self._literals[subject]] if subject in self._literals else []
        paths, row, newest = [(self._root, 0)], subject.split(b"."), self._newest
        while paths:
            _follow(paths, row, found, _PATHS)
            yield
        return (yield from _merge_in_steps(found, newest))


def _descend(level: _Level, token: bytes) -> _Level:
    if token == b"*":
        if level.any is None:
            level.any = _Level()
        return level.any
    below = level.tokens.get(token)
    if below is None:
        below = level.tokens[token] = _Level()
    return below


def _remove(level: _Level, row: list[bytes], at: int, sub: Entry) -> int:
    """Remove ``sub`` below ``level``, and the levels that are empty without it."""
    if at == len(row):
        assert level.here is not None
        left = level.here.discard(sub)
        if level.here.empty:
            level.here = None
        return left
    token = row[at]
    if token == b">":
        assert level.rest is not None
        left = level.rest.discard(sub)
        if level.rest.empty:
            level.rest = None
        return left
    below = level.any if token == b"*" else level.tokens[token]
    assert below is not None
    left = _remove(below, row, at + 1, sub)
    if below.empty:
        if token == b"*":
            level.any = None
        else:
            del level.tokens[token]
    return left


def _follow(
    paths: list[tuple[_Level, int]], row: list[bytes], found: list[Node], most: int
) -> None:
    """Follow at most ``most`` paths through the trie, and add the matching nodes to ``found``.

    :param paths: those that are left: a level, and the place of its token in ``row``. Each ``*``
        on the way begins another one.
    """
    last = len(row)
    while paths and most:
        most -= 1
        level, at = paths.pop()
        while at < last:
            if level.rest is not None:
                found.append(level.rest)
            if level.any is not None:
                paths.append((level.any, at + 1))
            below = level.tokens.get(row[at])
            if below is None:
                break
            level = below
            at += 1
        else:
            if level.here is not None:
                found.append(level.here)


def _merge(found: Sequence[Node]) -> Result:
    plain = [node.plain for node in found if node.plain]
    queues: dict[bytes, list[dict[Entry, None]]] = {}
    for node in found:
        for queue, members in node.queues.items():
            queues.setdefault(queue, []).append(members)
    groups = sorted(map(_in_order, queues.values()), key=lambda members: members[0].serial)
    return Result(_in_order(plain), tuple(groups), any(map(_remote, chain.from_iterable(groups))))


def _merge_in_steps(found: Sequence[Node], newest: int) -> Steps[Result]:
    """The same as :func:`_merge`, which is faster, for the serials up to ``newest``."""
    by_queue: dict[bytes, list[Entry]] = {}
    remote = False

    def add(entry: Entry) -> None:
        nonlocal remote
        if entry.serial <= newest:
            by_queue.setdefault(entry.queue, []).append(entry)
            remote = remote or (entry.remote and bool(entry.queue))

    yield from for_each((yield from sort(chain.from_iterable(found), _serial)), add)
    plain = tuple(by_queue.pop(b"", ()))
    # Each list is freed in its step, not all at the end.
    groups = yield from collect(tuple(by_queue.pop(queue)) for queue in list(by_queue))
    return Result(plain, tuple(groups), remote)


def _in_order(parts: Sequence[dict[Entry, None]]) -> tuple[Entry, ...]:
    """Join subscriptions, the oldest first, as they are in each part."""
    if len(parts) == 1:
        return tuple(parts[0])
    return tuple(sorted(chain.from_iterable(parts), key=_serial))
