"""The streams of an account on a server that shares them with no other one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.jetstream.consumers.rules import consumer_tier
from pubsub.jetstream.interfaces import IStreamCatalog
from pubsub.jetstream.streams.fetching import first_time_fetched
from pubsub.steps import wait_until

if TYPE_CHECKING:
    from pubsub.jetstream.interfaces import StreamInfos
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Steps

__all__ = ["OwnCatalog", "account_totals", "own_infos"]

#: Seconds that a list waits for a stream between two leaders; its requester waits two.
_ARRIVAL = 1.5


def own_infos(account: JetStreamAccount, names: Sequence[str]) -> Steps[dict[str, dict[str, Any]]]:
    """Describe streams of this server in steps; leave out those that do not exist any more."""
    infos = {}

    def have_arrived() -> bool:
        return account.in_handover.intersection(names) <= account.streams.keys()

    if account.in_handover:
        yield wait_until(account.clock, have_arrived, _ARRIVAL)
    for name in names:
        if name in account.streams:
            yield from first_time_fetched(account.streams[name].stream.store)
        hosted = account.streams.get(name)
        if hosted is not None:
            infos[name] = hosted.stream.info()
        yield
    return infos


def account_totals(account: JetStreamAccount) -> dict[str, int]:
    """Return the numbers of ``$JS.API.INFO`` for the streams of this server. Those of replicated
    streams are in it a second time, with their tier: ``storage``, ``R3.storage``."""
    totals = Counter(account.usage.figures())
    totals.update(streams=account.stream_count, requests=account.requests, refused=account.refused)
    counts, limits = account.consumer_counts, account.limits
    # in a cluster, nats-server does not count those that mirrors and sources read with
    totals["consumers"] = counts.total() if account.homes is None else counts[True]
    for hosted in account.streams.values() if limits.tiers and account.homes is not None else ():
        config = hosted.stream.config
        for name in hosted.listed_consumers if config.num_replicas > 1 else ():
            tier = consumer_tier(hosted.consumers[name].config, config, limits)
            totals[f"R{tier}.consumers"] += 1
    return totals


@implementer(IStreamCatalog)
class OwnCatalog:
    """The streams of an account. Nothing has to wait for other servers."""

    def __init__(self, account: JetStreamAccount) -> None:
        self._account = account

    def is_responsible(self, stream: str) -> bool:
        """Always true."""
        return True

    def find(self, stream: str) -> StreamConfig | None:
        """Return ``None``: the account knows all its streams."""
        return None

    def refresh(self) -> Steps[None]:
        """Do nothing."""
        yield from ()

    def add(self, config: StreamConfig) -> Steps[None]:
        """Do nothing."""
        yield from ()

    def remove(self, stream: str) -> Steps[None]:
        """Do nothing."""
        yield from ()

    def names(self, subject: str) -> Steps[Sequence[str]]:
        """Return the sorted names of the streams, which are valid until the next step."""
        account = self._account
        yield from ()
        if subject:
            return sorted(account.selecting(subject))
        if not account.unserved:
            return account.names
        return sorted([*account.names, *(stream.name for stream in account.unserved)])

    def infos(self, names: Sequence[str]) -> Steps[StreamInfos]:
        """Describe streams."""
        infos = yield from own_infos(self._account, names)
        return list(infos.values()), [name for name in names if name in self._account.unserved]

    def alternates(self, stream: str, cluster: str | None) -> Sequence[dict[str, str]]:
        """Return none: there is one server."""
        return ()

    def reasons(self, names: Sequence[str]) -> dict[str, str]:
        """Return why streams are offline."""
        return self._account.unserved.reasons(names)

    def totals(self) -> Steps[dict[str, int]]:
        """Return the numbers of the account."""
        yield from ()
        return account_totals(self._account)
