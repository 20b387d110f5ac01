"""Prints the plan, copies the streams, and compares both sides.

The source only gets requests that read. A stream is the unit of the work: one that was interrupted
or has changed is copied again as a whole, since no API adds messages with their old sequences.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sys
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

from pubsub.admin.bar import ProgressBar
from pubsub.admin.move.consumers import consumer_prefix, unsaved_consumers
from pubsub.admin.move.contents import digest_of
from pubsub.admin.move.plan import (
    COPY,
    REFUSE,
    REPLACE,
    MoveStep,
    chosen_names,
    describe,
    difference,
    make_plan,
    use_of_copy,
)
from pubsub.admin.move.side import MoveFailed, connected
from pubsub.admin.move.way_back import StagedRestore
from pubsub.errors import UsageError
from pubsub.jetstream import errors
from pubsub.values.mqtt_streams import STATE_STREAM

if TYPE_CHECKING:
    from pubsub.admin.move.side import Endpoint, Fields, Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["move"]

_MIB = 2**20
#: A backup or a restore ends when its other side pauses for five seconds, and takes as long to let
#: go of the stream's name.
_ATTEMPTS, _PAUSE = 3, 3.0
#: What replicas, or a comparison, get at least: seconds, and bytes per second.
_LEAST_SECONDS, _LEAST_RATE = 60.0, 2 * _MIB
_HINTS = {
    errors.STREAM_REPLICAS_NOT_SUPPORTED.number: "; use --replicas 1",
    errors.CLUSTER_NO_PEERS.number: "; see --replicas and --no-placement",
}


def _print(text: str) -> None:
    # names and errors come from other systems
    sys.stdout.write("".join(c if c.isprintable() else "?" for c in text) + "\n")
    sys.stdout.flush()


def _time_for(stream: DescribedStream) -> float:
    return float(_LEAST_SECONDS + stream.state["bytes"] / _LEAST_RATE)


def _print_plan(plan: Sequence[MoveStep]) -> None:
    for step in plan:
        text = f"{step.action:10} {step.name}"
        if (stream := step.stream) is not None:
            figures = stream.state["messages"], stream.state["bytes"] / _MIB, len(stream.consumers)
            text += "  (messages: {:,}, MiB: {:,.1f}, consumers: {})".format(*figures)
        _print(f"{text}: {step.reason}" if step.reason else text)
        for note in step.notes:
            _print(f"{'':10} - {note}")


def _is_confirmed() -> bool:
    if not sys.stdin.isatty():
        raise UsageError("add --yes to go on without a question, or --dry-run")
    with suppress(EOFError):
        return input("Go on? [y/N] ").strip().lower() in ("y", "yes")
    return False


class _Move:
    """One run.

    :ivar faults: by stream, why the target does not have it as the source does.
    """

    def __init__(self, source: Side, target: Side, changes: Fields) -> None:
        self._source, self._target, self._changes = source, target, changes
        self.faults: dict[str, str] = {}

    async def copy_all(self, steps: Sequence[MoveStep]) -> None:
        """Replace the outdated copies, which go before their origins, and add the missing ones."""
        for step in reversed(steps):
            if step.action == REPLACE:
                try:
                    await self._remove_copy(step.name)
                except MoveFailed as error:
                    self.faults[step.name] = str(error)
        for number, step in enumerate(steps, 1):
            began = time.monotonic()
            for left in reversed(range(_ATTEMPTS if step.name not in self.faults else 0)):
                try:
                    await self._copy(step.name, f"[{number}/{len(steps)}] {step.name}")
                except MoveFailed as error:
                    self.faults[step.name] = f"{error}{_HINTS.get(error.code, '')}"
                    if not left or not self._may_pass(error):
                        break
                    _print(f"{step.name}: {error}; trying again")
                    await asyncio.sleep(_PAUSE)
                else:
                    self.faults.pop(step.name, None)
                    break
            outcome = self.faults.get(step.name, f"copied in {time.monotonic() - began:.1f} s")
            _print(f"[{number}/{len(steps)}] {step.name}: {outcome}")

    def _may_pass(self, error: MoveFailed) -> bool:
        passing = (
            0,
            errors.STREAM_NAME_EXIST_RESTORE_FAILED.number,
            errors.CLUSTER_NOT_AVAIL.number,
        )
        is_connected = self._source.client.is_connected and self._target.client.is_connected
        return is_connected and error.code in passing

    async def _remove_copy(self, name: str) -> DescribedStream:
        """Make room for a stream, and describe it. Clients may have come since the plan."""
        stream, copy = await describe(self._source, name), await describe(self._target, name)
        if stream is None:
            raise MoveFailed("it was deleted at the source", errors.STREAM_NOT_FOUND.number)
        if copy is not None:
            await self._check_unused(stream, copy)
            async with self._without_publishers(copy):
                if (latest := await describe(self._target, name)) is None:
                    return stream
                if latest.state["last_seq"] != copy.state["last_seq"]:
                    await self._check_unused(stream, latest)
                await self._target.api(f"STREAM.DELETE.{name}")
        return stream

    async def _check_unused(self, stream: DescribedStream, copy: DescribedStream) -> None:
        use = await use_of_copy(self._source, self._target, stream, copy)
        if not use and (stream.info["created"], stream.mark) == (copy.info["created"], copy.mark):
            use = "the source and the target may be the same system"
        if use:
            raise MoveFailed(use, errors.STREAM_NAME_EXIST.number)

    @asynccontextmanager
    async def _without_publishers(self, copy: DescribedStream) -> AsyncIterator[None]:
        """Take its subjects from a copy, and give them back unless it gets deleted. No deletion is
        conditional, so a message could otherwise be acknowledged after the last check."""
        update, is_changed = f"STREAM.UPDATE.{copy.name}", bool(copy.config.get("subjects"))
        deaf = {"subjects": [f"_MOVE.{os.urandom(8).hex()}"], "subject_transform": None}
        try:
            try:
                if is_changed:
                    await self._target.api(update, **copy.config | deaf)
            except MoveFailed as error:
                if self._may_pass(error):
                    raise
                # the subjects of some streams are fixed, such as those of MQTT
                is_changed = False
            yield
        except BaseException:
            if is_changed:
                await self._target.api(update, **copy.config)
            raise

    async def _copy(self, name: str, label: str) -> None:
        stream = await self._remove_copy(name)
        bar = ProgressBar(sys.stderr, stream.state["bytes"])
        bar.label = label

        async def counted(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
            yield consumer_prefix(stream, added)
            async for chunk in chunks:
                yield chunk
                bar.add(len(chunk))

        most = self._target.client.max_payload
        added = unsaved_consumers(stream, self._source, self._target)
        wanted = len(added) < len(stream.consumers) or not added
        try:
            async with self._source.backup(name, wanted, most) as (saved, data):
                mark = stream.mark_for_copy(saved["state"]["last_seq"])
                config = mark.added_to(saved["config"] | self._changes)
                if config.get("sources") and self._target.forgets_origins:
                    config["sources"] = stream.continued_sources()
                if self._target.is_nats_server and self._target.has_archives:
                    staged = StagedRestore(self._target, stream, config, _time_for(stream))
                    await staged.run(saved["state"], counted(data))
                else:
                    await self._target.restore(config, saved["state"], counted(data))
        finally:
            bar.clear()

    async def _settled_copy(self, stream: DescribedStream) -> DescribedStream:
        """A cluster adds the replicas of a restored stream afterwards, and may add its consumers
        then, too. The source is still needed until that has ended."""
        began, pause = time.monotonic(), 0.05
        while True:
            waited = time.monotonic() - began
            try:
                copy = await describe(self._target, stream.name)
            except MoveFailed:
                if waited > _LEAST_SECONDS or not self._target.client.is_connected:
                    raise
            else:
                if copy is None:
                    raise MoveFailed("the target lacks it")
                is_alike = not difference(stream, copy, self._changes)
                if copy.is_replicated and (
                    is_alike or waited > _PAUSE or not self._may_settle(stream, copy)
                ):
                    return copy
                if waited > _time_for(stream):
                    raise MoveFailed("the replicas of its copy are not current")
            await asyncio.sleep(pause := min(2 * pause, 1.0))

    @staticmethod
    def _may_settle(stream: DescribedStream, copy: DescribedStream) -> bool:
        is_unchanged = copy.mark is not None and copy.mark.last_seq == stream.state["last_seq"]
        return is_unchanged and "cluster" in copy.info and copy.config.get("num_replicas", 1) > 1

    async def compare(self, name: str) -> None:
        """Compare a stream with its copy, and the messages unless an earlier run has."""
        try:
            if (stream := await describe(self._source, name)) is None:
                raise MoveFailed("it was deleted at the source")
            copy = await self._settled_copy(stream)
            if text := difference(stream, copy, self._changes):
                raise MoveFailed(f"it has changed at the source: {text}")
            mark = copy.mark
            assert mark is not None, "that is a difference"
            if name == STATE_STREAM or (mark.is_compared and stream.has_messages_of(copy)):
                return
            if not await self._has_same_messages(stream):
                await self.check_unchanged(name)
                if name not in self.faults:
                    await self._remove_copy(name)
                    raise MoveFailed("its copy had other messages, and is removed")
            elif not copy.config.get("sealed"):
                config = mark._replace(is_compared=True).added_to(copy.config)
                await self._target.api(f"STREAM.UPDATE.{name}", **config)
        except MoveFailed as error:
            self.faults[name] = str(error)

    async def _has_same_messages(self, stream: DescribedStream) -> bool:
        since, max_age = 0, stream.config.get("max_age")
        if max_age:
            # the others may expire between the two readings
            since = time.time_ns() - max_age + int(_time_for(stream) * 1e9)
        bar = ProgressBar(sys.stderr, 2 * stream.state["bytes"])
        bar.label = f"Comparing {stream.name}"
        try:
            ours = await digest_of(self._source, stream.name, since, bar.add)
            return ours == await digest_of(self._target, stream.name, since, bar.add)
        finally:
            bar.clear()

    async def check_unchanged(self, name: str) -> None:
        """Look at both infos once more, since reading takes long."""
        try:
            stream, copy = await describe(self._source, name), await describe(self._target, name)
            if stream is None or copy is None:
                raise MoveFailed("it was deleted")
            if text := difference(stream, copy, self._changes):
                raise MoveFailed(f"it has changed at the source: {text}")
        except MoveFailed as error:
            self.faults[name] = str(error)

    async def run(self, plan: Sequence[MoveStep], patterns: Sequence[str]) -> int:
        """Do what the plan says; return the number of streams that are alike on both sides."""
        self.faults = {step.name: step.reason for step in plan if step.action == REFUSE}
        await self.copy_all([step for step in plan if step.action in (COPY, REPLACE)])
        names = [step.name for step in plan if step.stream is not None]
        _print("Comparing both sides")
        for check in (self.compare, self.check_unchanged):
            for name in names:
                if name not in self.faults:
                    await check(name)
        for name in await chosen_names(self._source, patterns):
            if name not in names:
                self.faults.setdefault(name, "it is new at the source")
        return len({*names} - self.faults.keys())


async def _move(
    endpoints: tuple[Endpoint, Endpoint], patterns: Sequence[str], changes: Fields, mode: str
) -> bool:
    async with (
        connected("the source", endpoints[0]) as source,
        connected("the target", endpoints[1]) as target,
    ):
        plan = await make_plan(source, target, patterns, changes)
        _print_plan(plan)
        _print("Users, permissions, exports and limits of the account are not part of a move.")
        if mode == "dry-run":
            return all(step.action != REFUSE for step in plan)
        # in a thread, so that the connections go on answering PING
        if mode != "yes" and not await asyncio.to_thread(_is_confirmed):
            _print("Nothing was changed.")
            return False
        run = _Move(source, target, changes)
        count = await run.run(plan, patterns)
    for name, fault in run.faults.items():
        _print(f"{name}: {fault}")
    _print(f"Streams that are the same on both sides: {count}. Others: {len(run.faults)}.")
    if run.faults:
        _print("Another run copies only the streams that are missing or have changed.")
    return not run.faults


def move(
    source: Endpoint, target: Endpoint, patterns: Sequence[str], changes: Fields, mode: str
) -> bool:
    """Return whether the target has all chosen streams as the source does, or would.

    :param patterns: choose the streams; all without any.
    :param changes: to the configuration of each stream.
    :param mode: ``"dry-run"``, ``"yes"``, or ``""`` for a question.
    """
    # at the end of each TLS connection, it warns of something that the client library does
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    return asyncio.run(_move((source, target), patterns, changes, mode))
