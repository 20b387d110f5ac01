"""``/subsz``: the number of subscriptions, statistics of matching, and a list of subscriptions.

Names, order and omitted empty fields are as in nats-server 2.15's ``Subsz``
(``server/monitor.go``).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from pubsub.errors import BadMonitorQuery
from pubsub.interfaces import SubscriptionInfo
from pubsub.monitor.goformat import number
from pubsub.monitor.query import Query
from pubsub.router import subjects
from pubsub.state.interfaces import IServerState
from pubsub.steps import Collected, Steps, for_each
from pubsub.wire.gotime import rfc3339

__all__ = [
    "SUBLIST_STATS",
    "DEFAULT_LIMIT",
    "SubszOptions",
    "account_tag",
    "match_stats",
    "subscription_detail",
    "subsz",
]

#: nats-server's DefaultSubListSize
DEFAULT_LIMIT = 1024

#: the figures of an index of subscriptions
SUBLIST_STATS = (
    "num_subscriptions",
    "num_cache",
    "num_inserts",
    "num_removes",
    "num_matches",
    "cache_hit_rate",
    "max_fanout",
    "avg_fanout",
)


@dataclass(frozen=True)
class SubszOptions:
    """The options of a request."""

    offset: int = 0
    limit: int = DEFAULT_LIMIT
    #: list the subscriptions
    subscriptions: bool = False
    #: only the subscriptions of this account, ``""`` for all
    account: str = ""
    #: only the subscriptions that match this subject, ``""`` for all
    test: str = ""
    #: include the subscriptions of the server itself
    internal: bool = True

    @classmethod
    def from_query(cls, query: Query) -> SubszOptions:
        """From the parameters of a request.

        :raises BadMonitorQuery: a parameter is invalid.
        """
        subscriptions = query.boolean("subs")
        offset = query.integer("offset")
        limit = query.integer("limit")
        test = query.text("test")
        if test and not subjects.is_valid_literal(test.encode("utf-8", "surrogateescape")):
            raise BadMonitorQuery(f"invalid test subject, must be valid publish subject: {test}")
        return cls(
            max(offset, 0), limit if limit > 0 else DEFAULT_LIMIT, subscriptions,
            query.text("acc") or query.text("account"), test,
        )  # fmt: skip


def subsz(state: IServerState, options: SubszOptions) -> Steps[dict[str, Any]]:
    """The page, as a dictionary in the order of its fields."""
    page: dict[str, Any] = {
        "server_id": state.info.server_id,
        "now": rfc3339(state.now()),
        **match_stats(state, options.account),
        "total": 0,
        "offset": options.offset,
        "limit": options.limit,
    }
    if options.subscriptions:
        page["total"], shown = yield from _found(state, options)
        if shown:
            page["subscriptions_list"] = shown
    return page


def account_tag(state: IServerState, name: str) -> str:
    """The operator's name for an account, or else the account's own name."""
    account = state.accounts.find(name)
    return (account.name_tag if account is not None else "") or name


def subscription_detail(sub: SubscriptionInfo, tag: str = "") -> dict[str, Any]:
    """One subscription, as /subsz and /connz show it.

    :param tag: see :func:`account_tag`; ``""`` to omit the account.
    """
    detail: dict[str, Any] = {}
    if tag:
        detail.update(account=sub.account, account_tag=tag)
    detail["subject"] = _text(sub.subject)
    if sub.queue:
        detail["qgroup"] = _text(sub.queue)
    detail["sid"] = _text(sub.sid)
    detail["msgs"] = sub.delivered
    if sub.max:
        detail["max"] = sub.max
    detail["cid"] = sub.cid
    return detail


def _found(state: IServerState, options: SubszOptions) -> Steps[tuple[int, list[dict[str, Any]]]]:
    """The number of matching subscriptions, and those on the requested page."""
    test = options.test.encode("utf-8", "surrogateescape")
    clients = state.registry.open
    total = 0
    shown: Collected[dict[str, Any]] = Collected()

    def check(sub: SubscriptionInfo) -> None:
        nonlocal total
        # subscriptions of clients and of the server itself, without those of other servers
        if (sub.cid in clients if sub.cid else options.internal) and (
            not test or subjects.matches(test, sub.subject)
        ):
            if options.offset <= total < options.offset + options.limit:
                shown.append(subscription_detail(sub, account_tag(state, sub.account)))
            total += 1

    yield from for_each(state.router.subscriptions(options.account or None), check)
    return total, shown


def match_stats(state: IServerState, account: str) -> dict[str, int | float]:
    """The counts of subscriptions and matches, of one account or, for ``""``, of all."""
    if account and account not in state.router.accounts():
        return dict.fromkeys(SUBLIST_STATS, 0)
    stats = state.router.stats()
    shown = {name: number(stats[name]) for name in SUBLIST_STATS}
    if account:
        # Routers have the other figures only for all accounts together.
        shown["num_subscriptions"] = state.router.subscription_count(account)
    return shown


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "replace")
