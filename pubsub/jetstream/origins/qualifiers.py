"""Chooses the *qualifier* of each source, which is part of the name of its consumer.

nats-server takes the index name of the source while the stream has several origins of one name, and
otherwise none. So a second site renames the consumer at the first one, which loses messages or
leaves a consumer behind. Here that rule applies once: the qualifier is stored with the position.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.jetstream.origins.positions import StoredPosition
    from pubsub.jetstream.streams.config import StreamSource
    from pubsub.steps import Steps

__all__ = ["qualify"]


def qualify(
    sources: Mapping[str, StreamSource],
    running: Iterable[StoredPosition],
    added: Iterable[StoredPosition],
    removed: Iterable[StoredPosition],
) -> Steps[None]:
    """Give each added source a qualifier that no other source of its origin has, in steps.

    :param sources: by index name, the running and the added ones.
    """
    names = Counter(each.name for each in sources.values())
    taken = {(_origin(each), each.qualifier) for each in running}
    free: dict[str, list[str | None]] = defaultdict(list)
    for each in removed:
        free[_origin(each)].append(each.qualifier)
    for position in sorted(added, key=lambda each: each.qualifier is None):
        if not (index := position.index):
            continue
        source, origin = sources[index], _origin(position)
        usual, other = (index, "") if names[source.name] > 1 else ("", index)
        chosen, stale = position.qualifier, position.stale_qualifier
        if source.external is not None and chosen is None and position.is_known:
            # an earlier release may have used both
            stale = other
        if free[origin] and (source.external is not None or not usual):
            # a source with new filters goes on with its consumer
            chosen = free[origin].pop(0)
        chosen = usual if chosen is None else chosen
        while (origin, chosen) in taken:
            chosen += index
        taken.add((origin, chosen))
        position.qualify(chosen, None if stale == chosen else stale)
        yield


def _origin(position: StoredPosition) -> str:
    return position.index.partition(" ")[0]
