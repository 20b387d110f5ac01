"""Restores the streams of a run, each where none is, or one that has never had a message."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from pubsub.admin.backups.chains import Chain
from pubsub.admin.backups.merging import merged_archive
from pubsub.admin.backups.progress import showing_progress
from pubsub.admin.move.plan import dependencies_first
from pubsub.admin.move.replacing import (
    HINTS,
    adapt_consumers,
    delete_unused,
    settled_copy,
    time_for,
)
from pubsub.admin.move.side import MoveFailed
from pubsub.admin.move.streams import DescribedStream, describe
from pubsub.admin.move.way_back import StagedRestore
from pubsub.admin.terminal import print_line
from pubsub.jetstream import errors

if TYPE_CHECKING:
    from pubsub.admin.backups.places import BackupPlace
    from pubsub.admin.backups.runs import BackupRun, ManifestEntry
    from pubsub.admin.backups.session import RunConnection
    from pubsub.admin.move.side import Fields, Side

__all__ = ["RestoreJob"]

_REQUIRED_LEVEL = "_nats.req.level"


async def _read_ahead(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    """Prepare each chunk in a thread, while the server stores the one before."""
    read = partial(asyncio.get_running_loop().run_in_executor, None, next, chunks, b"")
    following = read()
    try:
        while chunk := await following:
            following = read()
            yield chunk
    finally:
        following.cancel()


@dataclass
class _Step:
    """One stream.

    :ivar stream: as it was saved.
    :ivar replaced: the empty stream of its name that the server has had.
    """

    run: BackupRun
    chain: Chain
    stream: DescribedStream
    replaced: DescribedStream | None = None
    is_sent: bool = False
    staged: StagedRestore | None = None


class RestoreJob:
    """One restore of verified pieces.

    :param changes: to the configuration of each stream.
    :ivar faults: by stream, why it was not restored.
    """

    def __init__(
        self,
        place: BackupPlace,
        point: Mapping[str, tuple[BackupRun, ManifestEntry]],
        changes: Fields,
    ) -> None:
        self._changes, self._steps = changes, {}
        self.faults: dict[str, str] = {}
        for name, (run, saved) in sorted(point.items()):
            chain = Chain.load(place, saved.last, with_messages=False)
            chain.index.close()
            assert chain.head is not None
            stream = DescribedStream(chain.head.info, chain.head.consumers)
            self._steps[name] = _Step(run, chain, stream)

    async def run(self, session: RunConnection) -> None:
        """Restore what the server does not refuse."""
        names = dependencies_first({name: step.stream for name, step in self._steps.items()})
        # a declared mirror or source would fill itself from its restored origin
        for work, order in ((self._prepare, names[::-1]), (self._restore, names)):
            for name in order:
                try:
                    if name not in self.faults:
                        await session.attempt(name, partial(work, self._steps[name]))
                except MoveFailed as error:
                    self.faults[name] = f"{error}{HINTS.get(error.code, '')}"
                    if self._steps[name].replaced and not self._steps[name].is_sent:
                        self.faults[name] += "; a reload creates a declared stream again"
                    print_line(f"{name}: not restored: {self.faults[name]}")
                    await session.side()

    def _config(self, step: _Step, existing: DescribedStream | None) -> Fields:
        config = step.stream.config_for(existing, self._changes)
        # without this, nats-server rejects an application that creates its stream at each start
        if level := (step.stream.config.get("metadata") or {}).get(_REQUIRED_LEVEL):
            config["metadata"] |= {_REQUIRED_LEVEL: level}
        return config

    async def _check_unused(self, step: _Step, existing: DescribedStream) -> None:
        if not existing.is_unused:
            text = "the server has a stream of this name that has had messages"
        elif key := step.stream.declared_loss(existing, self._changes):
            text = f"its declared {key} may remove messages"
        else:
            return
        raise MoveFailed(text, errors.STREAM_NAME_EXIST.number)

    async def _make_room(self, step: _Step, side: Side, existing: DescribedStream) -> None:
        await self._check_unused(step, existing)
        step.replaced = existing
        await delete_unused(side, existing, partial(self._check_unused, step))

    async def _prepare(self, step: _Step, side: Side) -> None:
        existing = await describe(side, step.stream.name)
        if self._config(step, existing)["num_replicas"] > 1 and not side.is_clustered:
            # a single nats-server would notice only after the transfer
            text = "it has replicas, and the server is in no cluster"
            raise MoveFailed(text, errors.STREAM_REPLICAS_NOT_SUPPORTED.number)
        if existing is not None and existing.origins:
            await self._make_room(step, side, existing)

    async def _restore(self, step: _Step, side: Side) -> None:
        stream = step.stream
        if not step.is_sent:
            if (existing := await describe(side, stream.name)) is not None:
                await self._make_room(step, side, existing)
            await self._send(step, side)
            step.is_sent = True
            if step.staged is not None:
                await step.staged.complete()
        restored = await settled_copy(side, stream)
        declared = step.replaced.declared_consumers if step.replaced else {}
        await adapt_consumers(side, restored, declared)
        counts = f"messages: {restored.state['messages']:,}, consumers: {len(restored.consumers)}"
        print_line(f"{stream.name}: restored from {step.run}, {counts}")

    async def _send(self, step: _Step, side: Side) -> None:
        stream, config = step.stream, self._config(step, step.replaced)
        assert step.chain.head is not None
        size = sum(archive.size for _, archive in step.chain.links)
        with showing_progress(stream.name, size) as progress:
            chunks = _read_ahead(merged_archive(step.chain, progress))
            if side.is_nats_server and side.has_archives and not step.chain.head.is_tar:
                step.staged = StagedRestore(side, stream, config, time_for(stream))
                await step.staged.send(stream.state, chunks)
            else:
                await side.restore(config, stream.state, chunks)
