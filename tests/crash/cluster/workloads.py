"""Clients of four replicated streams, each with a record of what it was told.

A log must keep each acknowledged message at its sequence, a work queue must hand out each job until
its acknowledgement is confirmed and never after that, another one must keep the order of each key,
and a bucket must be linearizable.
"""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from random import Random

from nats.errors import Error as NatsError

from tests.crash.clients import SECOND, Totals
from tests.crash.cluster.requests import Connections, Unknown, eventually
from tests.crash.lab import Broken
from tests.crash.model import Found
from tests.crash.requests import Refused
from tests.linearizability.checker import Operation, violation

__all__ = ["Bucket", "Log", "OrderedQueue", "Queue", "Workload"]

_NO_MESSAGE, _WRONG_SEQUENCE = 10037, 10071


class Workload:
    """The clients of one stream.

    :ivar progress: the number of acknowledged messages.
    """

    name = ""
    options: Mapping[str, object] = {}

    def __init__(self, connections: Connections, chance: Random, totals: Totals) -> None:
        self._connections = connections
        self._chance = chance
        self._totals = totals
        self._numbers = itertools.count(1)
        self.progress = 0

    def config(self, replicas: int) -> dict[str, object]:
        return {
            "name": self.name,
            "subjects": [f"{self.name}.>"],
            "num_replicas": replicas,
            "allow_direct": True,
            "duplicate_window": 3600 * SECOND,
            **self.options,
        }

    async def create(self, replicas: int) -> None:
        await self._connections.api(f"STREAM.CREATE.{self.name}", **self.config(replicas))

    def clients(self) -> list[Callable[[], Awaitable[None]]]:
        """Functions that each perform one operation, and are repeated side by side."""
        raise NotImplementedError

    async def check(self, found: Mapping[int, Found]) -> None:
        """Judge the history and the messages that are left, when the clients have ended."""
        raise NotImplementedError


class Log(Workload):
    """Appends messages. One with an id is repeated until it has an answer."""

    name = "LOG"

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._sent: set[bytes] = set()
        self._refused: set[bytes] = set()
        self._acknowledged: dict[int, bytes] = {}

    def clients(self):
        return [self._publish, self._publish, self._publish_many]

    async def _publish_many(self) -> None:
        await asyncio.gather(*(self._publish() for _ in range(self._chance.choice((3, 20)))))

    async def _publish(self) -> None:
        number = next(self._numbers)
        payload = f"{number};".encode().ljust(self._chance.choice((0, 100, 100, 2000)), b".")
        headers = {"Nats-Msg-Id": str(number)} if number % 2 else None
        self._sent.add(payload)
        is_in_doubt = False
        for _ in range(4 if headers else 1):
            try:
                answer = await self._connections.ask(f"{self.name}.{number % 7}", payload, headers)
            except Unknown:
                is_in_doubt = True
                self._totals.add("messages without an answer")
            except Refused:
                await asyncio.sleep(0.1)
            else:
                if answer.get("duplicate") and not is_in_doubt:
                    raise Broken(f"a new message was taken for a duplicate of {answer['seq']}")
                self._totals.add("duplicates recognized", answer.get("duplicate", False))
                self._see(answer["seq"], payload)
                self._totals.add("messages acknowledged")
                self.progress += 1
                return
        if not is_in_doubt:
            self._refused.add(payload)

    def _see(self, seq: int, payload: bytes) -> None:
        if self._acknowledged.setdefault(seq, payload) != payload:
            raise Broken(f"{self.name}: sequence {seq} was used for two messages")

    def _check_found(self, found: Mapping[int, Found]) -> None:
        for seq, message in found.items():
            if message.payload not in self._sent or message.payload in self._refused:
                raise Broken(f"{self.name}: message {seq} was refused, or never published")
            self._see(seq, message.payload)
        if len(set(self._acknowledged.values())) < len(self._acknowledged):
            raise Broken(f"{self.name}: a message was stored twice")

    async def check(self, found) -> None:
        self._check_found(found)
        if lost := sorted(self._acknowledged.keys() - found.keys()):
            raise Broken(f"{len(lost)} acknowledged messages are lost, from {lost[0]} on")


class Queue(Log):
    """Publishes jobs, and works them off."""

    name = "JOBS"
    options = {"retention": "workqueue"}
    metadata: Mapping[str, str] = {}

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._done: set[int] = set()
        #: when the acknowledgement of each job was confirmed, on the scale of ``_numbers``
        self._confirmed: dict[int, int] = {}

    async def create(self, replicas: int) -> None:
        await super().create(replicas)
        config = {"durable_name": "work", "ack_policy": "explicit", "ack_wait": SECOND}
        config["metadata"] = self.metadata
        subject = f"CONSUMER.CREATE.{self.name}.work"
        await self._connections.api(subject, stream_name=self.name, config=config)

    def clients(self):
        return [self._publish, self._publish, self._work, self._work]

    async def _work(self, careless: float = 0.1) -> None:
        began = next(self._numbers)
        with suppress(Refused, NatsError, OSError):
            client = self._connections.any()
            jobs = await client.subscribe(client.new_inbox())
            try:
                subject = f"$JS.API.CONSUMER.MSG.NEXT.{self.name}.work"
                await client.publish(subject, b'{"batch":20,"no_wait":true}', reply=jobs.subject)
                for _ in range(20):
                    if not (job := await jobs.next_msg(2)).reply:
                        break
                    await self._do(job, began, careless)
            finally:
                await jobs.unsubscribe()

    async def _do(self, job, began: int, careless: float) -> None:
        seq = job.metadata.sequence.stream
        self._see(seq, job.data)
        if self._confirmed.get(seq, began) < began:
            raise Broken(f"job {seq} came again after its acknowledgement was confirmed")
        if self._chance.random() >= careless:
            self._done.add(seq)
            with suppress(Refused, Unknown):
                await self._connections.request(job.reply, b"")
                self._confirmed.setdefault(seq, next(self._numbers))
                self._totals.add("acknowledgements confirmed")

    async def check(self, found) -> None:
        self._check_found(found)
        if lost := sorted(self._acknowledged.keys() - found.keys() - self._done):
            raise Broken(f"{len(lost)} jobs are lost before they were done, from {lost[0]} on")
        if undone := sorted(found.keys() & self._confirmed.keys()):
            raise Broken(f"the confirmed acknowledgements of {undone[:10]} were undone")

        async def empty() -> None:
            done = -1
            while done != len(self._done):
                done = len(self._done)
                await self._work(careless=0.0)
            info = await self._connections.api(f"STREAM.INFO.{self.name}")
            if info["state"]["messages"]:
                raise Refused(0, f"jobs are left: {info['state']}")

        await eventually("emptying the work queue", empty)


class OrderedQueue(Queue):
    """Jobs whose subjects are keys. Most acknowledgements ask for no confirmation."""

    name = "KEYS"
    metadata = {"pubsub.max_ack_pending_per_key": "1"}

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        #: when each job first came, and was first acknowledged, on the scale of ``_numbers``
        self._came: dict[int, int] = {}
        self._answered: dict[int, int] = {}
        #: by key: the jobs that came, in the order in which they first did
        self._jobs: dict[str, list[int]] = {}

    async def _do(self, job, began: int, careless: float) -> None:
        seq, jobs = job.metadata.sequence.stream, self._jobs.setdefault(job.subject, [])
        if seq not in self._came:
            self._came[seq] = next(self._numbers)
            jobs.append(seq)
        # an earlier request may have got the job before, and be slow to show it
        if later := [each for each in jobs[-20:] if each > seq and self._came[each] < began]:
            raise Broken(f"out of order: job {seq} came after {later[0]}, which has its key")
        self._see(seq, job.data)
        self._totals.add("jobs in order")
        if self._chance.random() < careless / 5:
            return
        self._answered.setdefault(seq, next(self._numbers))
        if self._chance.random() < 0.2:
            await super()._do(job, began, 0.0)
        else:
            self._done.add(seq)
            await self._connections.any().publish(job.reply, b"")

    async def check(self, found) -> None:
        await super().check(found)
        if lost := sorted((self._acknowledged.keys() | found.keys()) - self._came.keys()):
            raise Broken(f"{len(lost)} jobs are lost: they never came, from {lost[0]} on")
        for jobs in self._jobs.values():
            for first, second in itertools.pairwise(sorted(jobs)):
                if not self._answered.get(first, self._came[second]) < self._came[second]:
                    raise Broken(f"out of order: job {second} came before {first} was done")


class Bucket(Workload):
    """Reads and writes a few keys, with and without conditions."""

    name = "KV"
    options = {"max_msgs_per_subject": 1}

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._history: list[Operation] = []
        #: the value and revision that a client has last seen of each key
        self._seen: dict[str, tuple[str, int]] = {}
        self._silent = 0

    def clients(self):
        return [self._operate] * 4

    async def _operate(self) -> None:
        # each write without an answer doubles the checker's work for its key
        key = f"{self.name}.{self._silent // 8}-{self._chance.randrange(2)}"
        kind = self._chance.choice(("get", "direct", "put", "update"))
        with suppress(Refused, Unknown):
            await (self._write(kind, key) if kind in ("put", "update") else self._get(kind, key))

    async def _get(self, kind: str, key: str) -> None:
        began = next(self._numbers)
        value, revision = await (self._get_directly(key) if kind == "direct" else self._ask(key))
        self._record(Operation("get", key, value, began, 0, revision=revision))

    async def _ask(self, key: str) -> tuple[str, int]:
        try:
            answer = await self._connections.api(f"STREAM.MSG.GET.{self.name}", last_by_subj=key)
        except Refused as error:
            if error.code != _NO_MESSAGE:
                raise
            return "", 0
        return base64.b64decode(answer["message"]["data"]).decode(), answer["message"]["seq"]

    async def _get_directly(self, key: str) -> tuple[str, int]:
        body = json.dumps({"last_by_subj": key}).encode()
        answer = await self._connections.request(f"$JS.API.DIRECT.GET.{self.name}", body)
        if answer.headers.get("Status", "404") != "404":
            raise Refused(0, str(answer.headers))
        return answer.data.decode(), int(answer.headers.get("Nats-Sequence", 0))

    async def _write(self, kind: str, key: str) -> None:
        began = next(self._numbers)
        expected, revision = self._seen.get(key, ("", 0))
        operation = Operation(kind, key, f"v{began}", began, 0, expected=expected)
        condition = {"Nats-Expected-Last-Subject-Sequence": str(revision)}
        try:
            answer = await self._connections.ask(
                key, operation.value.encode(), condition if kind == "update" else None
            )
        except Unknown:
            self._silent += 1
            self._record(operation._replace(outcome="unknown"))
        except Refused as error:
            if error.code == _WRONG_SEQUENCE:
                self._record(operation._replace(outcome="refused"))
        else:
            self.progress += 1
            self._record(operation._replace(revision=answer["seq"]))

    def _record(self, operation: Operation) -> None:
        self._history.append(operation._replace(ended=next(self._numbers)))
        if operation.outcome == "ok":
            self._seen[operation.key] = operation.value, operation.revision

    async def check(self, found) -> None:
        last = {each.subject: (each.payload.decode(), seq) for seq, each in found.items()}
        for key in {each.key for each in self._history}:
            value, revision = last.get(key, ("", 0))
            self._record(Operation("get", key, value, next(self._numbers), 0, revision=revision))
        if text := await asyncio.to_thread(violation, self._history):
            raise Broken(text)
        self._totals.add("key-value operations judged", len(self._history))
