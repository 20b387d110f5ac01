"""Decides what happens to each stream, and in which order. It changes nothing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from graphlib import CycleError, TopologicalSorter
from typing import TYPE_CHECKING

from pubsub.admin.move.consumers import unsaved_consumers
from pubsub.admin.move.own_messages import own_messages
from pubsub.admin.move.side import MoveFailed
from pubsub.admin.move.streams import DescribedStream
from pubsub.errors import UsageError
from pubsub.jetstream import errors
from pubsub.values.mqtt_streams import STATE_STREAM

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side

__all__ = [
    "COPY",
    "KEEP",
    "REFUSE",
    "REPLACE",
    "MoveStep",
    "chosen_names",
    "describe",
    "difference",
    "make_plan",
    "use_of_copy",
]

COPY, REPLACE, KEEP, REFUSE = "copy", "copy again", "keep", "leave out"


@dataclass
class MoveStep:
    """What happens to one stream.

    :ivar reason: why it is copied again, or left out.
    :ivar notes: what cannot be carried over, or needs the operator.
    """

    name: str
    action: str
    stream: DescribedStream | None = None
    reason: str = ""
    notes: list[str] = field(default_factory=list)


async def describe(side: Side, name: str) -> DescribedStream | None:
    """``None`` if the side has no such stream."""
    try:
        info = await side.api(f"STREAM.INFO.{name}")
        consumers = await side.pages(f"CONSUMER.LIST.{name}", "consumers")
    except MoveFailed as error:
        if error.code == errors.STREAM_NOT_FOUND.number:
            return None
        raise
    return DescribedStream(info, {each["name"]: each for each in consumers})


async def chosen_names(side: Side, patterns: Sequence[str]) -> list[str]:
    """The streams that match a pattern; all without one."""
    names = await side.pages("STREAM.NAMES", "streams")
    return sorted(n for n in names if not patterns or any(fnmatchcase(n, p) for p in patterns))


def _is_copy(stream: DescribedStream, copy: DescribedStream) -> bool:
    return copy.mark is not None and copy.mark.created == stream.info["created"]


async def use_of_copy(
    source: Side, target: Side, stream: DescribedStream, copy: DescribedStream
) -> str:
    """Why a stream of the target must not be replaced; ``""`` if it may."""
    if copy.mark is None or not _is_copy(stream, copy):
        return "the target has a stream of this name that is no copy of it"
    use = (
        await own_messages(source, target, stream, copy)
        or await _use_of_origins(source, target, copy, {copy.name})
        or stream.progress_beyond(copy, copy.mark)
    )
    return use and f"its copy {use}"


async def _use_of_origins(source: Side, target: Side, copy: DescribedStream, seen: set[str]) -> str:
    """Contents cannot tell two messages apart if publishers have sent the same to both sides."""
    assert copy.mark is not None
    for each in copy.origins if copy.state["last_seq"] > copy.mark.last_seq else ():
        if each.get("external") or (name := each["name"]) in seen:
            continue
        seen.add(name)
        stream, origin = await describe(source, name), await describe(target, name)
        if origin is not None and (
            stream is None
            or not _is_copy(stream, origin)
            or await own_messages(source, target, stream, origin)
            or await _use_of_origins(source, target, origin, seen)
        ):
            return f"has got messages from {name}, which is in use at the target"
    return ""


def _notes(stream: DescribedStream, present: set[str], changes: Fields) -> Iterator[str]:
    config = stream.config | changes
    if count := len(stream.all_consumers) - len(stream.consumers):
        yield f"{count} of its consumers end with their clients, who have to create them again"
    for name, each in stream.consumers.items():
        if each["config"].get("inactive_threshold"):
            yield f"its consumer {name} ends at the target if no client comes in time"
    for origin in stream.origins:
        if origin.get("external"):
            yield f"its origin {origin['name']} is external: the target needs the same way to it"
        elif origin["name"] not in present:
            yield f"its origin {origin['name']} will not be at the target"
    if any((config.get("placement") or {}).values()):
        yield "the target needs servers for its placement; --no-placement leaves that out"
    if config.get("allow_msg_schedules"):
        yield "its schedules run on both sides from now on"
    if stream.name == STATE_STREAM:
        yield "only pubsub can use these MQTT sessions, and their contents are not compared"


def _local_origins(step: MoveStep) -> list[str]:
    origins = step.stream.origins if step.stream is not None else ()
    return [each["name"] for each in origins if not each.get("external")]


def _in_order(steps: dict[str, MoveStep]) -> list[MoveStep]:
    """Origins first. Streams that are sources of each other stay in the order of their names."""
    graph = {name: {*_local_origins(step)} & steps.keys() for name, step in steps.items()}
    while True:
        try:
            return [steps[name] for name in TopologicalSorter(graph).static_order()]
        except CycleError as cycle:
            first, second = cycle.args[1][:2]
            graph[second].discard(first)


async def _step(source: Side, target: Side, name: str, changes: Fields) -> MoveStep:
    try:
        stream, copy = await describe(source, name), await describe(target, name)
        if stream is None:
            return MoveStep(name, REFUSE, reason="it was deleted just now")
        if copy is None:
            return MoveStep(name, COPY, stream)
        if use := await use_of_copy(source, target, stream, copy):
            note = "to move it anyway, back up the target's stream and delete it there"
            return MoveStep(name, REFUSE, stream, use, [note])
    except MoveFailed as error:
        return MoveStep(name, REFUSE, reason=str(error))
    reason = difference(stream, copy, changes)
    return MoveStep(name, REPLACE if reason else KEEP, stream, reason)


def difference(stream: DescribedStream, copy: DescribedStream, changes: Fields) -> str:
    """See :meth:`DescribedStream.difference`. The session store changes its stream at once."""
    if stream.name == STATE_STREAM and copy.mark is not None:
        return "" if copy.mark.last_seq == stream.state["last_seq"] else "its sessions have changed"
    return stream.difference(copy, changes)


async def make_plan(
    source: Side, target: Side, patterns: Sequence[str], changes: Fields
) -> list[MoveStep]:
    """The steps in their order.

    :param changes: to the configuration of each stream.
    :raises UsageError: a pattern matches no stream.
    """
    names, existing = await chosen_names(source, patterns), await chosen_names(target, ())
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in names):
            raise UsageError(f"the source has no stream {pattern}")
    steps = {name: await _step(source, target, name, changes) for name in names}
    for step in (plan := _in_order(steps)):
        # what it has copied from the old copy of an origin may be gone at the source
        renewed = [n for n in _local_origins(step) if n in steps and steps[n].action == REPLACE]
        if renewed and step.action == KEEP:
            step.action, step.reason = REPLACE, f"its origin {renewed[0]} is copied again"
        if step.stream is not None and step.action in (COPY, REPLACE):
            step.notes += _notes(step.stream, {*names, *existing}, changes)
            if step.stream.config.get("storage") == "memory" and not source.has_archives:
                step.action, step.reason = REFUSE, "nats-server before 2.15 backs up no memory"
            for name, each in unsaved_consumers(step.stream, source, target).items():
                if each["num_ack_pending"]:
                    step.notes.append(
                        f"its consumer {name} has unacknowledged messages, and will deliver all"
                        f" after sequence {each['ack_floor']['stream_seq']} again"
                    )
            if step.stream.config.get("sources") and target.forgets_origins:
                step.notes.append("its sources get an opt_start_seq, or they would be read again")
            if source.has_archives and not target.has_archives:
                step.notes.append(
                    "the target restores it only if the source has backup_format: 2.9"
                )
    for name in sorted({*await chosen_names(target, patterns)} - {*names}):
        if (copy := await describe(target, name)) is not None and copy.mark is not None:
            note = "an earlier run has copied it, but the source lacks it; delete it if it is gone"
            plan.append(MoveStep(name, KEEP, notes=[note]))
    return plan
