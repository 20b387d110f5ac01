"""Makes room for a stream at a target, and completes it there: for a move, and for a restore."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from pubsub.admin.move.consumers import filters_of
from pubsub.admin.move.side import MoveFailed
from pubsub.admin.move.streams import as_declared, describe, describe_existing
from pubsub.admin.terminal import print_line
from pubsub.jetstream import errors
from pubsub.jetstream.streams.protection import PROTECTED
from pubsub.values.marks import marks_of

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["HINTS", "adapt_consumers", "delete_unused", "may_pass", "settled_copy", "time_for"]

#: What replicas, or a comparison, get at least: seconds, and bytes per second.
_LEAST_SECONDS, _LEAST_RATE = 60.0, 2 * 2**20
#: Seconds for the consumers that a cluster adds after a restore.
_FOR_CONSUMERS = 3.0
#: what to add to an error, by its code
HINTS = {
    errors.STREAM_REPLICAS_NOT_SUPPORTED.number: "; use --replicas 1",
    errors.CLUSTER_NO_PEERS.number: "; see --replicas and --no-placement",
}


def time_for(stream: DescribedStream) -> float:
    """The seconds that its replicas get."""
    return float(_LEAST_SECONDS + stream.state["bytes"] / _LEAST_RATE)


def may_pass(target: Side, error: MoveFailed) -> bool:
    """Whether a retry on the same connection can succeed."""
    passing = 0, errors.STREAM_NAME_EXIST_RESTORE_FAILED.number, errors.CLUSTER_NOT_AVAIL.number
    return target.client.is_connected and error.code in passing


async def delete_unused(
    target: Side, copy: DescribedStream, check: Callable[[DescribedStream], Awaitable[object]]
) -> None:
    """Delete a stream that was found to be unused. Clients may have come since.

    :param check: gets the stream if it has new messages, and raises an error if they count.
    """
    async with _without_publishers(target, copy):
        if (latest := await describe(target, copy.name)) is None:
            return
        config = latest.config
        if latest.state["last_seq"] != copy.state["last_seq"]:
            latest.config = copy.config
            await check(latest)
        await _delete(target, copy.name, config)


async def _delete(target: Side, name: str, config: Fields) -> None:
    """Delete an unused copy, even a protected one. That stays protected if this fails."""
    update, metadata = f"STREAM.UPDATE.{name}", config.get("metadata") or {}
    is_protected = metadata.get(PROTECTED) == "true" and not target.is_nats_server
    try:
        if is_protected:
            ended = {"metadata": metadata | {PROTECTED: "false"}}
            await target.api(update, **config | ended)
        await target.api(f"STREAM.DELETE.{name}")
    except BaseException:
        if is_protected:
            await target.api(update, **config)
        raise


@asynccontextmanager
async def _without_publishers(target: Side, copy: DescribedStream) -> AsyncIterator[None]:
    """Take its subjects from a copy, and give them back unless it gets deleted. No deletion is
    conditional, so a message could otherwise be acknowledged after the last check."""
    update, is_changed = f"STREAM.UPDATE.{copy.name}", bool(copy.config.get("subjects"))
    deaf = {"subjects": [f"_MOVE.{os.urandom(8).hex()}"], "subject_transform": None}
    try:
        try:
            if is_changed:
                await target.api(update, **copy.config | deaf)
        except MoveFailed as error:
            if may_pass(target, error):
                raise
            # the subjects of some streams are fixed, such as those of MQTT
            is_changed = False
        yield
    except BaseException:
        if is_changed:
            await target.api(update, **copy.config)
        raise


async def adapt_consumers(target: Side, copy: DescribedStream, declared: dict[str, Fields]) -> None:
    """Apply what the target declares, and take our marks from those on nats-server."""
    present = {name: each["config"] for name, each in copy.consumers.items()}
    for name, config in (declared | present).items():
        has_marks = target.is_nats_server and marks_of(config.get("metadata") or {})
        if name not in declared and not has_marks:
            continue
        wanted, verb = (
            as_declared(config, declared.get(name, {})),
            f"CONSUMER.CREATE.{copy.name}.{name}",
        )
        reason = "its declared filter differs"
        if filters_of(wanted) == filters_of(config):
            try:
                await target.api(verb, stream_name=copy.name, config=wanted)
                continue
            except MoveFailed as error:
                if has_marks or may_pass(target, error):
                    raise
                reason = str(error)
        print_line(f"{copy.name}: its consumer {name} is not as the target declares: {reason}")


async def settled_copy(target: Side, stream: DescribedStream) -> DescribedStream:
    """A cluster adds the replicas of a restored stream afterwards, and may add its consumers
    then, too. The source is still needed until that has ended."""
    began, pause = time.monotonic(), 0.02
    while True:
        waited = time.monotonic() - began
        try:
            copy = await describe_existing(target, stream.name)
        except MoveFailed as error:
            if waited > _LEAST_SECONDS or not may_pass(target, error):
                raise
        else:
            has_all = stream.lasting.keys() <= copy.consumers.keys()
            if copy.is_replicated and (has_all or waited > _FOR_CONSUMERS):
                return copy
            if waited > time_for(stream):
                raise MoveFailed("the replicas of its copy are not current")
        await asyncio.sleep(pause := min(2 * pause, 1.0))
