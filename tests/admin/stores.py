"""Stores in a directory, as a server leaves them."""

from __future__ import annotations

from pathlib import Path

from pubsub.admin.offline import OfflineClock
from pubsub.jetstream.store.files.store import FileStore
from pubsub.store_interfaces import ConsumerProgress, StoredMessage
from tests.jetstream.natsfiles.writing import make_block, meta

__all__ = ["damage", "fill", "write_stream"]


def fill(directory: Path, name: str = "S", messages: int = 10) -> Path:
    """Create a stream in ``directory/pubsub``; return the file with its messages.

    It has one consumer, which has delivered one message.
    """
    place = directory / "pubsub"
    place.mkdir(parents=True, exist_ok=True)
    clock = OfflineClock()
    store = FileStore(str(place), clock, clock.in_thread)
    others = [stream for _, stream in store.recover()]
    stream = store.create("A", name, b'{"name":"S"}', 1000, 1)
    for number in range(1, messages + 1):
        stream.append(number, b"s.a", b"", b"payload %d" % number)
    stream.add_consumer("c", b'{"created":1,"config":{}}').replace(ConsumerProgress((1, 1), (1, 1)))
    clock.finish(stream.commit())
    # this records that the messages are on disk: damage before it is not the end of the log
    clock.finish(stream.commit())
    for each in (*others, stream):
        clock.finish(each.close())
    clock.finish(store.close())
    (path,) = (place / "streams/A").glob(f"{name[0]}*/00000001.log")
    return path


def damage(path: Path, text: bytes) -> int:
    """Change a byte of a file behind a text; return its offset."""
    data = bytearray(path.read_bytes())
    at = data.index(text)
    data[at] ^= 1
    path.write_bytes(data)
    return at


def write_stream(directory: Path, name: str, **config: object) -> Path:
    """Write a stream of nats-server with five messages; return the file with them."""
    path = directory / f"jetstream/A/streams/{name}"
    (path / "msgs").mkdir(parents=True)
    config = {"subjects": [f"{name}.>"], "retention": "limits", "storage": "file", **config}
    (path / "meta.inf").write_bytes(meta(name=name, **config))
    subject = f"{name}.a".encode()
    messages = [StoredMessage(seq, seq, subject, b"", b"%d" % seq) for seq in range(1, 6)]
    (path / "msgs/1.blk").write_bytes(make_block(messages, name))
    return path / "msgs/1.blk"
