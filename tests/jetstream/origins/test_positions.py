"""The stored positions of a stream in its sources."""

from __future__ import annotations

from pubsub.jetstream.origins.names import write_source
from pubsub.jetstream.origins.positions import StoredPosition, recall_positions
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.jetstream.store.server_records import is_record
from pubsub.steps import complete
from pubsub.store_interfaces import IStreamStore


def _store() -> IStreamStore:
    store: IStreamStore = MemoryStore().create("A", "M", b"", 0, 1)
    return store


def _append(store: IStreamStore, seq: int, identity: str, index: str = "O > >") -> None:
    value = write_source(index, seq, b"o", identity)
    store.append(0, b"m", b"NATS/1.0\r\nNats-Stream-Source: %b\r\n\r\n" % value, b"")


def test_a_position_is_kept_beside_the_consumers() -> None:
    store = _store()
    position = StoredPosition("O > >", store)
    assert not position.is_known
    position.identity = "a"
    position.seq = 5
    assert position.store(3)
    assert not position.store(3)
    (name,) = store.consumers()
    assert is_record(name)

    again = StoredPosition("O > >", store)
    assert (again.is_known, again.seq, again.last, again.identity) == (True, 5, 3, "a")
    assert StoredPosition("P > >", store).seq == 0
    again.remove()
    assert name not in store.consumers()


def test_a_position_whose_messages_were_lost_is_reverted() -> None:
    store = _store()
    position = StoredPosition("O > >", store)
    position.seq, position.identity = 5, "a"
    position.store(3)
    position.confirm(5, "a")
    position.seq = 9
    position.store(7)
    position.revert()
    assert (position.seq, StoredPosition("O > >", store).seq) == (5, 5)
    # the store has lost the position itself
    position.remove()
    position.revert()
    assert position.store(3)
    assert StoredPosition("O > >", store).seq == 5


def test_later_messages_are_read() -> None:
    """A crash may lose the last positions, but not their messages."""
    store = _store()
    _append(store, 5, "a")
    position = StoredPosition("O > >", store)
    position.identity = "a"
    position.seq = 5
    position.store(1)
    _append(store, 6, "a")
    _append(store, 9, "a", "P > >")
    store.append(0, b"m", b"", b"")
    store.append(0, b"m", b"NATS/1.0\r\nNats-Stream-Source: x\r\n\r\n", b"")

    found = [StoredPosition("O > >", store), StoredPosition("P > >", store)]
    complete(recall_positions(store, found))
    assert [(each.seq, each.identity) for each in found] == [(6, "a"), (9, "a")]


def test_the_sequences_of_a_new_origin_can_be_lower() -> None:
    store = _store()
    _append(store, 50, "a")
    _append(store, 2, "b")
    position = StoredPosition("O > >", store)
    complete(recall_positions(store, [position]))
    assert (position.seq, position.identity) == (2, "b")


def test_nothing_is_read_without_later_messages() -> None:
    store = _store()
    position = StoredPosition("O > >", store)
    assert list(recall_positions(store, [position])) == []
    assert list(recall_positions(store, [])) == []
