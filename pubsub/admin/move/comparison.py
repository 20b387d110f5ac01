"""Finds what a copy lacks, and what clients have done to it. It reads few messages."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from pubsub.admin.move.consumers import DescribedConsumer
from pubsub.admin.move.messages import has_only_markers, messages_at, sequences_of, within, without
from pubsub.admin.move.own_messages import own_messages
from pubsub.admin.move.streams import describe
from pubsub.values.mqtt_streams import STATE_STREAM

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["StreamPair"]

#: The info of a consumer that delivers out of the stream's order has one of these fields.
_LINES = {"waiting_keys", "sorting"}


@dataclass
class StreamPair:
    """A stream, and its namesake at the target."""

    source: Side
    target: Side
    stream: DescribedStream
    copy: DescribedStream

    @property
    def _is_copy(self) -> bool:
        return self.copy.mark is not None and self.copy.mark.created == self.stream.info["created"]

    async def use(self) -> str:
        """Why the stream of the target must not be changed; ``""`` if it may."""
        if not self._is_copy:
            text = "the target has a stream of this name that is no copy of it"
            return "" if self.copy.is_placeholder else text
        use = (
            await own_messages(self.source, self.target, self.stream, self.copy)
            or await self._use_of_origins({self.copy.name})
            or self.stream.progress_beyond(self.copy)
            or self._activity()
            or await self._deletion()
        )
        return use and f"its copy {use}"

    def _activity(self) -> str:
        """Positions hide what workers have done at the target if the source has gone on, too. But
        a restored consumer has no time of a delivery or an acknowledgement."""
        expires = self.copy.config.get("max_age") or self.copy.config.get("allow_msg_ttl")
        for name, each in self.copy.consumers.items():
            config = each["config"]
            # nats-server also sets the times when it gives up a message
            is_unsure = self.target.is_nats_server and (expires or config.get("max_deliver", 0) > 0)
            # only mirrors and sources use that policy
            if is_unsure or config["ack_policy"] == "flow_control":
                continue
            if "last_active" in each["delivered"] | each["ack_floor"]:
                return f"has a consumer {name} that clients have used"
        return ""

    async def _use_of_origins(self, seen: set[str]) -> str:
        """Contents cannot tell two messages apart if publishers have sent the same to both."""
        source, target, copy = self.source, self.target, self.copy
        for each in copy.origins if copy.state["last_seq"] > copy.copied else ():
            if each.get("external") or (name := each["name"]) in seen:
                continue
            seen.add(name)
            stream, origin = await describe(source, name), await describe(target, name)
            if origin is not None and (
                stream is None
                or not (pair := StreamPair(source, target, stream, origin))._is_copy
                or await own_messages(source, target, stream, origin)
                or await pair._use_of_origins(seen)
            ):
                return f"has got messages from {name}, which is in use at the target"
        return ""

    async def _deletion(self) -> str:
        stream, copy = self.stream, self.copy
        if stream.name == STATE_STREAM or stream.has_passing_interest(copy):
            return ""
        seq = await self.missing()
        return f"has had message {seq} deleted" if seq else ""

    async def missing(self) -> int:
        """A message that the copy should have got, and lacks; 0 if there is none."""
        return await self._only_at((self.source, self.stream), (self.target, self.copy))

    async def _only_at(
        self, one: tuple[Side, DescribedStream], other: tuple[Side, DescribedStream]
    ) -> int:
        """The first copied message that the other side lacks for another reason than its age."""
        seqs = without(await sequences_of(*one), await sequences_of(*other))
        async for each in messages_at(one[0], self.stream.name, within(seqs, 1, self.copy.copied)):
            if not other[1].has_expired(each):
                return each.seq
        return 0

    async def difference(self, changes: Fields) -> str:
        """What the copy lacks; ``""`` if nothing.

        :param changes: what its configuration should have instead.
        """
        stream, copy, last = self.stream, self.copy, self.stream.state["last_seq"]
        if copy.mark is None or not self._is_copy:
            return "the target has another stream of this name"
        if stream.name == STATE_STREAM:
            # the session store changes its stream at once
            return "" if copy.mark.last_seq == last else "its sessions have changed"
        if copy.mark.fault:
            return copy.mark.fault
        if copy.has_diverged_unlike(stream):
            return "its copy has been ahead of the copy of its origin"
        if not await has_only_markers(self.source, stream, copy.copied):
            return f"its last sequence is {last}, not {copy.copied}"
        if not await has_only_markers(self.target, copy, copy.copied):
            return f"its copy has stored messages after sequence {copy.copied}"
        if seq := await self._only_at((self.target, copy), (self.source, stream)):
            return f"only the target has message {seq}"
        if seq := await self.missing():
            return f"only the source has message {seq}"
        if text := stream.other_settings(copy, changes):
            return text
        for name in stream.consumers:
            if text := await self._other_position(name):
                return f"its consumer {name} {text}"
        return ""

    async def _other_position(self, name: str) -> str:
        ours, theirs, text = (
            self.stream.consumers[name],
            self.copy.consumers[name],
            "is at another position",
        )
        wanted, found = ours["delivered"]["stream_seq"], theirs["delivered"]["stream_seq"]
        if ours["delivered"]["consumer_seq"] != theirs["delivered"]["consumer_seq"]:
            return text
        if self.target.is_nats_server and found < wanted and ours.keys() & _LINES:
            # it has passed over waiting messages, so nats-server begins at its floor
            wanted = ours["ack_floor"]["stream_seq"]
            if ours["num_pending"] and not theirs["num_pending"]:
                return "finds no messages at the target"
            repeated = theirs["num_pending"] - ours["num_pending"] - ours["num_ack_pending"]
            if repeated > 0 and not self.target.may_redeliver:
                return (
                    f"would repeat acknowledged messages after sequence {wanted}: let its workers "
                    "finish its backlog, or add --allow-redelivery"
                )
        elif ours["num_ack_pending"] and not theirs["num_ack_pending"] and found < wanted:
            wanted, is_exact = await DescribedConsumer(self.source, self.stream, name).restart()
            if not (is_exact or self.target.may_redeliver):
                return (
                    f"would repeat acknowledged messages after sequence {wanted}: let its workers "
                    "finish those in flight, also after a delayed NAK, or add --allow-redelivery"
                )
        elif ours["num_ack_pending"] != theirs["num_ack_pending"]:
            return text
        elif self.target.is_nats_server and ours["num_pending"] and not theirs["num_pending"]:
            # its leader may have counted before it had the messages
            return "finds no messages at the target"
        # Servers differ in the stream sequences that they show between two selected messages.
        low = max(min(wanted, found), ours["config"].get("opt_start_seq", 0) - 1)
        high = min(max(wanted, found), self.copy.copied)
        return text * len(
            await DescribedConsumer(self.target, self.copy, name).selected(low, high, 1)
        )
