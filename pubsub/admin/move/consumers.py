"""Reads the state of consumers, also of those that a backup of nats-server lacks.

In a cluster, version 2.15.4 leaves all of them out. Earlier versions save only those whose files
are on the stream's leader. An info does not name the unacknowledged messages, so such a consumer
continues before the first one that may be unacknowledged.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import TYPE_CHECKING, NamedTuple

from pubsub.admin.move.contents import contents_of
from pubsub.admin.move.messages import next_message
from pubsub.jetstream.backups.contents import MessageRun, SavedConsumer
from pubsub.jetstream.backups.progress import EXACT_STATE
from pubsub.jetstream.consumers.record import MARKS
from pubsub.jetstream.fields import parse_moment
from pubsub.router.subjects import is_subset
from pubsub.store_interfaces import StoredMessage

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream
    from pubsub.jetstream.backups.archive import ArchiveEntry

__all__ = ["DescribedConsumer", "filters_of", "saved_consumers", "unsaved_consumers"]

#: The messages to examine for one consumer. Each takes a request.
_MOST = 10_000
#: Nanoseconds within which a restore creates the consumers of a stream.
_RESTORING = 10 * 10**9


def _servers(info: Fields) -> list[str]:
    """The leader first; none outside a cluster."""
    cluster = info.get("cluster") or {}
    others = [each["name"] for each in cluster.get("replicas") or ()]
    return [cluster.get("leader", ""), *others] if cluster.get("name") else []


def filters_of(config: Fields) -> list[str]:
    """The filters of a consumer; at least one."""
    return sorted(config.get("filter_subjects") or [config.get("filter_subject") or ">"])


def unsaved_consumers(stream: DescribedStream, source: Side, target: Side) -> dict[str, Fields]:
    """The infos of the consumers to add. Only pubsub restores those."""
    if not source.is_nats_server or target.is_nats_server:
        return {}
    leader = _servers(stream.info)[:1]

    def is_saved(info: Fields) -> bool:
        # no backup has the end of the last messages per subject
        if info["config"]["deliver_policy"] == "last_per_subject" and not info["num_ack_pending"]:
            return False
        if source.has_archives:
            return not leader
        return not info["config"].get("mem_storage") and {*leader} <= {*_servers(info)}

    return {name: each for name, each in stream.consumers.items() if not is_saved(each)}


async def saved_consumers(
    stream: DescribedStream, source: Side, target: Side
) -> list[SavedConsumer]:
    """All consumers of a stream, without reading its messages if the source allows that."""
    unsaved, found = unsaved_consumers(stream, source, target), {}
    for name, each in stream.consumers.items():
        is_busy = each["num_ack_pending"] or each["num_redelivered"]
        # in the older format, consumers follow the messages
        if name in unsaved or not (source.has_archives or is_busy):
            found[name] = await DescribedConsumer(source, stream, name).saved()
    if wanted := stream.consumers.keys() - found.keys():
        has_begun = False
        async with aclosing(contents_of(source, stream.name, consumers=True)) as contents:
            async for content in contents:
                if isinstance(content, SavedConsumer) and (name := content.name.decode()) in wanted:
                    found[name], has_begun = content, source.is_nats_server
                    wanted.remove(name)
                if not wanted or (has_begun and isinstance(content, MessageRun | StoredMessage)):
                    break
    return [*found.values()]


class Restart(NamedTuple):
    """The sequence after which a consumer continues, and whether it then repeats only
    unacknowledged messages."""

    seq: int
    is_exact: bool


class DescribedConsumer:
    """What the info of a consumer and the messages of its stream tell about its state."""

    def __init__(self, side: Side, stream: DescribedStream, name: str) -> None:
        self._side, self._stream, self._name = side, stream, name
        self._info = stream.consumers[name]
        self._config = self._info["config"]

    async def _selected(self, after: int, last: int, most: int) -> AsyncIterator[ArchiveEntry]:
        """The first messages of each filter in a range."""
        for subject in filters_of(self._config):
            seq = after
            for _ in range(most if after < last else 0):
                message = await next_message(self._side, self._stream.name, seq + 1, subject)
                if message is None or (seq := message.seq) > last:
                    break
                yield message

    async def selected(self, after: int, last: int, most: int) -> list[int]:
        """The sequences of the first messages in a range that the consumer selects."""
        return sorted([each.seq async for each in self._selected(after, last, most)])[:most]

    async def _last_selected(self, last: int, count: int) -> list[int]:
        found: list[int] = []
        width = count
        while len(found) < count and last >= max(self._stream.state["first_seq"], 1):
            part = await self.selected(max(last - width, 0), last, count + 1)
            if len(part) > count:
                width //= 2
            else:
                found, last, width = part + found, last - width, 2 * width
        return found[-count:]

    async def _last_before(self, time: int) -> int:
        low, high = max(self._stream.state["first_seq"], 1), self._stream.state["last_seq"] + 1
        while low < high:
            middle = (low + high) // 2
            message = await next_message(self._side, self._stream.name, middle)
            low, high = (middle + 1, high) if message and message.time < time else (low, middle)
        return int(low - 1)

    async def _last_at_creation(self) -> int:
        """The end of the stream when the consumer was created; 0 if a restore hides that."""
        created, born = (parse_moment(each["created"]) for each in (self._info, self._stream.info))
        if parse_moment(self._stream.state["first_ts"]) < born and created < born + _RESTORING:
            return 0
        return await self._last_before(created)

    async def restart(self) -> Restart:
        """Where it has to continue if its unacknowledged messages are not known."""
        info, config = self._info, self._config
        last, pending = info["delivered"]["stream_seq"], info["num_ack_pending"]
        if not pending:
            return Restart(last, True)
        deliveries = info["delivered"]["consumer_seq"] - info["ack_floor"]["consumer_seq"]
        # a cluster shows the floor 0 until the first message is acknowledged
        floor = info["ack_floor"]["stream_seq"] or await self._start(last, deliveries, pending)
        # the messages of a work queue are all unacknowledged
        is_plain = config["ack_policy"] == "all" or self._stream.config["retention"] == "workqueue"
        if is_plain or deliveries == pending:
            return Restart(floor, True)
        most = min(pending, _MOST)
        return Restart(floor, len(await self.selected(floor, last, most + 1)) <= most)

    async def _start(self, last: int, deliveries: int, pending: int) -> int:
        """The sequence before the first one that the consumer has delivered."""
        config, policy = self._config, self._config["deliver_policy"]
        if policy == "by_start_time":
            start = await self._last_before(parse_moment(config["opt_start_time"]))
        elif policy in ("new", "last"):
            start = await self._last_at_creation()
            if policy == "last":
                start = min(await self._last_selected(start, 1), default=1) - 1
        else:
            return int(max(config.get("opt_start_seq", 0) - 1, 0))
        # clocks differ, but it has delivered between ``pending`` and ``deliveries`` messages
        if 0 < deliveries <= _MOST and (found := await self._last_selected(last, deliveries)):
            return min(max(start, found[0] - 1), found[-pending:][0] - 1)
        return start

    async def _exhausted(self, last: int) -> list[int]:
        """The messages that the stream keeps only because they have reached ``max_deliver``."""
        most = self._config.get("max_deliver", 0)
        may_have = most == 1 or (most > 1 and self._info["num_redelivered"])
        if self._stream.config["retention"] == "limits" or not may_have:
            return []
        others = [
            (each["delivered"]["stream_seq"], subject.encode())
            for each in self._stream.consumers.values()
            for subject in filters_of(each["config"])
        ]
        return [
            message.seq
            async for message in self._selected(0, last, _MOST)
            if not any(seq < message.seq and is_subset(message.name, each) for seq, each in others)
        ]

    async def saved(self) -> SavedConsumer:
        """The consumer as an archive has it."""
        last = (await self.restart()).seq
        position = {"consumer_seq": self._info["delivered"]["consumer_seq"], "stream_seq": last}
        again = dict.fromkeys(await self._exhausted(last), self._config.get("max_deliver"))
        state = {"delivered": position, "ack_floor": position, "redelivered": again}
        # with this field, it takes the place of a namesake in the backup
        saved = {"config": self._config, EXACT_STATE: state}
        if self._config["deliver_policy"] == "last_per_subject":
            saved[MARKS[0]] = await self._last_at_creation()
        return SavedConsumer(self._name.encode(), json.dumps(saved, separators=(",", ":")).encode())
