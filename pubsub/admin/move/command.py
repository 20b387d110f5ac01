"""Prints the plan, copies the streams, and compares both sides.

The source only gets requests that read. pubsub updates an existing copy in place. nats-server has
no API that adds messages with their old sequences, so a stream that has changed is copied again.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from pubsub.admin.bar import progress_bar
from pubsub.admin.move.comparison import StreamPair
from pubsub.admin.move.consumers import DescribedConsumer, unsaved_consumers
from pubsub.admin.move.contents import ArchiveEnd, first_mismatch
from pubsub.admin.move.marks import CopyMark, save_mark
from pubsub.admin.move.plan import (
    COPY,
    REFUSE,
    REPLACE,
    UPDATE,
    MoveStep,
    chosen_names,
    local_origins,
    make_plan,
)
from pubsub.admin.move.replacing import (
    HINTS,
    adapt_consumers,
    delete_unused,
    may_pass,
    settled_copy,
    time_for,
)
from pubsub.admin.move.side import MoveFailed, connected
from pubsub.admin.move.streams import as_declared, describe, describe_existing, own_config
from pubsub.admin.move.update import NeedsWholeCopy, StreamUpdate, archive_prefix
from pubsub.admin.move.way_back import StagedRestore
from pubsub.admin.terminal import is_confirmed, print_line
from pubsub.jetstream import errors
from pubsub.values.marks import MOVE_MARK
from pubsub.values.mqtt_streams import STATE_STREAM

if TYPE_CHECKING:
    from pubsub.admin.move.login import Endpoint
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["move"]

_MIB = 2**20
#: A backup or a restore ends when its other side pauses for five seconds, and takes as long to let
#: go of the stream's name.
_ATTEMPTS, _PAUSE = 3, 3.0
#: How often, and after how many seconds, to compare again what may be about to settle.
_LOOKS, _SETTLING = 4, 0.25
#: The streams that may wait for their replicas at a time. nats-server takes seconds for each.
_SCALING = 16


def _print_plan(plan: Sequence[MoveStep]) -> None:
    for step in plan:
        text = f"{step.action:10} {step.name}"
        if (stream := step.stream) is not None:
            figures = stream.state["messages"], stream.state["bytes"] / _MIB, len(stream.consumers)
            text += "  (messages: {:,}, MiB: {:,.1f}, consumers: {})".format(*figures)
        print_line(f"{text}: {step.reason}" if step.reason else text)
        for note in step.notes:
            print_line(f"{'':10} - {note}")


class _Move:
    """One run.

    :ivar faults: by stream, why the target does not have it as the source does.
    """

    def __init__(self, source: Side, target: Side, changes: Fields) -> None:
        self._source, self._target, self._changes = source, target, changes
        self.faults: dict[str, str] = {}
        self._updates: dict[str, StreamUpdate] = {}
        #: Transfers take turns, so that none stalls.
        self._transfer = asyncio.Lock()

    async def _attempt(self, name: str, work: Callable[[], Awaitable[object]]) -> None:
        """Do something for a stream that has no fault yet, with retries."""
        for left in reversed(range(_ATTEMPTS if name not in self.faults else 0)):
            try:
                await work()
            except MoveFailed as error:
                if not left or not self._may_pass(error):
                    self.faults[name] = f"{error}{HINTS.get(error.code, '')}"
                    return
                print_line(f"{name}: {error}; trying again")
                await asyncio.sleep(_PAUSE)
            else:
                return

    async def copy_all(self, steps: Sequence[MoveStep]) -> None:
        """Update or replace the outdated copies, and add the missing ones."""
        updated = [step for step in steps if step.action == UPDATE]
        copied = [step for step in steps if step.action in (COPY, REPLACE)]
        for step in reversed(copied):
            # these would follow their new origins
            if step.copy is not None and step.copy.origins:
                await self._attempt(step.name, partial(self._remove_copy, step.name))
        origins = {name for step in steps for name in local_origins(step)}
        for step in updated:
            # Later messages would be ahead of the positions in origins, or of those of followers.
            reads_on = step.name not in origins and not (step.stream and step.stream.origins)
            await self._attempt(step.name, partial(self._prepare, step.name, reads_on))
        ordered = [*reversed(updated), *copied]
        labelled = [(s, f"[{n}/{len(ordered)}] {s.name}") for n, s in enumerate(ordered, 1)]
        if self._target.is_nats_server and self._target.is_clustered:
            await self._take_overlapping(labelled)
        else:
            for step, label in labelled:
                await self._take(step, label)

    async def _take(self, step: MoveStep, label: str) -> None:
        work = self._update if step.action == UPDATE else self._copy
        await self._attempt(step.name, partial(work, step, label))
        if step.name in self.faults:
            print_line(f"{label}: {self.faults[step.name]}")

    async def _take_overlapping(self, steps: Sequence[tuple[MoveStep, str]]) -> None:
        """Transfer streams while earlier ones get their replicas, but each after its origins."""
        tasks: dict[str, asyncio.Task[None]] = {}
        room = asyncio.Semaphore(_SCALING)

        async def take(step: MoveStep, label: str, origins: list[asyncio.Task[None]]) -> None:
            await asyncio.gather(*origins)
            async with room:
                await self._take(step, label)

        for step, label in steps:
            origins = [tasks[name] for name in local_origins(step) if name in tasks]
            tasks[step.name] = asyncio.create_task(take(step, label, origins))
        try:
            await asyncio.gather(*tasks.values())
        finally:
            for task in tasks.values():
                task.cancel()
            # An aborted restore needs the connection to clean up.
            await asyncio.gather(*tasks.values(), return_exceptions=True)

    def _may_pass(self, error: MoveFailed) -> bool:
        return self._source.client.is_connected and may_pass(self._target, error)

    async def _pair(self, name: str) -> StreamPair:
        copy, stream = (
            await describe_existing(self._target, name),
            await describe_existing(self._source, name),
        )
        return StreamPair(self._source, self._target, stream, copy)

    async def _remove_copy(self, name: str) -> DescribedStream:
        """Make room for a stream, and describe it. Clients may have come since the plan."""
        stream, copy = (
            await describe_existing(self._source, name),
            await describe(self._target, name),
        )
        if copy is not None:
            await self._check_unused(stream, copy)
            await delete_unused(self._target, copy, partial(self._check_unused, stream))
        return stream

    async def _check_unused(self, stream: DescribedStream, copy: DescribedStream) -> None:
        use = await StreamPair(self._source, self._target, stream, copy).use()
        if not use and (stream.info["created"], stream.mark) == (copy.info["created"], copy.mark):
            use = "the source and the target may be the same system"
        if use:
            raise MoveFailed(use, errors.STREAM_NAME_EXIST.number)

    async def _copy(self, step: MoveStep, label: str) -> None:
        async with self._transfer:
            began = time.monotonic()
            stream, mark, staged = await self._send(step, label)
        if staged is not None:
            await staged.complete()
        await self._finish(step, stream, mark)
        print_line(f"{label}: copied in {time.monotonic() - began:.1f} s")

    async def _send(
        self, step: MoveStep, label: str
    ) -> tuple[DescribedStream, CopyMark, StagedRestore | None]:
        source, target, staged, end = self._source, self._target, None, ArchiveEnd()
        stream = await self._remove_copy(step.name)

        async def counted(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
            # Updates name the creation time of the info. A backup of files may have another one.
            if added or not (source.has_archives or target.is_nats_server):
                yield archive_prefix(stream, added)
            async for chunk in chunks:
                if not source.is_nats_server:
                    end.feed(chunk)
                yield chunk
                bar.update(len(chunk))

        unsaved = unsaved_consumers(stream, source, target)
        added = [await DescribedConsumer(source, stream, name).saved() for name in unsaved]
        wanted = len(added) < len(stream.consumers) or not added
        with progress_bar(label, stream.state["bytes"]) as bar:
            async with source.backup(step.name, wanted, target.client.max_payload) as (saved, data):
                mark = stream.mark_for_copy(saved["state"]["last_seq"])
                config = as_declared(saved["config"], step.copy.config if step.copy else {})
                config = mark.added_to(config | self._changes)
                if target.is_nats_server and target.has_archives:
                    staged = StagedRestore(target, stream, config, time_for(stream))
                    await staged.send(saved["state"], counted(data))
                else:
                    await target.restore(config, saved["state"], counted(data))
        return stream, mark._replace(last_seq=max(mark.last_seq, end.seq)), staged

    async def _prepare(self, name: str, reads_on: bool) -> None:
        stream = await describe_existing(self._source, name)
        self._updates[name] = await StreamUpdate.prepare(self._source, self._target, stream)
        self._updates[name].reads_on = reads_on

    async def _update(self, step: MoveStep, label: str) -> None:
        update, began = self._updates[step.name], time.monotonic()
        stream, pair = update.stream, await self._pair(step.name)
        await self._check_unused(pair.stream, copy := pair.copy)
        if copy.mark is None or copy.mark.created != stream.info["created"]:
            raise MoveFailed("it was created again", errors.STREAM_NAME_EXIST.number)
        try:
            with progress_bar(label, max(stream.state["bytes"] - copy.state["bytes"], 0)) as bar:
                count = await update.send(copy, stream.config_for(copy, self._changes), bar.update)
        except NeedsWholeCopy as error:
            await self._write_mark(step.name, copy.mark._replace(settings="", fault=str(error)))
            raise
        except MoveFailed:
            latest = await describe_existing(self._target, step.name)
            has_markers = copy.config.get("subject_delete_marker_ttl")
            if not has_markers or latest.state["last_seq"] == latest.copied:
                raise
            await self._copy(step, label)
            return
        # an interrupted update has not verified its messages
        is_compared = copy.mark.is_compared and copy.mark.last_seq == copy.copied
        mark = stream.mark_for_copy(update.last)._replace(is_compared=is_compared)
        await self._finish(step, stream, mark)
        print_line(f"{label}: updated in {time.monotonic() - began:.1f} s; new messages: {count:,}")
        if not update.is_whole:
            print_line(f"{label}: until the next run, it may lack keys that were written meanwhile")

    async def _finish(self, step: MoveStep, stream: DescribedStream, mark: CopyMark) -> None:
        """Record the state of a new copy, by which the next run notices clients."""
        copy = await settled_copy(self._target, stream)
        if step.name == STATE_STREAM:
            return
        await adapt_consumers(self._target, copy, step.copy.declared_consumers if step.copy else {})
        pair = await self._pair(step.name)
        pair.copy.mark = mark
        if not pair.stream.progress_beyond(pair.copy):
            mark = mark._replace(settings=pair.copy.settings, deliveries=pair.copy.deliveries)
        await self._write_mark(step.name, mark)

    async def _write_mark(self, name: str, mark: CopyMark) -> None:
        info = await self._target.api(f"STREAM.INFO.{name}")
        config = mark.added_to(info["config"])
        if self._target.has_mark_files:
            if error := save_mark(info, mark):
                self._target.unsaved_marks[name] = mark
                print_line(f"{name}: another run will not recognize its copy: {error}")
            if MOVE_MARK not in (info["config"].get("metadata") or ()):
                return
            config = own_config(config)
        await self._target.api(f"STREAM.UPDATE.{name}", **config)

    async def _verify(self, name: str) -> None:
        """Compare the contents unless an earlier run has. That need not wait for the downtime."""
        copy = await settled_copy(self._target, await describe_existing(self._target, name))
        if (mark := copy.mark) is None or name == STATE_STREAM:
            return
        if not mark.is_compared:
            with progress_bar(f"Comparing {name}", copy.state["bytes"]) as bar:
                seq = await first_mismatch(
                    self._source, self._target, name, copy.copied, bar.update
                )
            fault = f"message {seq} differs" if seq else ""
            mark = mark._replace(last_seq=copy.copied, is_compared=not seq, fault=fault)
        if mark != copy.mark or self._target.has_mark_files:
            await self._write_mark(name, mark)

    async def _compare(self, name: str) -> None:
        """Compare all but the contents. Expiry, and removals after acknowledgements, reach the
        two sides at different moments."""
        for left in reversed(range(_LOOKS)):
            pair = await self._pair(name)
            if not (text := await pair.difference(self._changes)):
                return
            if not left or text.startswith("its last sequence"):
                self.faults[name] = text
                return
            await asyncio.sleep(_SETTLING)

    async def run(self, plan: Sequence[MoveStep], patterns: Sequence[str]) -> int:
        """Do what the plan says; return the number of streams that are alike on both sides."""
        self.faults = {step.name: step.reason for step in plan if step.action == REFUSE}
        await self.copy_all(plan)
        names = [step.name for step in plan if step.stream is not None]
        print_line("Comparing both sides")
        for check in (self._verify, self._compare):
            for name in names:
                await self._attempt(name, partial(check, name))
        for name in await chosen_names(self._source, patterns):
            if name not in names:
                self.faults.setdefault(name, "it is new at the source")
        return len({*names} - self.faults.keys())


async def _move(
    endpoints: tuple[Endpoint, Endpoint],
    patterns: Sequence[str],
    changes: Fields,
    mode: str,
    may_redeliver: bool,
) -> bool:
    async with (
        connected("the source", endpoints[0]) as source,
        connected("the target", endpoints[1]) as target,
    ):
        target.is_target, target.may_redeliver = True, may_redeliver
        target.has_mark_files = target.is_nats_server and not source.is_nats_server
        plan = await make_plan(source, target, patterns, changes)
        _print_plan(plan)
        print_line("Users, permissions, exports and limits of the account are not part of a move.")
        if mode == "dry-run":
            return all(step.action != REFUSE for step in plan)
        # in a thread, so that the connections go on answering PING
        if mode != "yes" and not await asyncio.to_thread(is_confirmed):
            print_line("Nothing was changed.")
            return False
        run = _Move(source, target, changes)
        count = await run.run(plan, patterns)
    for name, fault in run.faults.items():
        print_line(f"{name}: {fault}")
    print_line(f"Streams that are the same on both sides: {count}. Others: {len(run.faults)}.")
    if run.faults:
        print_line("Another run copies only what is missing or has changed.")
    return not run.faults


def move(
    source: Endpoint,
    target: Endpoint,
    patterns: Sequence[str],
    changes: Fields,
    mode: str,
    may_redeliver: bool = False,
) -> bool:
    """Return whether the target has all chosen streams as the source does, or would.

    :param patterns: choose the streams; all without any.
    :param changes: to the configuration of each stream.
    :param mode: ``"dry-run"``, ``"yes"``, or ``""`` for a question.
    :param may_redeliver: accept consumers that will repeat acknowledged messages.
    """
    # at the end of each TLS connection, it warns of something that the client library does
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    return asyncio.run(_move((source, target), patterns, changes, mode, may_redeliver))
