"""The choice of a member of a queue group that has members on other servers.

For a message of a local client, the choice begins at a random member and continues until one
accepts the message. A server counts once for each of its members. Local members and those of the
cluster are equal; leaf nodes come last. It begins within the best of these ranks, or one member
would get the share of all that are passed over. If another server forwards a message, it has chosen
this server: other servers get the message only if no member here accepts it. (nats-server:
``processMsgResults``.)

In the groups of the servers themselves, a local member can ask to come first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from pubsub.interfaces import PeerKind
from pubsub.router.python.backpressure import relief
from pubsub.router.python.index import Entry
from pubsub.router.python.server_delivery import Targets
from pubsub.router.python.subscription import RemoteSubscription, Subscription

if TYPE_CHECKING:
    from pubsub.router.python.message import Message
    from pubsub.router.python.random_choice import RandomNumbers
    from pubsub.router.python.state import Link

__all__ = ["MOST_WEIGHT", "deliver_to_group"]

#: Maximum weight of one server in one queue group; a higher one would hardly change the choice.
MOST_WEIGHT = 1024

#: Delivers to a member on this server, if possible, and returns whether it did.
Deliver = Callable[[Entry], bool]


def deliver_to_group(
    members: Sequence[Entry],
    publisher: Link | None,
    targets: Targets,
    random: RandomNumbers,
    deliver: Deliver,
    message: Message,
) -> bool:
    """Deliver to a member here (the result is True), or add a server to ``targets``."""
    if publisher is not None and publisher.kind == PeerKind.ROUTE:
        return _deliver_to_group_for_route(members, targets, random, deliver, message)
    chosen: RemoteSubscription | None = None
    near = filter(_is_near, members) if members[0].queue.startswith(b"_sys_") else ()
    rank = partial(_rank, publisher, targets)
    for member in chain(near, _from_random_member(members, random, message, rank)):
        if not member.active:
            continue
        if not isinstance(member, RemoteSubscription):
            if deliver(member):
                return True
            continue
        if _is_excluded(member, publisher, targets):
            continue
        if member.link.kind == PeerKind.LEAF or member.origin:
            if chosen is None and not targets.is_denied(member):
                chosen = member
            continue
        chosen = member
        break
    if chosen is not None:
        targets.add(chosen)
    return False


def _is_near(member: Entry) -> bool:
    """Whether a member was subscribed by ``InternalClient.subscribe_near``."""
    return (
        isinstance(member, Subscription)
        and member.link.kind == PeerKind.INTERNAL
        and member.sid.startswith(b"n")
    )


def _is_excluded(member: RemoteSubscription, publisher: Link | None, targets: Targets) -> bool:
    """Whether the message must not be sent to that server."""
    link = member.link
    if link is publisher or link.no_deliveries:
        return True
    if link.kind == PeerKind.LEAF:
        return targets.is_echo(member)
    if link.kind == PeerKind.ROUTE:
        return (targets.from_hub and not link.peer.worker) or targets.is_from_cluster(member.origin)
    return True


def _rank(publisher: Link | None, targets: Targets, member: Entry) -> int:
    """0 for a member here or in the cluster, 1 behind a leaf node, and 2 if it gets nothing."""
    if not isinstance(member, RemoteSubscription):
        return 0 if member.active else 2
    if not member.active or _is_excluded(member, publisher, targets):
        return 2
    return int(member.link.kind == PeerKind.LEAF or bool(member.origin))


def _draw(weights: Sequence[int], random: RandomNumbers) -> int:
    """A random index."""
    place, index = random.next() % sum(weights), 0
    while place >= weights[index]:
        place -= weights[index]
        index += 1
    return index


def _from_random_member(
    members: Sequence[Entry],
    random: RandomNumbers,
    message: Message,
    rank: Callable[[Entry], int] = lambda member: 0,
) -> Iterator[Entry]:
    """All members, starting with a random one of the lowest rank."""
    weights = [min(member.weight, MOST_WEIGHT) for member in members]
    start = _draw(weights, random)
    if rank(members[start]) and (best := min(ranks := [*map(rank, members)])) < ranks[start]:
        start = _draw([it * (own == best) for it, own in zip(weights, ranks, strict=True)], random)
    if message.reply and (first := relief(members, members[start], message)) is not members[start]:
        start = members.index(first)
    yield from members[start:]
    yield from members[:start]


def _deliver_to_group_for_route(
    members: Sequence[Entry],
    targets: Targets,
    random: RandomNumbers,
    deliver: Deliver,
    message: Message,
) -> bool:
    here, denied, at_workers, at_leafs = [], False, 0, 0
    chosen: RemoteSubscription | None = None
    for member in members:
        if not member.active:
            continue
        if not isinstance(member, RemoteSubscription):
            here.append(member)
            continue
        if not _is_fallback(member, targets):
            continue
        if targets.is_denied(member):
            denied = True
        elif targets.from_cluster_peer and member.link.peer.worker:
            # The sender has chosen this server, so its workers come before other servers.
            for _ in range(min(member.weight, MOST_WEIGHT)):
                at_workers += 1
                if random.next() % at_workers == 0:
                    chosen = member
        elif not at_workers and member.link.kind == PeerKind.LEAF:
            # Leaf nodes come before routes, and each of their members has the same chance.
            for _ in range(min(member.weight, MOST_WEIGHT)):
                at_leafs += 1
                if at_leafs == 1 or random.next() % at_leafs == 0:
                    chosen = member
        elif chosen is None:
            chosen = member
    for member in _from_random_member(here, random, message) if here else ():
        if deliver(member):
            return True
    # After a denial the sender still sees a member here, so the message would go back and forth.
    if chosen is not None and (at_workers or not (denied and chosen.link.kind == PeerKind.ROUTE)):
        targets.add(chosen)
    return False


def _is_fallback(member: RemoteSubscription, targets: Targets) -> bool:
    """Whether a routed message may be forwarded to ``member`` if no local member accepts it.

    The message may return to its sender, which knows by then that there is no member here.
    """
    link = member.link
    if link.no_deliveries:
        return False
    if link.kind == PeerKind.LEAF:
        return not targets.is_echo(member)
    return link.kind == PeerKind.ROUTE
