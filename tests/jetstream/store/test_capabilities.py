"""The shortcuts that the server takes with each kind of store."""

from __future__ import annotations

from zope.interface import alsoProvides

from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.streams.fetching import load_now, seq_at_now, time_now
from pubsub.store_interfaces import IBinaryRecordStore
from tests.jetstream.store.stores import Files


def test_a_subclass_keeps_its_overrides() -> None:
    stream = Files().create()
    stream.append(1, b"a", b"", b"")
    assert capabilities(stream).has_plain_files
    overrides = dict.fromkeys(("load", "time_of", "seq_at"), lambda *_: 7)
    stream.__class__ = type("Plugin", (FileStream,), overrides)
    offered = {name for name, has in capabilities(stream)._asdict().items() if has}
    assert offered == {"fetches", "prefetches"}
    assert [read(stream, 1) for read in (load_now, time_now, seq_at_now)] == [7] * 3
    alsoProvides(stream, IBinaryRecordStore)
    assert capabilities(stream).has_binary_records
