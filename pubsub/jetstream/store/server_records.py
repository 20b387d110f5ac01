"""The records that the server keeps for itself in the store of a stream.

A store holds a record as a consumer whose name has a dot, which clients cannot create. So every
store commits records together with the messages, and replicas copy them. The data of a record is
the ``config`` of that consumer; some kinds also use its progress.

A plugin may rely on each ``config`` being a JSON object. Other data reaches it in an envelope,
unless it provides :class:`~pubsub.store_interfaces.IBinaryRecordStore`. Both forms are read from
any store.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from enum import Enum, auto
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.store.capabilities import capabilities
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.gojson import decode_object

if TYPE_CHECKING:
    from pubsub.store_interfaces import IConsumerStore, IStreamStore

__all__ = [
    "InBackup",
    "OwnRecord",
    "KeptRecord",
    "all_records",
    "client_consumers",
    "find_stored",
    "is_record",
    "newer_record",
]

#: The member of an envelope with the data. No subject has spaces, so none looks like an envelope.
_DATA = "data in base64"


class InBackup(Enum):
    """Whether backups keep a kind of record."""

    NO = auto()
    YES = auto()
    #: exactly as it was at the last message of the backup
    AT_LAST_MESSAGE = auto()


class KeptRecord(NamedTuple):
    """The data of a record, and the object that has its progress and can ``destroy`` it."""

    data: bytes
    kept: IConsumerStore


class OwnRecord(Enum):
    """The table of all kinds. The name of a record is the prefix of its kind and a *key*, which is
    empty unless the prefix ends with a dot.

    A new fact gets a new kind or member, never a second meaning of a field. Another format gets a
    higher version, which is written only from a new level on (:mod:`pubsub.values.levels`).
    A JSON object has it in the member ``version``, whose default is 1.
    """

    # prefix, version, whether backups keep it, whether its data is a JSON object

    #: messages have had ids (``streams/id_records.py``)
    HAS_IDS = "server.ids", 1, InBackup.YES, True
    #: the ids of removed messages; the key is a number
    IDS = "server.ids.", 1, InBackup.YES, False
    #: the subject of an incomplete rollup; the key is its sequence (``streams/rollups.py``)
    ROLLUP = "server.rollup.", 1, InBackup.YES, False
    #: the next times of schedules (``streams/scheduler.py``)
    SCHEDULES = "server.schedules", 1, InBackup.YES, True
    #: A replicated stream may have messages that no consumer needs. A new leader would otherwise
    #: have to examine all messages (``streams/retention.py``).
    RELEASING = "server.releasing", 1, InBackup.YES, False
    #: the position in a source; the key is a hash of its name (``origins/positions.py``)
    SOURCE = "source.", 2, InBackup.AT_LAST_MESSAGE, True
    #: the former sources whose copies a source passes over; the key is that of its position
    PREDECESSORS = "server.predecessors.", 1, InBackup.AT_LAST_MESSAGE, True
    #: the consumers that removed origins may still have (``origins/deletions.py``)
    DELETIONS = "server.deletions", 1, InBackup.NO, True
    #: the streams from which this one was restored (``origins/identity.py``)
    ANCESTORS = "stream.ancestors", 1, InBackup.AT_LAST_MESSAGE, True
    #: the histories that a restore can tell apart (``streams/epochs.py``)
    EPOCHS = "stream.epochs", 1, InBackup.AT_LAST_MESSAGE, True
    #: where the times of messages go back (``streams/timeline.py``)
    SETBACKS = "server.setbacks", 1, InBackup.AT_LAST_MESSAGE, True
    #: when a consumer was last active; the key is its name (``consumers/activity.py``)
    ACTIVITY = "server.active.", 1, InBackup.NO, True
    #: Its pending messages are those for which a consumer still owes dead letters.
    #: The key is the consumer's name (``consumers/exhausted.py``).
    EXHAUSTED = "server.exhausted.", 1, InBackup.NO, True
    #: A stream stores the dead-letter subject of a consumer. The key is the consumer's name
    #: (``consumers/dead_letter_target.py``).
    DEAD_LETTER_STREAM = "server.letters.", 1, InBackup.NO, True
    #: the reply subjects of waiting pull requests (``consumers/pullers.py``)
    PULLS = "server.pulls", 1, InBackup.NO, False
    #: what a leader leaves to its successor (``replicas/handover.py``)
    HANDOVER = "server.handover", 3, InBackup.NO, True
    #: the ranges of the messages that all replicas have lost (``replicas/transfer.py``)
    LOST = "server.lost", 1, InBackup.NO, False
    #: the progress of a consumer is damaged; the key is its name (``replicas/source.py``)
    DOUBTED = "server.doubted.", 1, InBackup.NO, True
    #: an operator has chosen this copy of the stream (``replicas/adoption.py``)
    CHOSEN = "stream.chosen", 1, InBackup.NO, True
    #: the ``num_replicas`` that an imported stream is still to get back (``replicas/adoption.py``)
    FORMER_REPLICAS = "stream.replicas", 1, InBackup.NO, True
    #: a record of a later release; the key is its whole name
    UNKNOWN = "", 1, InBackup.YES, False

    def __init__(self, prefix: str, version: int, in_backup: InBackup, is_json: bool) -> None:
        self.prefix, self.version, self.in_backup, self.is_json = (
            prefix,
            version,
            in_backup,
            is_json,
        )

    @staticmethod
    def of(name: str) -> OwnRecord:
        """The kind of the record with a name."""
        return _KINDS.get(name) or _KINDS.get(name[: name.rfind(".") + 1], OwnRecord.UNKNOWN)

    def get(self, store: IStreamStore, key: str = "") -> KeptRecord | None:
        """A record of this kind; ``None`` if the store does not have it.

        :raises StoreFailed: its envelope is invalid, or of a later version.
        """
        found = find_stored(store, self.prefix + key)
        return None if found is None else self.read(*found)

    def each(self, store: IStreamStore) -> dict[str, KeptRecord]:
        """All records of a kind that has keys, by key. Raises the same as :meth:`get`."""
        return {
            name.removeprefix(self.prefix): self.read(*found)
            for name, found in store.consumers().items()
            if name.startswith(self.prefix)
        }

    def add(self, store: IStreamStore, data: bytes = b"{}", key: str = "") -> IConsumerStore:
        """Store a record that does not exist."""
        return store.add_consumer(self.prefix + key, self._config(store, data))

    def update(self, store: IStreamStore, kept: IConsumerStore, data: bytes) -> None:
        """Replace the data of a record."""
        kept.update(self._config(store, data))

    def put(self, store: IStreamStore, data: bytes = b"{}", key: str = "") -> IConsumerStore:
        """Store a record, or replace its data."""
        known = self.get(store, key)
        if known is None:
            return self.add(store, data, key)
        if known.data != data:
            self.update(store, known.kept, data)
        return known.kept

    def delete(self, store: IStreamStore, key: str = "") -> None:
        """Remove a record, if it exists."""
        if known := self.get(store, key):
            known.kept.destroy()

    def refusal(self, name: str, data: bytes) -> str:
        """Why a JSON record needs a later release; ``""`` if it does not."""
        if not self.is_json or b'"version"' not in data:
            return ""
        found = decode_object(data).get("version")
        if type(found) is not int or found <= self.version:
            return ""
        return f"it needs a newer version: record {name} has format {found}, not {self.version}"

    def _config(self, store: IStreamStore, data: bytes) -> bytes:
        if self.is_json or capabilities(store).has_binary_records:
            return data
        return json.dumps({"version": self.version, _DATA: b64encode(data).decode()}).encode()

    def read(self, config: bytes, kept: IConsumerStore) -> KeptRecord:
        """The record for an item of :meth:`~pubsub.store_interfaces.IStreamStore.consumers`."""
        # A list of reply subjects has spaces. Only replicas have it, and they are no plugins.
        is_bare = self.is_json or self is OwnRecord.PULLS
        if is_bare or not config.startswith(b"{") or _DATA.encode() not in config:
            return KeptRecord(config, kept)
        try:
            envelope = json.loads(config)
            if envelope["version"] > self.version:
                raise ValueError("it needs a newer version of the server")
            return KeptRecord(b64decode(envelope[_DATA], validate=True), kept)
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise StoreFailed(f"cannot read a record {self.prefix}: {error}") from None


_KINDS = {kind.prefix: kind for kind in OwnRecord}


def find_stored(store: IStreamStore, name: str) -> tuple[bytes, IConsumerStore] | None:
    """One item of ``store.consumers()``, without listing the others if the store can do that."""
    if capabilities(store).is_built_in and (find := getattr(store, "consumer", None)):
        kept = find(name)
        return None if kept is None else (kept.config, kept)
    return store.consumers().get(name)


def is_record(name: str) -> bool:
    """Whether a name is that of a record, and not of a client's consumer."""
    return "." in name


def all_records(store: IStreamStore) -> dict[str, KeptRecord]:
    """The records of all kinds, by name."""
    found = store.consumers().items()
    return {name: OwnRecord.of(name).read(*each) for name, each in found if is_record(name)}


def newer_record(store: IStreamStore) -> str:
    """The first :meth:`OwnRecord.refusal` in a store; ``""`` if there is none."""
    found = store.consumers().items()
    reasons = (OwnRecord.of(name).refusal(name, each[0]) for name, each in found if is_record(name))
    return next(filter(None, reasons), "")


def client_consumers(store: IStreamStore) -> dict[str, tuple[bytes, IConsumerStore]]:
    """The consumers of a store without the records."""
    return {name: each for name, each in store.consumers().items() if not is_record(name)}
