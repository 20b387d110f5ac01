"""Decides what happens to each stream, and in which order. It changes nothing."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import TYPE_CHECKING

from pubsub.admin.move.comparison import StreamPair
from pubsub.admin.move.consumers import DescribedConsumer, unsaved_consumers
from pubsub.admin.move.side import MoveFailed
from pubsub.admin.move.streams import DescribedStream, describe
from pubsub.admin.patterns import is_chosen
from pubsub.errors import UsageError
from pubsub.values.mqtt_streams import STATE_STREAM

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side

__all__ = [
    "COPY",
    "KEEP",
    "REFUSE",
    "REPLACE",
    "UPDATE",
    "MoveStep",
    "chosen_names",
    "dependencies_first",
    "local_origins",
    "make_plan",
]

COPY, UPDATE, REPLACE, KEEP, REFUSE = "copy", "update", "copy again", "keep", "leave out"


@dataclass
class MoveStep:
    """What happens to one stream.

    :ivar reason: why it is copied again, or left out.
    :ivar notes: what cannot be carried over, or needs the operator.
    :ivar copy: the stream of this name at the target.
    """

    name: str
    action: str
    stream: DescribedStream | None = None
    reason: str = ""
    notes: list[str] = field(default_factory=list)
    copy: DescribedStream | None = None


async def chosen_names(side: Side, patterns: Sequence[str]) -> list[str]:
    """The streams that match a pattern; all without one."""
    names = await side.pages("STREAM.NAMES", "streams")
    return sorted(name for name in names if is_chosen(name, patterns))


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
        yield "its schedules run on both sides from now on, and what they publish counts as use"
    if stream.name == STATE_STREAM:
        yield "only pubsub can use these MQTT sessions, and their contents are not compared"


def _notes_on_copy(step: MoveStep, stream: DescribedStream, copy: DescribedStream) -> Iterator[str]:
    if step.action == REPLACE:
        yield "its copy is deleted before the new one is verified: the target cannot hold both"
    elif step.action == COPY:
        yield "it takes the place of the empty stream that the target declares"
    elif copy.config.get("subject_delete_marker_ttl"):
        yield "if its copy stores a delete marker meanwhile, that is deleted and copied again"
    for key, value in stream.config_for(copy, {}).items():
        if key != "metadata" and (value or None) != (stream.config.get(key) or None):
            yield f"its {key} becomes {json.dumps(value)}, as the target declares"


async def _losses(
    source: Side, target: Side, stream: DescribedStream, action: str
) -> AsyncIterator[str]:
    """What these two systems cannot pass on."""
    config, state = stream.config, stream.state
    has_ids = action != UPDATE and not (source.is_nats_server or target.is_nats_server)
    has_removed = state["last_seq"] - max(config.get("first_seq", 0), 1) >= state["messages"]
    if not has_ids and has_removed and (window := config.get("duplicate_window")):
        yield (
            "the ids of removed messages, such as finished jobs, are lost: a duplicate within"
            f" {window / 1e9:g} s is stored again"
        )
    for name, each in unsaved_consumers(stream, source, target).items():
        if each["num_ack_pending"]:
            seq, is_exact = await DescribedConsumer(source, stream, name).restart()
            which = "them" if is_exact else f"all after sequence {seq}"
            yield f"its consumer {name} has unacknowledged messages, and will deliver {which} again"
        if each["num_ack_pending"] or each["num_redelivered"]:
            yield f"its consumer {name} loses its delivery counts and redelivery delays"
    for name, each in stream.consumers.items():
        is_lost = target.is_nats_server or (source.is_nats_server and each["num_ack_pending"])
        if (
            each["config"]["deliver_policy"] == "last_per_subject"
            and each["num_pending"]
            and is_lost
        ):
            yield f"its consumer {name} may also deliver older messages than the last of a subject"
    if target.is_nats_server:
        configs = [config, *(each["config"] for each in stream.consumers.values())]
        keys = {key for each in configs for key in each.get("metadata") or ()}
        for key in sorted(key for key in keys if key.startswith("pubsub.")):
            yield f"nats-server ignores the setting {key}"
    if any(stream.source_positions) and target.forgets_origins:
        which = "a source of which it has no message" if stream.shows_positions else "each source"
        yield f"{which} gets an opt_start_seq, which clients that create the stream have to repeat"
    if source.has_archives and not target.has_archives:
        yield "the target restores it only if the source has backup_format: 2.9"


def local_origins(step: MoveStep) -> list[str]:
    """The names of its origins in the same account and domain."""
    origins = step.stream.origins if step.stream is not None else ()
    return [each["name"] for each in origins if not each.get("external")]


def dependencies_first(streams: Mapping[str, DescribedStream | None]) -> list[str]:
    """The names of some streams, each after its origins and the streams of its dead letters: a
    copy starts to work at once, and a stream that has got a letter is not replaced any more.
    Those that depend on each other stay in their order."""
    origins: dict[str, set[str]] = {name: set() for name in streams}
    graph: dict[str, set[str]] = {name: set() for name in streams}
    known = {name: stream for name, stream in streams.items() if stream is not None}
    for name, stream in known.items():
        origins[name] = {each["name"] for each in stream.origins if not each.get("external")}
        graph[name] = origins[name] & streams.keys()
        for subject in stream.dead_letter_subjects:
            graph[name] |= {other for other, each in known.items() if each.stores(subject)}
    while True:
        try:
            return [*TopologicalSorter(graph).static_order()]
        except CycleError as cycle:
            first, second = min(pairwise(cycle.args[1]), key=lambda it: it[0] in origins[it[1]])
            graph[second].discard(first)


async def _step(source: Side, target: Side, name: str, changes: Fields) -> MoveStep:
    try:
        stream, copy = await describe(source, name), await describe(target, name)
        if stream is None:
            return MoveStep(name, REFUSE, reason="it was deleted just now")
        if copy is None:
            return MoveStep(name, COPY, stream)
        pair = StreamPair(source, target, stream, copy)
        if use := await pair.use():
            note = "to move it anyway, back up the target's stream and delete it there"
            return MoveStep(name, REFUSE, stream, use, [note])
        if key := stream.declared_loss(copy, changes):
            return MoveStep(name, REFUSE, stream, f"its declared {key} may remove messages")
        if copy.mark is None or copy.mark.created != stream.info["created"]:
            return MoveStep(name, COPY, stream, copy=copy)
        if not (reason := await pair.difference(changes)):
            return MoveStep(name, KEEP, stream, copy=copy)
        is_update = _takes_update(source, stream, copy) and not await pair.missing()
        return MoveStep(name, UPDATE if is_update else REPLACE, stream, reason, copy=copy)
    except MoveFailed as error:
        return MoveStep(name, REFUSE, reason=str(error))


def _takes_update(source: Side, stream: DescribedStream, copy: DescribedStream) -> bool:
    return (
        copy.takes_updates
        and copy.state["last_seq"] == copy.copied <= stream.state["last_seq"]
        and not (copy.mark is None or copy.mark.fault or stream.other_structure(copy))
        and not copy.has_diverged_unlike(stream)
        # earlier versions do not show the positions in sources
        and (source.has_archives or not stream.config.get("sources"))
        and stream.name != STATE_STREAM
    )


def _follow_origins(source: Side, step: MoveStep, steps: dict[str, MoveStep]) -> None:
    for origin in filter(None, map(steps.get, local_origins(step))):
        if step.stream is None or step.copy is None or step.action not in (KEEP, UPDATE):
            return
        if origin.action == REPLACE:
            # what it has copied from the old copy of an origin may be gone at the source
            step.action, step.reason = REPLACE, f"its origin {origin.name} is copied again"
        elif origin.action == UPDATE and _takes_update(source, step.stream, step.copy):
            step.action, step.reason = UPDATE, step.reason or f"its origin {origin.name} is updated"


async def make_plan(
    source: Side, target: Side, patterns: Sequence[str], changes: Fields
) -> list[MoveStep]:
    """The steps in their order.

    :param changes: to the configuration of each stream.
    :raises UsageError: a pattern matches no stream.
    """
    names, existing = await chosen_names(source, patterns), await chosen_names(target, ())
    for pattern in patterns:
        if not any(is_chosen(name, [pattern]) for name in names):
            raise UsageError(f"the source has no stream {pattern}")
    steps = {name: await _step(source, target, name, changes) for name in names}
    order = dependencies_first({name: step.stream for name, step in steps.items()})
    for step in (plan := [steps[name] for name in order]):
        _follow_origins(source, step, steps)
        if (stream := step.stream) is None or step.action in (KEEP, REFUSE):
            continue
        if stream.config.get("storage") == "memory" and not source.has_archives:
            step.action, step.reason = REFUSE, "nats-server before 2.15 backs up no memory"
            continue
        step.notes += _notes_on_copy(step, stream, step.copy) if step.copy else ()
        step.notes += _notes(stream, {*names, *existing}, changes)
        step.notes += [note async for note in _losses(source, target, stream, step.action)]
    for name in sorted({*await chosen_names(target, patterns)} - {*names}):
        if (copy := await describe(target, name)) is not None and copy.mark is not None:
            note = "an earlier run has copied it, but the source lacks it; delete it if it is gone"
            plan.append(MoveStep(name, KEEP, notes=[note]))
    return plan
