"""The messages of a stream as server-sent events.

An event's id is the sequence of its message, so any server can resume. A consumer without
acknowledgements delivers the messages. If it falls silent or skips a number, a new one begins
behind the last event. The next batch is pulled when the peer has read the last one.
"""

from __future__ import annotations

import json
import os
import re
from base64 import b64encode
from random import uniform
from typing import TYPE_CHECKING, Any

from twisted.internet.task import deferLater

from pubsub.http_gateway.answers import HttpError, api_answer, compact_json
from pubsub.http_gateway.arguments import subject_of
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.http_gateway.channel import GatewayRequest
    from pubsub.http_gateway.session import GatewaySession, InboxMessage

__all__ = ["follow"]

_POLICIES = (b"all", b"new", b"last", b"last_per_subject")
#: A batch: its messages, which take some milliseconds, and its bytes unless one message has more.
_BATCH, _BYTES = 128, 256 * 1024
#: Seconds: of a pull; between heartbeats; without any, until the consumer is replaced.
_PULL, _HEARTBEAT, _SILENCE = 15, 1, 3.0
#: Seconds: at least, for the answer about a new consumer; until an abandoned one is removed.
_CREATION, _ABANDONED = 2.0, 30
#: The first and the longest pause between two attempts.
_PAUSE, _LONGEST_PAUSE = 0.25, 4.0
_NANO = 10**9
#: Consumers that try to deliver one message. A deny list withholds it without an error.
_ATTEMPTS = 3
#: the consumer, the sequences in the stream and the consumer, and the time; in both versions
_ACK = re.compile(
    rb"\$JS\.ACK\..*\.(http_\w+)\.\d+\.(\d{1,20})\.(\d{1,20})\.(\d{1,19})\.\d+(\..*)?"
)


def _event(message: InboxMessage, sequence: int, nanoseconds: int) -> bytes:
    """JSON has no line break, so no message can end its event."""
    event: dict[str, Any] = {
        "subject": message.subject.decode(errors="replace"),
        "seq": sequence,
        "time": rfc3339(nanoseconds / _NANO),
    }
    for key, value in message.fields():
        name, text = key.decode(errors="replace"), value.decode(errors="replace")
        event.setdefault("headers", {}).setdefault(name, []).append(text)
    try:
        event["data"] = message.payload.decode()
    except UnicodeDecodeError:
        event["data_base64"] = b64encode(message.payload).decode()
    return b"id: %d\ndata: %b\n\n" % (sequence, compact_json(event).encode())


class _Follower:
    """Reads a stream for one call."""

    _session: GatewaySession

    def __init__(self, call: GatewayRequest, stream: bytes) -> None:
        self._call, self._stream = call, subject_of(stream, "name of the stream")
        if b"." in stream:
            raise HttpError(400, "the name of a stream has no dots")
        subject = call.parameter(b"subject")
        self._filter = b"" if subject is None else subject_of(subject, wildcards=True)
        self._policy = call.args.get(b"deliver", [b"all"])[0]
        if self._policy not in _POLICIES:
            raise HttpError(400, f"deliver must be one of {b', '.join(_POLICIES).decode()}")
        last = call.getHeader(b"Last-Event-ID") or call.parameter(b"last_event_id")
        if last is not None and not re.fullmatch(rb"[0-9]{1,18}", last):
            raise HttpError(400, "the id of an event is a number")
        #: the sequence up to which the peer has all messages
        self._last = None if last is None else int(last)
        #: the consumer, and the number of its last delivery
        self._name, self._delivered = b"", 0
        #: the consumers in a row that had messages, and have delivered none
        self._fruitless = 0

    async def run(self) -> None:
        """Send events until the peer leaves.

        :raises HttpError: they cannot begin, or cannot go on.
        """
        call = self._call
        self._session = await call.session()
        # An EventSource that gets any other status than 200 never tries again.
        end = call.clock.seconds() + call.timeout if self._last is None else float("inf")
        pause = _PAUSE
        try:
            while True:
                try:
                    await self._create_consumer()
                    pause = _PAUSE
                    await self._deliver()
                except HttpError as error:
                    if not (error.is_passing and self._session.is_open):
                        raise
                    if self._last is not None:
                        await call.send_events(b": %b\n" % error.answer().body)
                    elif call.clock.seconds() >= end:
                        raise
                # all followers of a stream lose it together, and must not return together
                await deferLater(call.clock, pause * uniform(0.5, 1))
                pause = min(2 * pause, _LONGEST_PAUSE)
        finally:
            if self._name and self._session.is_open:
                self._session.send(self._api(b"DELETE"), b"", b"")
            self._session.close()

    def _api(self, verb: bytes) -> bytes:
        return b"$JS.API.CONSUMER.%b.%b.%b" % (verb, self._stream, self._name)

    async def _create_consumer(self) -> None:
        name = b"http_" + os.urandom(8).hex().encode()
        config = {
            "name": name.decode(),
            "deliver_policy": self._policy.decode(),
            "ack_policy": "none",
            "mem_storage": True,
            "num_replicas": 1,
            "inactive_threshold": _ABANDONED * _NANO,
        }
        if self._last is not None:
            config |= {"deliver_policy": "by_start_sequence", "opt_start_seq": self._last + 1}
        api = b"$JS.API.CONSUMER.CREATE.%b.%b" % (self._stream, name)
        if subject := self._filter or b">" * (config["deliver_policy"] == "last_per_subject"):
            # in the subject, too, so that permissions can limit it
            config["filter_subject"], api = subject.decode(), api + b"." + subject
        body = json.dumps({"stream_name": self._stream.decode(), "config": config}).encode()
        self._session.deliveries, self._name = None, b""
        timeout = max(self._call.timeout, _CREATION)
        reply = await self._session.request(api, b"", body, timeout)
        info = api_answer(reply.payload, "delivered")
        before = int(info["delivered"]["stream_seq"])
        self._name, self._delivered, self._session.deliveries = name, 0, []
        self._fruitless += bool(info.get("num_pending"))
        if self._fruitless > _ATTEMPTS:
            raise HttpError(403, "the next message does not arrive: its subject may be denied")
        if self._last is not None and before > self._last:
            gap = {"from": self._last + 1, "to": before}
            await self._call.send_events(b"event: gap\ndata: %b\n\n" % json.dumps(gap).encode())
        self._last = max(self._last or 0, before)
        # an id by itself is no event, but lets a browser resume before the first one
        await self._call.send_events(b"id: %d\n\n" % self._last)

    async def _deliver(self) -> None:
        """Pull batches until the consumer has to be replaced."""
        most = _BYTES
        while True:
            pull = {"batch": _BATCH, "max_bytes": most, "expires": _PULL * _NANO}
            pull["idle_heartbeat"] = _HEARTBEAT * _NANO
            before = self._delivered
            reply = self._session.send(self._api(b"MSG.NEXT"), b"", json.dumps(pull).encode())
            status = await self._receive_batch(reply, before + _BATCH)
            if self._delivered > before and status is not None:
                most = _BYTES
            elif status is not None and status.startswith(b"409 Message Size"):
                most *= 4
            elif status is not None and status.startswith(b"408"):
                # proxies close connections that stay silent
                await self._call.send_events(b":\n\n")
            else:
                return

    async def _receive_batch(self, reply: bytes, final: int) -> bytes | None:
        """Return the status that ends a pull, ``b""`` if none does; ``None`` after a loss."""
        while messages := await self._session.receive(_SILENCE):
            events: list[bytes] = []
            status, is_whole = b"", True
            for message in messages:
                if (ack := _ACK.fullmatch(message.reply)) and ack[1] == self._name:
                    is_whole = is_whole and self._add(
                        events, message, *map(int, ack.group(2, 3, 4))
                    )
                elif message.subject == reply and message.status != b"100":
                    status = message.headers[9:64]
            if events:
                await self._call.send_events(b"".join(events))
            if not is_whole:
                return None
            if status or self._delivered >= final:
                return status
        return None

    def _add(
        self, events: list[bytes], message: InboxMessage, sequence: int, number: int, time: int
    ) -> bool:
        """Add the event of a message; return False if one before it may be lost."""
        if number != self._delivered + 1:
            return False
        self._delivered, self._fruitless = number, 0
        if sequence > (self._last or 0):
            self._last = sequence
            events.append(_event(message, sequence, time))
        return True


async def follow(call: GatewayRequest, stream: bytes) -> None:
    """Answer with the events of a stream, until the peer leaves."""
    await _Follower(call, stream).run()
