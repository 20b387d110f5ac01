"""Is anybody listening? See :meth:`pubsub.interfaces.IRouter.has_interest`.

This takes the ways of a message without sending one: a new way of delivery belongs here, too.
"""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING

from pubsub.router.python.index import BRIEF, LongMatching, SubscriptionIndex
from pubsub.router.python.prefixes import gateway_prefix_of
from pubsub.router.python.subscription import Subscription
from pubsub.router.subjects import has_wildcard
from pubsub.values.links import SUPERCLUSTER

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.state import Router

__all__ = ["MAX_HOPS", "reaches", "wildcard_interest"]

#: Maximum number of imports for one message: routes without an export could form a loop.
MAX_HOPS = 32
#: The subscriptions that :func:`wildcard_interest` looks at, in a millisecond.
_LISTED = 1024


def reaches(
    router: Router, account: Account, subject: bytes, queue: bytes = b"", services: bool = True
) -> bool:
    """Whether a message would be delivered or passed on; also if finding out would take long."""
    if not queue and account.mapped_replies and account.mapped_replies.find(subject):
        return True
    for _ in range(MAX_HOPS):
        if _is_near(account, subject, queue, services) or _is_far(router, account, subject, queue):
            return True
        pending = account.waiting.get(subject)
        if pending is None or pending.is_late(router.monotonic()):
            break
        account, subject = pending.importer, pending.reply
    return False


def _is_near(account: Account, subject: bytes, queue: bytes, services: bool) -> bool:
    """Whether this cluster or its leaf nodes have a subscriber."""
    try:
        result = account.index.match(subject, BRIEF)
    except LongMatching:
        return True
    groups = (members for members in result.groups if queue in (b"", members[0].queue))
    return any(
        # of the router's own entries, the imports of services are uncounted
        not entry.link.no_deliveries
        if isinstance(entry, Subscription)
        else services and entry.uncounted
        for entry in chain(() if queue else result.plain, chain.from_iterable(groups))
    )


def _is_far(router: Router, account: Account, subject: bytes, queue: bytes) -> bool:
    """Whether another cluster has one."""
    gateways = router.gateways
    if not gateways.links:
        return False
    prefix = gateway_prefix_of(subject)
    if prefix is not None:
        peers = (link.peer for link in gateways.links if not link.closed)
        return not queue and any(map(prefix.leads_to, peers))
    return gateways.takes_long(account, subject) or any(
        not match.link.closed and (not queue or queue in match.queues)
        for match in gateways.match(account, subject)
    )


def wildcard_interest(
    router: Router, account: Account, subject: bytes, queue: bytes
) -> set[tuple[bytes, bytes]] | None:
    """See :meth:`pubsub.interfaces.IRouter.wildcard_interest`."""
    found: set[tuple[bytes, bytes]] = set()
    for _ in range(MAX_HOPS):
        if not _add_wildcards(found, account.index, subject, queue):
            return None
        links = [link for link in router.gateways.links if not link.closed]
        if links and gateway_prefix_of(subject) is not None:
            if _is_far(router, account, subject, queue):
                return None
        elif links:
            presumptions = filter(None, (link.peer.presumed for link in links if not queue))
            if any(presumed(account.name, subject) for presumed in presumptions):
                return None
            if not _add_wildcards(found, account.gateway_index, subject, queue):
                return None
        pending = account.waiting.get(subject)
        if pending is None or pending.is_late(router.monotonic()):
            break
        account, subject = pending.importer, pending.reply
    return found


def _add_wildcards(
    found: set[tuple[bytes, bytes]], index: SubscriptionIndex, subject: bytes, queue: bytes
) -> bool:
    """Add the subscriptions with wildcards; return whether these are all that count."""
    try:
        result = index.match(subject, _LISTED)
    except LongMatching:
        return False
    groups = (members for members in result.groups if queue in (b"", members[0].queue))
    for number, entry in enumerate(chain(() if queue else result.plain, *groups)):
        if number == _LISTED:
            return False
        if not isinstance(entry, Subscription):
            if entry.uncounted:
                return False
        elif not entry.link.no_deliveries:
            original = (entry.primary or entry).subject
            if not has_wildcard(original):
                return False
            found.add((entry.subject, b"" if entry.link.capabilities & SUPERCLUSTER else original))
    return True
