"""Restores a stream on nats-server, in an order that avoids the races of its clusters.

nats-server answers a replicated restore when one server has the stream, and then starts the
consumers on all replicas while these still catch up. That goes wrong in two ways:

* A consumer's leader counts its pending messages once, and catching up does not add to the count.
  So the stream is restored with one replica, which stays the leader of all while it is scaled.
* With interest retention, a replica drops what its first consumer has acknowledged, before it has
  the others. So the stream gets that retention last.

It also takes a restored origin for a new stream, and would read a source again from its start. So
the headers of sourced messages lose the identity of their origin. Where those do not show the
position, the source gets an ``opt_start_seq``.
"""

from __future__ import annotations

import asyncio
import json
import re
import time
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from pubsub.admin.move.side import MoveFailed
from pubsub.admin.move.streams import describe
from pubsub.jetstream.backups.archive import CONSUMERS, END, MAGIC, ArchiveReader, pack_entry
from pubsub.jetstream.backups.contents import MessageRun
from pubsub.jetstream.origins.names import index_name, read_source
from pubsub.jetstream.streams.config import StreamSource
from pubsub.wire.s2 import S2Reader, frames

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream
    from pubsub.jetstream.backups.archive import ArchiveEntry

__all__ = ["StagedRestore"]

#: Seconds until the first retry: a request may get no answer while its stream elects a leader.
_FIRST_TIMEOUT = 2.0
_IDENTITY = re.compile(rb"(\r\nNats-Stream-Source: ((?:\S+ ){4}\S+))[^\r]*")


def _leader(info: Fields) -> str:
    return str((info.get("cluster") or {}).get("leader", ""))


def _has_replicas(info: Fields, count: int) -> bool:
    if not (cluster := info.get("cluster")):
        return count == 1
    current = sum(each["current"] and not each.get("lag") for each in cluster.get("replicas") or ())
    return bool(_leader(info) and not cluster.get("desired") and current >= count - 1)


class StagedRestore:
    """The restore of one stream on nats-server 2.15 or later.

    :param config: the final configuration.
    :param seconds: the timeout of each stage.
    """

    def __init__(
        self, target: Side, stream: DescribedStream, config: Fields, seconds: float
    ) -> None:
        self._target, self._stream, self._config, self._seconds = target, stream, config, seconds
        self._strips = bool(config.get("sources")) and stream.shows_positions
        self._stages: list[Fields] = []
        #: the sources whose positions are in messages
        self._found: set[str] = set()
        #: by consumer: the leader that it was asked to take
        self._leaders: dict[str, str] = {}
        #: a consumer cannot have more replicas than its stream, so these get theirs afterwards
        self._scaled = {
            name: min(count, config["num_replicas"])
            for name, each in stream.all_consumers.items()
            if (count := each["config"].get("num_replicas", 0)) > 1
        }

    async def send(self, state: Fields, chunks: AsyncIterator[bytes]) -> None:
        """Restore the stream with the configuration of the first stage."""
        target, stages = self._target, [self._config]
        if self._config["num_replicas"] > 1 and target.is_clustered:
            if self._config["retention"] == "interest":
                stages.insert(0, stages[0] | {"retention": "limits"})
            if "R1" in ((await target.api("INFO")).get("tiers") or ["R1"]):
                stages.insert(0, stages[0] | {"num_replicas": 1})
        sources = {"sources": self._sources()} if self._config.get("sources") else {}
        self._stages = stages = [each | sources for each in stages]
        is_rewritten = self._scaled or self._strips
        await target.restore(stages[0], state, self._rewritten(chunks) if is_rewritten else chunks)

    async def complete(self) -> None:
        """Return when the stream and its consumers have all their replicas."""
        target, name, stages = self._target, self._stream.name, self._stages
        copy = await self._settled(stages[0])
        if self._found:
            stages.append(self._config | {"sources": self._sources()})
        for config in stages[1:]:
            await target.api(f"STREAM.UPDATE.{name}", **config)
            copy = await self._settled(config)
        for each in self._scaled.keys() & copy.consumers.keys():
            config = copy.consumers[each]["config"] | {"num_replicas": self._scaled[each]}
            await target.api(f"CONSUMER.CREATE.{name}.{each}", stream_name=name, config=config)
        if stages[0]["num_replicas"] > 1:
            await self._recount(copy)

    def _sources(self) -> list[Fields]:
        pairs = zip(self._stream.config["sources"], self._stream.continued_sources(), strict=True)
        return [
            plain
            if index_name(StreamSource.from_json(plain, unknown=lambda _: None)) in self._found
            else continued
            for plain, continued in pairs
        ]

    async def _recount(self, copy: DescribedStream) -> None:
        """Let the server that has had all messages from the start lead the consumers."""
        leader = _leader(copy.info)
        for name, each in copy.consumers.items():
            if leader in [peer["name"] for peer in each["cluster"].get("replicas") or ()]:
                verb = f"CONSUMER.LEADER.STEPDOWN.{copy.name}.{name}"
                await self._target.api(verb, placement={"preferred": leader})
                self._leaders[name] = leader
        await self._settled(self._config)

    async def _settled(self, config: Fields) -> DescribedStream:
        end, pause, timeout = time.monotonic() + self._seconds, 0.01, _FIRST_TIMEOUT
        while True:
            try:
                copy = await asyncio.wait_for(describe(self._target, self._stream.name), timeout)
            except TimeoutError:
                # until the timeouts of the requests themselves come first
                timeout *= 2
            except MoveFailed:
                if time.monotonic() > end or not self._target.client.is_connected:
                    raise
            else:
                if copy is not None and self._is_settled(copy, config):
                    return copy
                if time.monotonic() > end:
                    raise MoveFailed("the replicas or consumers of its copy are not current")
            await asyncio.sleep(pause := min(1.5 * pause, 1.0))

    def _is_settled(self, copy: DescribedStream, config: Fields) -> bool:
        count = config["num_replicas"]
        return not self._target.is_clustered or (
            copy.config["retention"] == config["retention"]
            and _has_replicas(copy.info, count)
            and self._stream.lasting.keys() <= copy.consumers.keys()
            and all(
                _has_replicas(each, each["config"].get("num_replicas") or count)
                and self._leaders.get(name) in (None, _leader(each))
                for name, each in copy.consumers.items()
            )
        )

    async def _rewritten(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        decoder, archive = S2Reader(), ArchiveReader()
        yield frames(MAGIC, first=True)
        async for chunk in chunks:
            decoder.add(chunk)
            try:
                while (part := decoder.read()) is not None:
                    entries = map(self._rewrite, archive.feed_runs(part, joined=not self._strips))
                    yield frames(b"".join(entries), first=False)
            except ValueError as error:
                raise MoveFailed(f"the backup of the source is invalid: {error}") from None
        if archive.is_complete:
            yield frames(pack_entry(END), first=False)

    def _rewrite(self, entry: ArchiveEntry | MessageRun) -> bytes:
        if isinstance(entry, MessageRun):
            return entry.entries
        if not entry.seq and entry.name.startswith(CONSUMERS):
            saved = json.loads(entry.payload)
            if saved["config"].get("num_replicas", 0) > 1:
                saved["config"]["num_replicas"] = 0
            entry = entry._replace(payload=json.dumps(saved).encode())
        elif self._strips and (match := _IDENTITY.search(entry.headers)):
            if (position := read_source(match[2])) is not None:
                self._found.add(position.source)
            entry = entry._replace(headers=_IDENTITY.sub(rb"\1", entry.headers))
        return pack_entry(entry)
