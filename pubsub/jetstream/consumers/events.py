"""The events of a consumer about its messages: advisories and metrics (``$JS.EVENT.…``)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream.consumers.acks import Delivery
from pubsub.jetstream.fields import render_moment

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.progress import Dropped
    from pubsub.jetstream.interfaces import IAdvisories
    from pubsub.store_interfaces import StoreFailed

__all__ = ["ConsumerEvents"]


class ConsumerEvents:
    """Publishes the events of one consumer, and logs its errors."""

    _log = Logger()

    def __init__(self, advisories: IAdvisories, stream: str, name: str, account: str = "") -> None:
        self._advisories = advisories
        self._account = {"account": account} if account else {}
        self._names = {"stream": stream, "consumer": name}
        self._end = f"{stream}.{name}"
        self._sampled = 0

    def _publish(self, subject: str, kind: str, **fields: Any) -> None:
        self._advisories.publish(kind, f"{subject}.{self._end}", {**self._names, **fields})

    def acknowledged(self, delivery: Delivery, config: ConsumerConfig, ack_time: int) -> None:
        """Publish a metric for a sample of acknowledgements; ``took`` is in nanoseconds."""
        percent = int(config.sample_freq.rstrip("%") or 0)
        self._sampled += min(percent, 100)
        if self._sampled < 100:
            return
        self._sampled -= 100
        fields = {"ack_time": ack_time, "deliveries": delivery.times}
        self._publish("CONSUMER.ACK", "consumer_ack", **_sequences(delivery), **fields)

    def skipped(self, seq: int, error: StoreFailed) -> None:
        """A message is not delivered, because the store cannot read it."""
        self._log.error(
            "Consumer {stream} > {consumer} skipped message {seq}: {error}",
            **self._names,
            seq=seq,
            error=str(error),
        )

    def denied(self, seq: int, subject: bytes) -> None:
        """A deny list has withheld a message from its subscriber."""
        self._log.warn(
            "Consumer {stream} > {consumer}: the subscriber may not receive message {seq} on"
            " {subject!r}; give the consumer a filter that leaves out the denied subjects",
            **self._names,
            seq=seq,
            subject=subject.decode(errors="replace"),
        )

    def refused(self, deliveries: Sequence[tuple[int, int, int]]) -> None:
        """A client rejected messages (``-NAK``); each has the fields of a ``Delivery``."""
        if self._advisories.is_wanted(f"CONSUMER.MSG_NAKED.{self._end}"):
            for delivery in map(Delivery._make, deliveries):
                fields = {**_sequences(delivery), "deliveries": delivery.times}
                self._publish("CONSUMER.MSG_NAKED", "nak", **fields)

    def terminated(self, delivery: Delivery, reason: str) -> None:
        """The delivery of a message was terminated."""
        fields: dict[str, Any] = {**_sequences(delivery), "deliveries": delivery.times}
        if reason:
            fields["reason"] = reason
        self._publish("CONSUMER.MSG_TERMINATED", "terminated", **fields)

    def removed(self, dropped: Sequence[Dropped], reason: str) -> None:
        """Unacknowledged messages were removed from the stream.

        :param reason: ``""`` for no advisories.
        """
        for seq, pending, deliveries in dropped if reason else ():
            if pending is not None:
                self.terminated(Delivery(seq, pending.consumer_seq, max(deliveries, 1)), reason)

    def max_deliver_reached(self, seq: int, count: int) -> None:
        """A message reached ``max_deliver`` without an acknowledgement."""
        self._publish("CONSUMER.MAX_DELIVERIES", "max_deliver", stream_seq=seq, deliveries=count)

    def paused(self, paused: bool, until: int) -> None:
        """The consumer was paused or resumed."""
        fields = {"paused": paused, "pause_until": render_moment(until)}
        self._publish("CONSUMER.PAUSE", "consumer_pause", **fields)

    def pinned(self, config: ConsumerConfig, client: str) -> None:
        """A client was pinned: it gets all messages of its group."""
        fields = {**self._account, "group": config.priority_groups[0], "pinned_id": client}
        self._publish("CONSUMER.PINNED", "consumer_group_pinned", **fields)

    def unpinned(self, config: ConsumerConfig, reason: str) -> None:
        """The pinned client was unpinned."""
        fields = {
            **self._account,
            "group": next(iter(config.priority_groups), ""),
            "reason": reason,
        }
        self._publish("CONSUMER.UNPINNED", "consumer_group_unpinned", **fields)


def _sequences(delivery: Delivery) -> dict[str, int]:
    return {"consumer_seq": delivery.consumer_seq, "stream_seq": delivery.stream_seq}
