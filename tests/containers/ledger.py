"""An application that publishes and consumes without a pause, and checks each acknowledgement."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Event
from typing import Any

import nats
import nats.errors
from nats.js.api import ConsumerConfig

from tests.containers.progress import PATIENCE, say, wait_for

STREAM = "ORDERS"
#: What a client may see during a restart. A message is retried with the same id.
_TRANSIENT = (nats.errors.Error, asyncio.TimeoutError)


async def _ignore(error: Exception) -> None:
    """Lost connections are expected, and nats-py would log each."""


async def _insist(call: Any) -> Any:
    async def retry() -> Any:
        while True:
            with suppress(*_TRANSIENT):
                return await call()
            await asyncio.sleep(0.2)

    return await asyncio.wait_for(retry(), PATIENCE)


class Ledger:
    """``urls`` may be changed between two runs, to follow a stream that was moved."""

    def __init__(self, urls: list[str], replicas: int = 3, storage: str = "file") -> None:
        self.urls, self._config = urls, {"num_replicas": replicas, "storage": storage}
        self._acknowledged: list[tuple[int, bytes]] = []
        self._received: set[tuple[int, bytes]] = set()

    @contextmanager
    def running(self) -> Iterator[Ledger]:
        """Work from before the block until after it, and then check all messages so far."""
        self._stop = Event()
        with ThreadPoolExecutor(1) as pool:
            self._worker = pool.submit(lambda: asyncio.run(self._work()))
            try:
                self.advance()
                yield self
                self.advance()
            finally:
                self._stop.set()
            self._worker.result()
        self.check()

    def work(self) -> None:
        with self.running():
            pass

    def advance(self) -> None:
        """Wait until more messages are acknowledged, and all up to them are delivered."""
        count = len(self._acknowledged) + 20

        def is_done() -> bool:
            if self._worker.done():
                self._worker.result()
            return len(done := self._acknowledged[:count]) == count and self._received >= {*done}

        wait_for(is_done, "acknowledgements and deliveries")

    def check(self) -> None:
        stored, acknowledged = asyncio.run(self._read()), self._acknowledged
        # The last message may have been stored while the publisher was stopped.
        if stored and stored[-1][1] == b"%d" % len(acknowledged):
            acknowledged.append(stored[-1])
        assert not (lost := {*acknowledged} - {*stored}), f"lost: {sorted(lost)[:20]}"
        assert not (extra := {*stored} - {*acknowledged}), f"duplicated: {sorted(extra)[:20]}"
        assert not (wrong := self._received - {*stored}), f"not stored: {sorted(wrong)[:20]}"
        say(f"  all {len(acknowledged)} acknowledged messages are stored once")

    async def _connect(self) -> Any:
        return await nats.connect(
            list(self.urls), error_cb=_ignore, max_reconnect_attempts=PATIENCE,
            reconnect_time_wait=1, ping_interval=5,
        )  # fmt: skip

    async def _work(self) -> None:
        task = asyncio.create_task(self._use())
        while not task.done() and not self._stop.is_set():
            await asyncio.sleep(0.05)
        # nats-py can swallow a cancellation.
        while task.cancel():
            await asyncio.wait([task], timeout=1)
        with suppress(asyncio.CancelledError):
            task.result()

    async def _use(self) -> None:
        async with await self._connect() as client:
            js = client.jetstream(timeout=5)
            # Creating them again would hide their loss.
            if not self._acknowledged:
                stream = {"name": STREAM, "subjects": ["orders"], "duplicate_window": 3600}
                await _insist(lambda: js.add_stream(**stream, **self._config))
                consumer = ConsumerConfig(durable_name="worker", ack_wait=5)
                await _insist(lambda: js.add_consumer(STREAM, consumer))
            subscription = await js.pull_subscribe_bind("worker", STREAM)
            while not self._stop.is_set():
                data = b"%d" % len(self._acknowledged)
                with suppress(*_TRANSIENT):
                    ack = await js.publish("orders", data, headers={"Nats-Msg-Id": data.decode()})
                    self._acknowledged.append((ack.seq, data))
                    if len(self._acknowledged) % 10 == 0:
                        for message in await subscription.fetch(100, timeout=0.5):
                            self._received.add((message.metadata.sequence.stream, message.data))
                            await message.ack()
                await asyncio.sleep(0.05)

    async def _read(self) -> list[tuple[int, bytes]]:
        async with await self._connect() as client:
            js = client.jetstream(timeout=5)
            state = (await _insist(lambda: js.stream_info(STREAM))).state

            async def get(seq: int) -> bytes | None:
                with suppress(nats.js.errors.NotFoundError):
                    return (await js.get_msg(STREAM, seq)).data or b""
                return None

            numbers = range(1, state.last_seq + 1)
            found = [(seq, await _insist(lambda seq=seq: get(seq))) for seq in numbers]
            return [(seq, data) for seq, data in found if data is not None]
