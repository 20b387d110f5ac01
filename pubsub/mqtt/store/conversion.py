"""Takes over the sessions in the streams of nats-server, after ``pubsub-admin import``.

The record of a session is written after its messages, and the old streams are deleted after the
commit, the one with the sessions first. So after a crash, the next start does what is missing.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from twisted.internet.task import deferLater
from twisted.logger import Logger

from pubsub.jetstream.errors import STREAM_TOO_MANY_REQUESTS
from pubsub.mqtt import names
from pubsub.mqtt.channel import FOREVER
from pubsub.mqtt.publisher import TO_SESSIONS
from pubsub.mqtt.store.old_streams import OLD_STREAMS, OldStream
from pubsub.mqtt.store.state import RELEASED, StoredSession
from pubsub.steps import awaited, sort
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.headers import get_header
from pubsub.wire.mqtt.headers import qos_of, to_headers

if TYPE_CHECKING:
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.mqtt.publisher import Publisher
    from pubsub.mqtt.store.sessions import SessionStore
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["convert"]

_log = Logger()

_SESSIONS, _MESSAGES, _RELEASES, _HELD = OLD_STREAMS
#: seconds for the deletion of a stream
_TIMEOUT = 60.0
#: seconds until a deletion is repeated that an overloaded server has refused
_PAUSE = 0.5
_OVERLOADED = b'"err_code":%d,' % STREAM_TOO_MANY_REQUESTS.number


def convert(
    state: SessionStore, account: JetStreamAccount, publisher: Publisher, streams: Sequence[str]
) -> Steps[None]:
    """Convert and delete those of nats-server's streams that are among ``streams``.

    :raises StoreFailed: that is not possible now.
    """
    old = [name for name in OLD_STREAMS if name in streams]
    if _SESSIONS in old:
        stores = {name: OldStream(name, publisher) for name in old}
        try:
            yield from _Conversion(state, stores, publisher).run()
        except (AttributeError, LookupError, TypeError, ValueError) as error:
            raise StoreFailed(f"{_SESSIONS} has a record of an unknown form: {error!r}") from None
        yield from awaited(state.stream.commits.outcome())
        text = "Account {account}: the MQTT sessions of nats-server were converted; it has {count}"
        _log.info(text, account=account.name, count=len(state.named))
    for name in old:
        subject = f"$JS.API.STREAM.DELETE.{name}".encode()
        while _OVERLOADED in (
            answer := (yield from awaited(publisher.call(subject, b"", _TIMEOUT)))
        ):
            yield from awaited(deferLater(account.clock, _PAUSE))
        if b'"success":true' not in answer:
            raise StoreFailed(f"{name} was not deleted: {answer.decode(errors='replace')}")


class _Conversion:
    def __init__(
        self, state: SessionStore, stores: Mapping[str, OldStream], publisher: Publisher
    ) -> None:
        self._state = state
        self._stores = stores
        self._publisher = publisher

    def run(self) -> Steps[None]:
        sessions, held = self._stores[_SESSIONS], self._stores.get(_HELD)
        yield from sessions.each((yield from sessions.sequences()), self._read_session)
        if held is not None:
            yield from held.each((yield from held.sequences()), self._publish_held)

    def _read_session(self, message: StoredMessage) -> Steps[None]:
        record = json.loads(message.payload) if message.payload else None
        if record and not record.get("clean") and record["id"].encode() not in self._state.sessions:
            yield from self._add_session(record)

    def _unacknowledged(self, stream: str, config: Mapping[str, Any]) -> Steps[list[int]]:
        if stream not in self._stores or not (name := config.get("durable_name")):
            return []
        return (yield from self._stores[stream].sequences(name, config["filter_subject"].encode()))

    def _add_session(self, record: Mapping[str, Any]) -> Steps[None]:
        state, since = self._state, self._state.stream.store.last_seq
        session = StoredSession(state.new_name(), record["id"].encode(), since)
        session.expiry = FOREVER
        filters = record.get("subs") or {}
        granted: dict[int, int] = {}
        for sid, config in (record.get("cons") or {}).items():
            # ``a/#`` has a second consumer, for ``a``
            qos = filters.get(sid.replace(" fwc", ".>"), 1)
            for seq in (yield from self._unacknowledged(_MESSAGES, config)):
                granted[seq] = max(qos, granted.get(seq, 1))
                yield

        def queue(message: StoredMessage) -> None:
            qos = min(granted[message.seq], qos_of(message.headers) or 1)
            subject = message.subject.removeprefix(names.MESSAGES)
            headers = to_headers(qos, False, {}, 0)
            state.queues.put(session, (subject, headers, message.payload, qos << 1, 0))
            state.records.flush()

        def release(message: StoredMessage) -> None:
            session.flights[int(get_header(message.headers, b"Nmqtt-PubRel") or b"")] = RELEASED

        if granted:
            yield from self._stores[_MESSAGES].each((yield from sort(granted)), queue)
        if releases := (yield from self._unacknowledged(_RELEASES, record.get("pubrel") or {})):
            yield from self._stores[_RELEASES].each(releases, release)
        state.add(session)
        for subject, qos in filters.items():
            session.filters[subject.encode(), b""] = qos & 3, 0, since
            state.index(session, (subject.encode(), b""))
        state.records.changed[session] = None
        self._write(session)

    def _write(self, session: StoredSession) -> None:
        records = self._state.records
        records.together()
        records.moved[session] = records.urgent[session] = None
        records.flush()

    def _publish_held(self, message: StoredMessage) -> None:
        """nats-server publishes a message with QoS 2 at PUBREL, this server before PUBREC."""
        state, (*_, client_id, packet_id) = self._state, message.subject.split(b".")
        session = state.sessions.get(client_id)
        if session is None or int(packet_id) in (session.held or ()):
            return
        mapped = get_header(message.headers, b"Nmqtt-Mapped")
        subject = get_header(message.headers, b"Nmqtt-Subject") or mapped or b""
        flags = int((get_header(message.headers, b"Nmqtt-Pub") or b"")[1:] or b"0", 16)
        headers = to_headers(2, bool(flags & 1), {}, 0)
        state.records.together()
        if found := {queue: None for table in state.queues.index.match(subject) for queue in table}:
            seq = state.queues.store(state.stream.stamp(), subject, headers, message.payload)
            state.queues.counts[seq] = len(found)
            state.queues.add(seq, found)
        session.held = {*(session.held or ()), int(packet_id)}
        self._write(session)
        published = self._publisher.distribute(subject, headers, message.payload, ~TO_SESSIONS)
        published.addErrback(self._publisher.report, subject)
