"""A client that keeps writing through every event, and checks each acknowledged message.

The sequence and the payload of message N follow from N, so one counter is all its state. Each
message is consumed at once, and read again just before the limit of its subject removes it.

The stream is old from the start: the messages up to number 0 remain of millions. The later half of
them has the ledger's subject. The others have their own, so they stay for the whole run.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from random import Random
from typing import Any, TypeVar

import nats.errors
from nats.aio.msg import Msg
from nats.js import JetStreamContext, api
from nats.js.errors import NotFoundError

from pubsub.jetstream.store.blocks import BLOCK
from tests.soak.endurance.history import OldMessage

#: Seconds without success that no busy machine explains.
OUTAGE_TIMEOUT = 300.0
#: Seconds until a request, or a delivery, is repeated.
REQUEST_TIMEOUT = 5.0
#: The errors of a request that was refused or not answered.
UNAVAILABLE = (nats.errors.Error, asyncio.TimeoutError, OSError)
_RETRY_DELAY = 0.25
#: With this many bytes, a store that reclaims nothing exceeds its tolerance several times.
_PAYLOAD_SIZE = 2048
_NO_MESSAGE = 10037
#: The sequence of message 0. Even a short run passes the end of 32 bits.
_LAST_OLD = 2**32 - 100

_log = logging.getLogger(__name__)
T = TypeVar("T")


class Finding(Exception):
    """The servers have broken a promise."""


async def retry(
    what: str, call: Callable[[], Awaitable[T]], errors: tuple[type[Exception], ...] = UNAVAILABLE
) -> T:
    """Repeat a call until it succeeds, and report at growing intervals that it does not."""
    began, report_after = time.monotonic(), 2 * REQUEST_TIMEOUT
    while True:
        try:
            return await call()
        except errors as error:
            waited = time.monotonic() - began
            text = f"{what} has failed for {waited:.0f} s: {error!r}"
            if waited >= OUTAGE_TIMEOUT:
                raise Finding(text) from error
            if waited >= report_after:
                report_after *= 2
                _log.warning(text)
        await asyncio.sleep(_RETRY_DELAY)


def sequence_of(number: int) -> int:
    """The sequence of a ledger's message. Each old one has a block of the index to itself."""
    return _LAST_OLD + number * (1 if number > 0 else BLOCK)


async def read_back(js: JetStreamContext, stream: str, sequence: int) -> bytes:
    """Return the payload of an acknowledged message."""

    async def read() -> bytes:
        try:
            return (await js.get_msg(stream, sequence)).data
        except NotFoundError as error:
            if error.err_code != _NO_MESSAGE:
                raise
            raise Finding(f"{stream} has lost message {sequence}") from None

    return await retry(f"reading message {sequence} of {stream}", read)


class Ledger:
    """One replicated stream with a durable consumer.

    :ivar count: the number of acknowledged messages.
    """

    def __init__(self, js: JetStreamContext, name: str, max_msgs: int = 250) -> None:
        self._js, self.name, self._max_msgs = js, name, max_msgs
        self._lasting = range(1 - 2 * max_msgs, 1 - max_msgs)
        self.count = 0

    async def create(
        self, restore: Callable[[dict[str, Any], list[OldMessage]], Awaitable[None]]
    ) -> None:
        stream = api.StreamConfig(
            name=self.name,
            subjects=[self.name, f"{self.name}.*"],
            num_replicas=3,
            max_msgs_per_subject=self._max_msgs,
            duplicate_window=OUTAGE_TIMEOUT,
        )
        subjects = {number: f"{self.name}.{-number}" for number in self._lasting}
        old = [
            OldMessage(sequence_of(number), subjects.get(number, self.name), self._payload(number))
            for number in self._stored()
        ]
        await restore(stream.as_dict(), old)
        config = api.ConsumerConfig(ack_wait=REQUEST_TIMEOUT, deliver_policy=api.DeliverPolicy.NEW)
        self._consumer = await self._js.pull_subscribe(self.name, "reader", self.name, config)

    async def advance(self) -> None:
        """Add one message."""
        number = self.count + 1
        await self._verify(number - self._max_msgs)
        payload, headers = self._payload(number), {"Nats-Msg-Id": str(number)}
        ack = await retry(
            f"publishing message {number} to {self.name}",
            lambda: self._js.publish(self.name, payload, headers=headers),
        )
        if ack.seq != sequence_of(number):
            raise Finding(f"{self.name} has stored message {number} at sequence {ack.seq}")
        self.count = number
        message = await retry(f"consuming message {number} of {self.name}", self._fetch)
        self._compare(number, message.data)
        await retry(f"acknowledging message {number} of {self.name}", lambda: self._ack(message))

    async def audit(self) -> None:
        """Read all messages that the stream must still have."""
        for number in self._stored():
            await self._verify(number)

    def _stored(self) -> list[int]:
        return [*self._lasting, *range(self.count + 1 - self._max_msgs, self.count + 1)]

    async def _fetch(self) -> Msg:
        [message] = await self._consumer.fetch(1, REQUEST_TIMEOUT)
        if message.metadata.sequence.stream < sequence_of(self.count):
            # A redelivery can cross its acknowledgement, but the consumer must not want another.
            info = await self._consumer.consumer_info()
            if info.num_ack_pending + info.num_pending > 1:
                raise Finding(f"{self.name} has lost an acknowledgement before {self.count}")
            raise TimeoutError("only an earlier message has arrived")
        return message

    async def _ack(self, message: Msg) -> None:
        try:
            await message.ack_sync(REQUEST_TIMEOUT)
        except TimeoutError:
            # A crash can undo a delivery. The new leader then confirms only its own.
            await (await self._fetch()).ack_sync(REQUEST_TIMEOUT)

    async def _verify(self, number: int) -> None:
        self._compare(number, await read_back(self._js, self.name, sequence_of(number)))

    def _compare(self, number: int, payload: bytes) -> None:
        if payload != self._payload(number):
            raise Finding(f"{self.name} has changed message {number}")

    def _payload(self, number: int) -> bytes:
        return Random(f"{self.name} {number}").randbytes(_PAYLOAD_SIZE)
