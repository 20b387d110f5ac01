"""What the database of an earlier release must contain."""

from __future__ import annotations

from pathlib import Path

from twisted.internet.defer import execute
from twisted.internet.task import Clock

from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.store_interfaces import PendingAck, StoredMessage
from tests.jetstream.store.model import messages_of

TIME = 1_700_000_000_000_000_000


def message(n: int) -> StoredMessage:
    headers = b"NATS/1.0\r\nN: %d\r\n\r\n" % n if n % 2 else b""
    payload = b"%d" % n * (6000 if n == 7 else 1)
    return StoredMessage(n, TIME + n, b"orders.%d" % (n % 3), headers, payload)


def check_whole(directory: Path) -> None:
    store = SqliteStore(str(directory), Clock(), execute)
    streams = {(account, stream.name): stream for account, stream in store.recover()}
    orders, empty = streams.pop(("A", "ORDERS")), streams.pop(("B", "EMPTY"))
    assert (streams, store.problems()) == ({}, [])
    assert messages_of(orders) == {n: message(n) for n in (2, 3, 5, 6, 7, 8, 9)}
    assert (orders.last_seq, orders.last_time, orders.created) == (10, TIME + 10, TIME)
    assert orders.config == b'{"name":"ORDERS","subjects":["orders.>"],"storage":"file"}'
    ((config, kept),) = orders.consumers().values()
    delivered, floor, pending, redelivered = kept.progress()
    assert b'"durable_name":"C"' in config
    assert (delivered, floor, dict(redelivered)) == ((4, 5), (1, 2), {2: 1, 3: 2})
    assert dict(pending) == {3: PendingAck(4, TIME + 23), 5: PendingAck(3, TIME + 22)}
    assert (empty.first_seq, empty.last_seq, empty.messages) == (100, 99, 0)
    store.close()
