"""The file stores that earlier releases have written, and what they must contain."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

from pubsub.store_interfaces import ConsumerProgress, PendingAck, StoredMessage
from tests.jetstream.store.files.damaged import Directory
from tests.jetstream.store.model import messages_of

STORES = Path(__file__).parents[3] / "testdata/stores"
CREATED = 1_767_000_000_000_000_000
FORMATS = {
    "file-1": {},
    "file-2": {"encrypted": True},
    "file-3": {},
    "file-4": {},
    "file-5": {},
    "file-6": {},
    "file-7": {},
    "keys-1": {"encrypted": True, "archive": True},
    "journal-1": {},
    "archive-1": {"archive": True, "compressed": True},
}
PROGRESS = ConsumerProgress(
    (7, 6), (3, 3), {4: PendingAck(4, CREATED + 100), 5: PendingAck(7, CREATED + 200)}, {5: 2}
)


def unpack(name: str, root: Path) -> Directory:
    options = {"filter": "data"} if hasattr(tarfile, "data_filter") else {}
    with tarfile.open(STORES / f"{name}.tar.gz") as packed:
        packed.extractall(root, **options)
    return Directory(root, **FORMATS.get(name, {}))


def message(name: str, seq: int) -> StoredMessage:
    headers = b"NATS/1.0\r\nNumber: %d\r\n\r\n" % seq if seq % 4 == 0 else b""
    subject = f"{name}.{seq % 3}".encode()
    return StoredMessage(seq, CREATED + seq, subject, headers, b"message %d" % seq)


def check(store: Directory, names: str, last: int) -> None:
    assert ([*store.streams], store.problems(), store.logged) == ([*names], [], [])
    for name, stream in store.streams.items():
        config = {"name": name, "subjects": [f"{name}.*"], "storage": "file", "max_msgs": 500}
        assert (stream.account, stream.created, json.loads(stream.config)) == (
            "$G",
            CREATED,
            config,
        )
        expected = {seq: message(name, seq) for seq in range(3, last + 1) if seq != 9}
        assert (messages_of(stream), stream.last_seq) == (expected, last)
        ((consumer, (options, kept)),) = stream.consumers().items()
        assert (consumer, json.loads(options)["config"]["durable_name"]) == ("C", "C")
        assert kept.progress() == PROGRESS
