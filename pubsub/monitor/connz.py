"""``/connz``: open and closed connections of clients and leaf nodes.

Names, order, defaults and omitted empty fields are as in nats-server 2.15's ``Connz`` and
``ConnInfo`` (``server/monitor.go``). Two differences: the name of the global account also finds
its closed connections, and a request can select connections by the digests of subscriptions.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from operator import attrgetter
from typing import Any, TypeAlias

from pubsub.connection.handshake_settings import PeerCertificate
from pubsub.connection.info import NO_COUNTERS, ConnectionInfo
from pubsub.errors import BadMonitorQuery
from pubsub.interfaces import GLOBAL_ACCOUNT, LinkCounters, SubscriptionInfo
from pubsub.monitor.goformat import rtt, uptime
from pubsub.monitor.query import Query
from pubsub.monitor.subsz import account_tag, subscription_detail
from pubsub.router import subjects
from pubsub.state.interfaces import IServerState
from pubsub.steps import Collected, Steps, collect, discard, for_each, sort
from pubsub.values.subscription_digests import subscription_digest
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import rfc3339

__all__ = [
    "DEFAULT_LIMIT",
    "SORT_KEYS",
    "ConnzOptions",
    "connection_block",
    "connz",
    "connz_page",
    "connz_rows",
]

#: The number of all matching connections, and those on a page with the keys they are sorted by.
Found: TypeAlias = "tuple[int, Iterable[tuple[Any, dict[str, Any]]]]"
#: A connection, and a function that returns its subscriptions. This is a plain tuple, since a page
#: about ten thousand connections creates as many of them.
_Row: TypeAlias = "tuple[ConnectionInfo, Callable[[], Iterable[SubscriptionInfo]]]"
#: The key that a connection is sorted by, its cid, and its row or, if that is made later, itself.
_Ordered: TypeAlias = "tuple[Any, int, Any]"

#: nats-server's DefaultConnListSize
DEFAULT_LIMIT = 1024

#: Subscriptions that are compared with a subject in one step.
_COMPARED = 200
#: The digests in a request: those of all receivers in the info of a consumer.
_MAX_DIGESTS = 1024
#: ``ConnectionInfo.kind`` of leaf node links
_LEAF = "Leafnode"

_STATES = {"": "open", "open": "open", "closed": "closed", "any": "all", "all": "all"}


#: The counters that connections can be sorted by, the largest first. They can be read without the
#: rest of the description.
_COUNTERS: dict[str, Callable[[LinkCounters], int]] = {
    "subs": attrgetter("subscriptions"),
    "pending": attrgetter("pending_bytes"),
    "msgs_to": attrgetter("out_msgs"),
    "msgs_from": attrgetter("in_msgs"),
    "bytes_to": attrgetter("out_bytes"),
    "bytes_from": attrgetter("in_bytes"),
}


def _by_counter(name: str) -> Callable[[ConnectionInfo, float], int]:
    count = _COUNTERS[name]
    return lambda info, now: -count(info.counters)


#: The keys that connections are sorted by, the lowest first. Then they are sorted by cid.
SORT_KEYS: dict[str, Callable[[ConnectionInfo, float], Any]] = {
    "cid": lambda info, now: info.cid,
    "start": lambda info, now: info.cid,
    **{name: _by_counter(name) for name in _COUNTERS},
    "last": lambda info, now: -info.last_activity,
    "idle": lambda info, now: info.last_activity,
    "uptime": lambda info, now: (info.stop or now) - info.start,
    "stop": lambda info, now: -info.stop,
    "reason": lambda info, now: info.reason.value if info.reason is not None else "",
    "rtt": lambda info, now: -info.rtt,
}
#: Orders for which the connections need not be described.
_EARLY = frozenset(["cid", "start", *_COUNTERS])


@dataclass(frozen=True)
class ConnzOptions:
    """The options of a request."""

    sort: str = "cid"
    #: include the users of the connections
    auth: bool = False
    #: list the subjects of their subscriptions
    subscriptions: bool = False
    #: list their subscriptions with all details
    detail: bool = False
    offset: int = 0
    limit: int = DEFAULT_LIMIT
    #: only the connection with this id; 0 for all
    cid: int = 0
    #: ``open``, ``closed``, ``all`` or ``none``
    state: str = "open"
    user: str = ""
    account: str = ""
    #: only connections with a subscription that overlaps this subject
    filter_subject: str = ""
    #: only the MQTT client with this id
    mqtt_client: str = ""
    #: only connections with one of these subscriptions; see :func:`subscription_digest`
    digests: Sequence[str] = ()

    @classmethod
    def from_query(cls, query: Query) -> ConnzOptions:
        """From the parameters of a request.

        :raises BadMonitorQuery: a parameter is invalid.
        """
        auth = query.boolean("auth")
        detail = query.text("subs").lower() == "detail"
        subscriptions = not detail and query.boolean("subs")
        offset = query.integer("offset")
        limit = query.integer("limit")
        cid = query.unsigned("cid")
        name = query.text("state")
        state = _STATES.get(name.lower(), "")
        if not state:
            raise BadMonitorQuery(f"Error decoding state for {name}")
        options = cls(
            query.text("sort") or "cid", auth, subscriptions, detail, max(offset, 0),
            1 if cid else limit if limit > 0 else DEFAULT_LIMIT, cid, state,
            query.text("user"), query.text("acc"), query.text("filter_subject"),
            query.text("mqtt_client"),
        )  # fmt: skip
        options.check()
        return options

    @property
    def end(self) -> int:
        """The number of connections up to the end of the page."""
        # a client can request more than ``islice`` accepts
        return min(self.offset + self.limit, sys.maxsize)

    def check(self) -> None:
        """Check that the options can be combined.

        :raises BadMonitorQuery: they cannot.
        """
        if self.sort not in SORT_KEYS:
            raise BadMonitorQuery(f"invalid sorting option: {self.sort}")
        if self.sort in ("stop", "reason") and self.state != "closed":
            raise BadMonitorQuery(f"sort by {self.sort} only valid on closed connections")
        if self.filter_subject not in ("", ">") and not self.account:
            raise BadMonitorQuery("filter by subject only valid with account filtering")
        if len(self.digests) > _MAX_DIGESTS:
            raise BadMonitorQuery(f"more than {_MAX_DIGESTS} subscription digests")


def connz(state: IServerState, options: ConnzOptions) -> Steps[dict[str, Any]]:
    """The page, as a dictionary in the order of its fields."""
    return connz_page(state, options, (yield from connz_rows(state, options)))


def connz_rows(state: IServerState, options: ConnzOptions) -> Steps[Found | None]:
    """The number of matching connections, and an iterator over those on the page, each with the key
    that it is sorted by; ``None`` for an unknown account."""
    now = state.now()
    known = {*state.router.accounts(), GLOBAL_ACCOUNT, state.system_account}
    if options.account and options.account not in known:
        return None
    filtered = options != ConnzOptions(
        sort=options.sort, auth=options.auth, subscriptions=options.subscriptions,
        detail=options.detail, offset=options.offset, limit=options.limit, digests=options.digests,
    )  # fmt: skip
    if filtered or options.digests or options.sort not in _EARLY:
        total, ordered = yield from _selected(state, options, now)
    else:
        # Describe only the connections on the requested page, not all of them.
        total, ordered = yield from _first(state, options)
    del ordered[: options.offset]
    return total, _rows(state, options, now, ordered)


def connz_page(state: IServerState, options: ConnzOptions, found: Found | None) -> dict[str, Any]:
    """The page with the result of :func:`connz_rows`. Its connections are an iterator."""
    total, rows = found or (0, iter(()))
    return {
        # nats-server's answer for an unknown account has no id and no list
        "server_id": state.info.server_id if found else "",
        "now": rfc3339(state.now()),
        "num_connections": min(max(total - options.offset, 0), options.limit),
        "total": total,
        "offset": options.offset,
        "limit": options.limit,
        "connections": (row for _, row in rows) if found else None,
    }


def connection_block(info: ConnectionInfo, now: float) -> dict[str, Any]:
    """One connection, without its user and its subscriptions."""
    return _begin(info, now, ConnzOptions())


def _rows(
    state: IServerState, options: ConnzOptions, now: float, ordered: list[_Ordered]
) -> Iterator[tuple[Any, dict[str, Any]]]:
    """Describe these connections, each when it is needed."""
    ordered.reverse()
    while ordered:
        key, _, found = ordered.pop()
        yield (
            key,
            _describe(state, found if type(found) is tuple else _open_row(found), now, options),
        )


def _first(state: IServerState, options: ConnzOptions) -> Steps[tuple[int, Collected[_Ordered]]]:
    """The number of open connections, and those up to the end of the page."""
    connections = {**state.registry.open, **{leaf.cid: leaf for leaf in state.leafs.linked()}}
    total = len(connections)
    count = _COUNTERS.get(options.sort)
    if count is None:
        # This is fast, because they are almost sorted already.
        cids = sorted(connections)[: options.end]
        return total, (yield from collect((cid, cid, connections[cid]) for cid in cids))

    def key(connection: Any) -> int:
        link = connection.link
        return -count(link.counters() if link is not None else NO_COUNTERS)

    keys = ((key(connection), cid, connection) for cid, connection in connections.items())
    return total, (yield from sort(keys, limit=options.end))


def _selected(
    state: IServerState, options: ConnzOptions, now: float
) -> Steps[tuple[int, Collected[_Ordered]]]:
    """The number of matching connections, and the rows of those up to the end of the page."""
    rows: Collected[_Row] = Collected()

    def add(row: _Row) -> None:
        info = row[0]
        if (
            (not options.account or info.account == options.account)
            and (not options.cid or info.cid == options.cid)
            and (not options.user or info.user == options.user)
            and (not options.mqtt_client or info.mqtt_client == options.mqtt_client)
        ):
            rows.append(row)

    # Both lists are copied at once, since an open connection can close meanwhile.
    found: list[Iterable[_Row]] = []
    if options.state in ("open", "all"):
        connections = [*state.registry.open.values(), *state.leafs.linked()]
        found.append(map(_open_row, connections))
    if options.state in ("closed", "all"):
        found.append(map(_closed_row, state.registry.closed_connections()))
    yield from for_each(chain.from_iterable(found), add)
    if options.filter_subject not in ("", ">"):
        rows = yield from _interested(rows, options.filter_subject)
    if options.digests:
        rows = yield from _with_digests(rows, {*options.digests})
    key, total = SORT_KEYS[options.sort], len(rows)
    keys = ((key(row[0], now), row[0].cid, row) for row in rows)
    ordered = yield from sort(keys, limit=options.end)
    yield from discard(rows)
    return total, ordered


def _open_row(connection: Any) -> _Row:
    link, info = connection.link, connection.describe()
    if link is None:
        return info, tuple
    if info.kind == _LEAF:
        return info._replace(type=""), lambda: map(_with_remote_sid, link.each_subscription())
    return info, link.each_subscription


def _with_remote_sid(sub: SubscriptionInfo) -> SubscriptionInfo:
    """Replace the sid, which another server's interest does not have, with nats-server's key."""
    return sub._replace(sid=b" ".join(filter(None, (sub.subject, sub.queue))), max=0)


def _closed_row(info: ConnectionInfo) -> _Row:
    return info, lambda: info.subscriptions


def _interested(rows: list[_Row], subject: str) -> Steps[Collected[_Row]]:
    """The rows with a subscription that overlaps the subject."""
    raw = subject.encode("utf-8", "surrogateescape")
    found: Collected[_Row] = Collected()
    for row in rows:
        for number, sub in enumerate(row[1](), 1):
            if subjects.overlaps(raw, sub.subject):
                found.append(row)
                break
            if number % _COMPARED == 0:
                yield
        yield
    return found


def _with_digests(rows: list[_Row], digests: Container[str]) -> Steps[Collected[_Row]]:
    """The rows with some of these subscriptions, each with only those."""
    found: Collected[_Row] = Collected()
    for info, subscriptions in rows:
        own = {}
        for number, sub in enumerate(subscriptions(), 1):
            if (digest := subscription_digest(sub.subject, sub.queue)) in digests:
                own[digest] = sub
            if number % _COMPARED == 0:
                yield
        if own:
            found.append((info, own.values))
        yield
    return found


def _subscriptions(state: IServerState, row: _Row, options: ConnzOptions) -> dict[str, Any]:
    """The field with the subscriptions of a connection, if it has any."""
    info, subscriptions = row
    name = "subscriptions_list"
    show: Callable[[SubscriptionInfo], Any] = _subject
    if options.detail:
        name = "subscriptions_list_detail"
        show = partial(_closed_detail, state) if info.stop else subscription_detail
    shown = map(show, subscriptions())
    # There can be a million, which are described one by one.
    first = [*islice(shown, 1)]
    return {name: chain(first, shown)} if first else {}


def _subject(sub: SubscriptionInfo) -> str:
    return sub.subject.decode("utf-8", "replace")


def _closed_detail(state: IServerState, sub: SubscriptionInfo) -> dict[str, Any]:
    return subscription_detail(sub, account_tag(state, sub.account))


def _describe(state: IServerState, row: _Row, now: float, options: ConnzOptions) -> dict[str, Any]:
    """One connection, its fields in nats-server's order."""
    info = row[0]
    shown = _begin(info, now, options)
    if options.subscriptions or options.detail:
        shown.update(_subscriptions(state, row, options))
    if options.digests:
        shown["subscription_digests"] = [subscription_digest(s.subject, s.queue) for s in row[1]()]
    if options.auth:
        if info.jwt:
            shown["jwt"] = info.jwt
        if info.issuer_key:
            shown["issuer_key"] = info.issuer_key
        # nats-server does not store the name of the global account for closed connections.
        name = _account_name(info) if info.stop else info.account
        if tag := account_tag(state, name) if name else "":
            shown["name_tag"] = tag
        if info.tags:
            shown["tags"] = [*info.tags]
    if info.mqtt_client:
        shown["mqtt_client"] = info.mqtt_client
    if info.proxy_key:
        shown["proxy"] = {"key": info.proxy_key}
    return shown


def _account_name(info: ConnectionInfo) -> str:
    """The account of a connection, ``""`` for the global one."""
    return info.account if info.account != GLOBAL_ACCOUNT else ""


def _begin(info: ConnectionInfo, now: float, options: ConnzOptions) -> dict[str, Any]:
    """The fields in front of the subscriptions."""
    # A page can have ten thousand connections, so this avoids calls of functions.
    shown: dict[str, Any] = {"cid": info.cid, "kind": info.kind}
    if info.type:
        shown["type"] = info.type
    shown["ip"] = info.ip
    shown["port"] = info.port
    shown["start"] = rfc3339(info.start)
    shown["last_activity"] = rfc3339(info.last_activity)
    if info.stop:
        shown["stop"] = rfc3339(info.stop)
        if info.reason is not None:
            shown["reason"] = info.reason.value
    until = info.stop or now
    shown["rtt"] = rtt(info.rtt)
    shown["uptime"] = uptime(int(until - info.start))
    shown["idle"] = uptime(int(until - info.last_activity))
    counters = info.counters
    shown["pending_bytes"] = counters.pending_bytes
    shown["in_msgs"] = counters.in_msgs
    shown["out_msgs"] = counters.out_msgs
    shown["in_bytes"] = counters.in_bytes
    shown["out_bytes"] = counters.out_bytes
    if counters.stalls:
        shown["stalls"] = counters.stalls
    shown["subscriptions"] = counters.subscriptions
    if info.name:
        shown["name"] = info.name
    if info.lang:
        shown["lang"] = info.lang
    if info.version:
        shown["version"] = info.version
    if info.tls.version:
        _put_tls(shown, info, options)
    if options.auth:
        if info.user:
            shown["authorized_user"] = info.user
        if account := _account_name(info):
            shown["account"] = account
    return shown


def _put_tls(shown: dict[str, Any], info: ConnectionInfo, options: ConnzOptions) -> None:
    certificates = info.tls.peer_certificates if options.auth and not info.stop else ()
    fields = omit_empty(
        tls_version=info.tls.version,
        tls_cipher_suite=info.tls.cipher_suite,
        tls_peer_certs=[_certificate(each) for each in certificates],
        tls_first=info.tls_first,
    )
    shown.update(fields)


def _certificate(certificate: PeerCertificate) -> dict[str, str]:
    return omit_empty(
        subject=certificate.subject,
        spki_sha256=certificate.spki_sha256,
        cert_sha256=certificate.cert_sha256,
    )
