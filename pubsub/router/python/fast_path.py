"""The fast path for publishing: prepared deliveries for whole operations in a chunk.

Most publishers repeat the same control lines. The subscribers for a subject are computed once (a
:class:`Route`), and so is the result of parsing a control line (a :class:`Plan`: the payload size,
and the head of the frame for each reader), which is cached by the line itself. To publish a message
is then to find the line feed, look the line up, check the CRLF behind the payload, and append head
and payload to the output of each reader.

This code calls no handlers. If a line could lead to one (a verbose or traced client, a mapper, a
hook, a permission that is not cached, a subscriber that is internal, about to reach its ``max``, or
close to ``max_pending``), it is *odd* and the parser handles it. So a plan cannot become invalid
while a chunk is processed. Between chunks, ``Account.version`` shows whether it is still valid.
"""

from __future__ import annotations

import re
import sys
from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from pubsub.router.python.delivery import stall_limit
from pubsub.router.python.guards import needs_admission
from pubsub.router.python.index import Entry, LongMatching
from pubsub.router.python.latency_tracking import is_tracked
from pubsub.router.python.message import parse_size
from pubsub.router.python.prefixes import gateway_prefix_of
from pubsub.router.python.publish import RESERVED_REPLIES, is_reserved
from pubsub.router.python.subscription import RemoteSubscription, Subscription
from pubsub.router.subjects import is_valid_literal
from pubsub.values.links import CALLED_BACK, COUNTED, MQTT, SERVER
from pubsub.wire.traces import DEST

if TYPE_CHECKING:
    from pubsub.router.python.link import PythonLink
    from pubsub.router.python.permissions import Decisions

__all__ = ["MAX_PLANS", "MAX_READERS", "Plan", "Route", "publish_ordinary"]

#: Maximum number of plans, and of routes, for one publisher: more than the subjects and sizes in
#: steady use.
MAX_PLANS = 128
#: Maximum number of readers in one route. Each takes some 300 bytes in every route and plan that
#: includes it, so both limits together restrict a publisher to about 5 MB. For more readers a plan
#: would save little, since nearly all the time is spent on delivering.
MAX_READERS = 128
#: The work between two looks at the clock, about a millisecond: a delivery to a plain reader counts
#: as 1, and parsing a message or choosing a member of a group as ``_HEAVY``.
_WORK, _HEAVY = 4096, 8


class Reader(NamedTuple):
    """One delivery of a route."""

    #: appends bytes to the link's output
    append: Callable[[bytes], None]
    #: ``MSG <subject> <sid> ``
    prefix: bytes
    sub: Subscription


class Route:
    """The readers of the messages that one publisher sends on one subject.

    :ivar stores_replies: a reader stores every reply subject.
    :ivar frames: the maximum number of frames that one link receives for one message.
    :ivar work: the share of ``_WORK`` that one message takes.
    :ivar longest: the length of the longest prefix.
    :ivar odd_with: makes a message odd when it is found in its headers; ``None`` if nothing does.
    :ivar missed: 1 until the first message, if the match result was not cached.
    :ivar count: the number of delivered messages that are not in the counters yet.
    :ivar sizes: the bytes of their payloads.
    :ivar rests: the bytes of their frames without the prefixes.
    """

    __slots__ = (
        "count", "frames", "groups", "longest", "missed", "odd_with", "readers", "rests",
        "sizes", "stores_replies", "work",
    )  # fmt: skip

    def __init__(
        self,
        readers: list[Reader],
        groups: list[list[Reader]],
        missed: int,
        odd_with: re.Pattern[bytes] | None = None,
    ) -> None:
        self.odd_with = odd_with
        self.readers = readers
        self.groups = groups
        self.work = len(readers) + _HEAVY * (1 + len(groups))
        if len(readers) == 1 and not groups:
            self.frames = 1
            self.longest = len(readers[0].prefix)
            self.stores_replies = readers[0].sub.link.allowed_replies is not None
        else:
            every = [*readers, *(reader for members in groups for reader in members)]
            self.frames = max(Counter(r.sub.link for r in every).values(), default=0)
            self.longest = max((len(r.prefix) for r in every), default=0)
            self.stores_replies = any(r.sub.link.allowed_replies is not None for r in every)
        self.missed = missed
        self.count = 0
        self.sizes = 0
        self.rests = 0

    def room(self, limit: int) -> int:
        """The bytes that can be queued before any reader delays its producers."""
        pending = [reader.sub.link.pending_bytes for reader in self.readers]
        for members in self.groups:
            pending += [reader.sub.link.pending_bytes for reader in members]
        return limit - max(pending, default=0)


#: The prepared delivery for one control line: its route, the bytes of the body and of its headers,
#: the rest of the frame's head (reply and sizes), and the whole heads for the plain readers.
Plan = tuple[Route, int, int, bytes, list[tuple[Callable[[bytes], None], bytes]]]

#: The route of all messages that the parser must handle.
_ODD_ROUTE = Route([], [], 0, re.compile(b""))
_ODD: Plan = (_ODD_ROUTE, 0, 0, b"", [])
#: The headers that the parser must see: of any link, and of one with a guard.
_TRACED = re.compile(DEST.encode())
_GUARDED = re.compile(rb"N(?:%b|mqtt-Response|ats-Schedule-)" % DEST.encode()[1:])


def publish_ordinary(link: PythonLink, data: bytes, pos: int) -> int:
    """Publish the ordinary PUB and HPUB operations that start at ``pos``.

    :return: the position of the first operation that is odd or incomplete, or that has to wait
        because the slice is over.
    """
    version = (link.home.version, link.router.gateways.version)
    if link.plans_version != version:
        _renew(link, version)
    if not link.ordinary:
        return pos
    plans = link.plans
    find = data.find
    end = len(data)
    room, work = sys.maxsize, _WORK
    used: list[Route] = []
    try:
        begin = find(b"\n", pos) + 1
        while begin:
            line = data[pos:begin]
            route, size, header_size, tail, heads = plans.get(line) or _prepare(link, line)
            stop = begin + size + 2
            body = data[begin:stop]
            if stop > end or body[-2:] != b"\r\n":
                break
            if route.odd_with is not None and route.odd_with.search(body, 0, header_size):
                break
            rest = len(tail) + size + 2
            if not route.count:
                room = min(room, route.room(stall_limit(link.router.settings)))
            room -= route.frames * (route.longest + rest)
            if room < 0:
                break
            if not route.count:
                used.append(route)
                for reader in route.readers:
                    reader.sub.link.make_dirty()
            route.count += 1
            route.sizes += size
            route.rests += rest
            for append, head in heads:
                append(head)
                append(body)
            if route.groups:
                _deliver_to_groups(link, route, size, tail, body)
            pos = stop
            work -= route.work
            if work < 0:
                if link.router.turns.slice_over():
                    break
                work = _WORK
            begin = find(b"\n", pos) + 1
    finally:
        if used:
            _count_deliveries(link, used)
    return pos


def _renew(link: PythonLink, version: tuple[int, int]) -> None:
    """Drop outdated plans, and check whether this link may use plans at all."""
    home = link.home
    link.plans.clear()
    link.routes.clear()
    link.plans_version = version
    link.ordinary = (
        link.capabilities & COUNTED != 0
        and not link.trace
        and link.restriction is None
        and not link.options.verbose
        and home.mapping is None
        and home.caching
        and link.router.hook is None
    )


def _deliver_to_groups(link: PythonLink, route: Route, size: int, tail: bytes, body: bytes) -> None:
    """Deliver to one member of each queue group, and update the counters at once."""
    random = link.router.random
    for members in route.groups:
        append, prefix, sub = members[random.next() % len(members)]
        append(prefix + tail)
        append(body)
        sub.delivered += 1
        reader = sub.link
        reader.out_msgs += 1
        reader.out_bytes += size
        reader.pending_bytes += len(prefix) + len(tail) + len(body)
        reader.make_dirty()


def _count_deliveries(link: PythonLink, used: list[Route]) -> None:
    """Add the delivered messages to the counters."""
    home = link.home
    for route in used:
        count, sizes, rests = route.count, route.sizes, route.rests
        route.count = route.sizes = route.rests = 0
        home.matches += count
        home.hits += count - route.missed
        route.missed = 0
        link.in_msgs += count
        link.in_bytes += sizes
        for _, prefix, sub in route.readers:
            sub.delivered += count
            reader = sub.link
            reader.out_msgs += count
            reader.out_bytes += sizes
            reader.pending_bytes += count * len(prefix) + rests
    link.last_activity = link.last_input = link.router.clock()


# --- preparing --------------------------------------------------------------------------


def _prepare(link: PythonLink, line: bytes) -> Plan:
    """The plan for a line in the usual form; the parser handles all other forms.

    The plan is cached, unless a reply subject makes the line unique.
    """
    fields = line[:-2].split(b" ")
    number = len(fields)
    verb, subject, digits = fields[0], fields[1] if number > 1 else b"", fields[-1]
    if verb == b"PUB" and 3 <= number <= 4:
        reply = fields[2] if number == 4 else b""
        key, tail, header_size = subject, digits + b"\r\n", 0
    elif verb == b"HPUB" and 4 <= number <= 5:
        reply = fields[2] if number == 5 else b""
        # A subject contains no space: with one in front it is the key for the HMSG route.
        key, tail = b" " + subject, fields[-2] + b" " + digits + b"\r\n"
        header_size = parse_size(fields[-2])
    else:
        return _ODD
    size = parse_size(digits)
    if not _is_plain(link, line, fields, size, header_size) or reply.startswith(RESERVED_REPLIES):
        return _ODD
    route = link.routes.get(key) or _find_route(link, key, subject)
    if route is None:
        return _ODD
    if reply:
        unanswered = link.options.no_responders and not (route.readers or route.groups)
        if route.stores_replies or unanswered:
            return _ODD
        stored = None if link.guard is None else link.guard.stored
        if stored is not None and not reply.startswith(stored.free) and stored.includes(reply):
            return _ODD
        tail = reply + b" " + tail
    heads = [(append, prefix + tail) for append, prefix, _ in route.readers]
    plan = (route, size, header_size, tail, heads)
    if not reply:
        if len(link.plans) >= MAX_PLANS:
            link.plans.clear()
        link.plans[line] = plan
    return plan


def _is_plain(
    link: PythonLink, line: bytes, fields: list[bytes], size: int, header_size: int
) -> bool:
    """Whether the parser would accept this line without any error."""
    # A tab and CR as numbers, which are found much faster than as bytes.
    if size < 0 or b"" in fields or 9 in line or line[-2:] != b"\r\n" or 13 in line[:-2]:
        return False
    if fields[0] == b"HPUB" and not (link.options.headers and 0 < header_size <= size):
        return False
    limit = link.options.max_payload
    return (limit == -1 or size <= limit) and len(line) <= link.router.settings.max_control_line


def _find_route(link: PythonLink, key: bytes, subject: bytes) -> Route | None:
    """The route for ``subject``; None if a permission is not cached yet, or the slice is over."""
    if link.router.turns.slice_over():
        # Matching can be slow, so the parser decides whether there is time for it.
        return None
    try:
        route = _compute_route(link, subject, with_headers=key is not subject)
    except _NotCached:
        return None
    if len(link.routes) >= MAX_PLANS:
        # A plan is only kept as long as the route it belongs to: see ``PythonLink.remember_reply``.
        link.routes.clear()
        link.plans.clear()
    link.routes[key] = route
    return route


def _compute_route(link: PythonLink, subject: bytes, with_headers: bool) -> Route:
    """The route to the subscribers; odd if any of them needs more than a frame."""
    editors = link.router.header_editors
    if (
        is_reserved(link, subject)
        or is_tracked(subject)
        or not _recall(link.publish_check, subject)
        or (link.options.pedantic and not is_valid_literal(subject))
        or (with_headers and link.home.traceparent)
        or (editors is not None and (with_headers or editors.concern(subject, b"")))
        or (link.guard is not None and needs_admission(link.guard, subject, b""))
        or _may_concern_gateways(link, subject)
    ):
        return _ODD_ROUTE
    missed = subject not in link.home.cache.results
    try:
        result = link.home.find(subject, link.router.turns.at_once)
    except LongMatching:
        return _ODD_ROUTE
    room = MAX_READERS - len(result.plain)
    # Counting the members of very many groups would take long.
    if len(result.groups) > room or (result.groups and sum(map(len, result.groups)) > room):
        return _ODD_ROUTE
    readers = []
    for entry in result.plain:
        delivered = _delivered_on(entry, subject)
        if delivered is None:
            return _ODD_ROUTE
        sub, name = delivered
        if not _refuses(link, sub, name):
            if _is_odd(sub, with_headers):
                return _ODD_ROUTE
            readers.append(_reader(sub, name, with_headers))
    groups = []
    for members in result.groups:
        group = []
        for entry in members:
            delivered = _delivered_on(entry, subject)
            if delivered is None:
                return _ODD_ROUTE
            sub, name = delivered
            if _refuses(link, sub, name) or _is_odd(sub, with_headers):
                return _ODD_ROUTE
            group.append(_reader(sub, name, with_headers))
        groups.append(group)
    odd_with = _TRACED if link.guard is None else _GUARDED
    return Route(readers, groups, missed, odd_with if with_headers else None)


def _may_concern_gateways(link: PythonLink, subject: bytes) -> bool:
    """Whether a message on ``subject`` may have to be sent to other clusters.

    :raises _NotCached: the gateways for the subject are not cached.
    """
    if link.mapped_replies is not None and subject in link.mapped_replies:
        return True
    if not link.router.gateways.links:
        return False
    gateway_matches = link.router.gateways.recall(link.home, subject)
    if gateway_matches is None:
        raise _NotCached
    return bool(gateway_matches) or gateway_prefix_of(subject) is not None


def _delivered_on(entry: Entry, subject: bytes) -> tuple[Subscription, bytes] | None:
    """A subscription and the subject of its messages; None if delivering takes more steps.

    :raises _NotCached: the mapping of the stream's subject is not cached yet.
    """
    if not isinstance(entry, Subscription) or isinstance(entry, RemoteSubscription):
        return None
    if entry.mapping is None:
        return entry, subject
    mapped = entry.mapping.recall(subject)
    if mapped is None:
        raise _NotCached
    # ``drops_renamed`` has to check what an import turns into a request.
    return None if mapped.startswith(b"$JS.") else (entry, mapped)


class _NotCached(Exception):
    """A decision is not cached yet, so other code must be called for it."""


def _recall(decisions: Decisions | None, *question: bytes) -> bool:
    if decisions is None:
        return True
    known = decisions.recall(*question)
    if known is None:
        raise _NotCached
    return known


def _refuses(link: PythonLink, sub: Subscription, subject: bytes) -> bool:
    """Whether no message on this subject is delivered to this subscription."""
    if sub.link.no_deliveries or (sub.link is link and not link.options.echo):
        return True
    return not _recall(sub.link.deliver_check, subject, sub.queue)


def _is_odd(sub: Subscription, with_headers: bool) -> bool:
    """Whether delivering takes more than appending a frame."""
    reader = sub.link
    return bool(
        sub.max
        or reader.trace
        or reader.restriction is not None
        or reader.capabilities & (CALLED_BACK | SERVER | MQTT)
        or (with_headers and not reader.options.headers)
    )


def _reader(sub: Subscription, subject: bytes, with_headers: bool) -> Reader:
    verb = b"HMSG" if with_headers else b"MSG"
    return Reader(sub.link.out.append, b"%b %b %b " % (verb, subject, sub.sid), sub)
