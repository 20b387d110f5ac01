"""What a store keeps about a consumer besides its progress."""

from __future__ import annotations

from typing import Any, NamedTuple

from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.wire.gojson import decode_object

__all__ = ["MARKS", "ConsumerRecord"]

#: The names of :attr:`ConsumerRecord.snapshot` and ``skipped`` in stores and backups.
MARKS = ("last_per_subject_seq", "skipped_seq")


class ConsumerRecord(NamedTuple):
    """The ``config`` of :meth:`pubsub.store_interfaces.IStreamStore.add_consumer`."""

    #: nanoseconds since 1970
    created: int
    config: ConsumerConfig
    #: Up to this stream sequence, the consumer delivers only the last message of each subject.
    #: It is optional in a store: without it, the consumer also delivers the older ones.
    snapshot: int = 0
    #: See :attr:`pubsub.jetstream.consumers.progress.Progress.skipped`. It is optional, too.
    skipped: int = 0
    #: the id of the pinned client, and since when it is pinned; only replicas keep that
    pin: tuple[str, int] | None = None
    #: See :attr:`pubsub.jetstream.consumers.progress.Progress.longest_delay`.
    longest_delay: int | None = None

    @classmethod
    def decode(cls, record: bytes) -> ConsumerRecord:
        """Read a stored record.

        :raises InvalidField: the configuration is not valid.
        """
        fields = decode_object(record)
        config = ConsumerConfig.from_json(fields["config"], unknown=lambda name: None)
        snapshot, skipped = (fields.get(name, 0) for name in MARKS)
        pin = fields.get("pin")
        return cls(
            fields["created"],
            config,
            snapshot,
            skipped,
            (pin[0], pin[1]) if pin else None,
            fields.get("longest_delay"),
        )

    def to_json(self) -> dict[str, Any]:
        """The fields that are stored."""
        pin = {"pin": [*self.pin]} if self.pin else {}
        delay = {} if self.longest_delay is None else {"longest_delay": self.longest_delay}
        return {
            "created": self.created,
            "config": self.config.to_json(),
            **self.marks(),
            **pin,
            **delay,
        }

    def marks(self) -> dict[str, int]:
        """The optional fields that are set."""
        seqs = self.snapshot, self.skipped
        return {name: seq for name, seq in zip(MARKS, seqs, strict=True) if seq}
