"""Clients that use random streams, and compare all answers to the models of the streams."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from random import Random
from typing import Any, NamedTuple

from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import Error as NatsError

from tests.crash.crowd import Crowd
from tests.crash.lab import Broken
from tests.crash.model import ConsumerModel, Found, Sent, StreamModel
from tests.crash.recording import Control
from tests.crash.requests import PATIENCE, Refused, Unanswered, api, ask, read_stream

__all__ = ["KINDS", "Clients", "Slot", "Totals"]

SECOND = 1_000_000_000
#: Seconds until an unacknowledged message is delivered again.
ACK_WAIT = 1.0
#: The number of subjects of a stream.
SUBJECTS = 30
PUBLISHERS = 6
#: After this number of answers to later messages, an answer will not come any more.
FORGOTTEN = 2000

#: the streams of a scenario: their limits and retention
KINDS: dict[str, dict[str, object]] = {
    "large": {"max_msgs": 20_000},
    "short": {"max_msgs": 300},
    "latest": {"max_msgs_per_subject": 2},
    "aging": {"max_age": 3 * SECOND, "duplicate_window": 3 * SECOND},
    "queue": {"retention": "workqueue"},
    "full": {"max_msgs": 2_000, "discard": "new"},
    "memory": {"max_msgs": 500, "storage": "memory"},
    "async": {"max_msgs": 1_000, "persist_mode": "async", "allow_atomic": False},
}


class Totals(dict[str, int]):
    """What has happened so far, by name."""

    def add(self, name: str, count: int = 1) -> None:
        self[name] = self.get(name, 0) + count


class Slot:
    """A stream name, which may be used for several streams, one after the other.

    :param options: additional options of the streams.

    :ivar models: the streams that may exist; the last one is in use.
    """

    def __init__(self, name: str, kind: str, options: Mapping[str, object]) -> None:
        self.name = name
        self.kind = kind
        self._options = options
        self.models: list[StreamModel] = []
        self._count = 0

    def begin(self) -> StreamModel:
        """The model of a new stream."""
        self._count += 1
        description = f"{self.name}.{self._count}"
        config = {
            "name": self.name,
            "description": description,
            "subjects": [f"{description}.>"],
            "storage": "file",
            "allow_direct": True,
            "allow_atomic": True,
            **self._options,
            **KINDS[self.kind],
        }
        self.models.append(StreamModel(config))
        return self.models[-1]


class _Waiting(NamedTuple):
    """A message without an answer so far."""

    model: StreamModel
    #: how many others had been answered when it was published
    answers: int
    begun: float


class Clients:
    """The clients of a server between two crashes.

    :param slots: the streams.
    :param control: the disk of the server.
    :param pause: the maximum time between two messages of a publisher.
    :param batches: the share of publications that are atomic batches.
    :param faults: the share of faults of the disk among the deeds of the administrator.
    """

    def __init__(
        self,
        client: Client,
        slots: list[Slot],
        control: Control,
        chance: Random,
        totals: Totals,
        pause: float,
        faults: float,
        batches: float,
    ) -> None:
        self._client = client
        self._slots = slots
        self._control = control
        self._chance = chance
        self._totals = totals
        self._pause = pause
        self._faults = faults
        self._batches = batches
        self._tasks: set[asyncio.Task[None]] = set()
        self._number = 0
        self._answers = 0
        self._waiting: dict[Sent, _Waiting] = {}
        #: whether the disk has had a fault since the start of the server
        self._faulty = False
        self.broken: Broken | None = None
        self._crowd = Crowd(client, slots, chance, totals, self.start, lambda: self._faulty)

    def start(self, function: Callable[..., Awaitable[object]], *arguments: object) -> None:
        """Run a function until the server ends."""

        async def run() -> None:
            try:
                await function(*arguments)
            except Broken as error:
                self.broken = self.broken or error
            except NatsError, OSError, Refused:
                # the server was killed, or a stream was deleted meanwhile
                pass

        task = asyncio.get_running_loop().create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def stop(self) -> None:
        """Cancel everything."""
        for sent, waiting in self._waiting.items():
            later = self._answers - waiting.answers
            seconds = time.monotonic() - waiting.begun
            if later > FORGOTTEN and seconds > 20 and not waiting.model.may_be_gone:
                text = f"{sent.subject} had no answer for {seconds:.0f} s, but {later} later ones"
                self.broken = self.broken or Broken(text)
        while self._tasks:
            for task in self._tasks:
                task.cancel()
            # nats.py ignores a cancellation while it sends
            await asyncio.wait(self._tasks, timeout=0.1)

    # the state after a start

    async def check(self) -> None:
        """Compare all streams to their models. Nothing is published meanwhile."""
        for slot in self._slots:
            model = await self._find(slot)
            if model is None:
                continue
            found = await self._read_after_removals(model)
            info = await api(self._client, f"STREAM.INFO.{slot.name}")
            state, metadata = info["state"], info["config"].get("metadata", {})
            if int(metadata.get("revision", 0)) < model.confirmed_revision and not model.damaged:
                raise Broken(f"update {model.confirmed_revision} was confirmed, and is lost")
            lost = state.get("lost", {}).get("msgs") or []
            if model.may_rewind:
                self._totals.add("async messages lost", model.rewind(state["last_seq"]))
            elif model.is_async:
                self._totals.add("async messages kept without a sync", len(found))
            model.check(found, state["last_seq"], lost, time.time())
            self._totals.add("messages checked", len(found))
            for sent in model.end_doubts(found):
                self.start(self._publish_again, model, sent)

    async def _read_after_removals(self, model: StreamModel) -> dict[int, Found]:
        """While a stream reads its message ids, it confirms acknowledgements before it removes
        their messages. After a crash, it removes them ten seconds after the start."""
        confirmed = {seq for each in model.consumers.values() for seq in each.confirmed}
        due = confirmed if model.config.get("retention") == "workqueue" else set()
        for _ in range(20):
            if due.isdisjoint(found := await read_stream(self._client, model.name)):
                break
            await asyncio.sleep(1)
        return found

    async def _find(self, slot: Slot) -> StreamModel | None:
        """The model of the existing stream with a name."""
        try:
            info = await api(self._client, f"STREAM.INFO.{slot.name}")
        except Refused:
            description = ""
        else:
            if not (description := info["config"].get("description")):
                raise Broken(f"the configuration of {slot.name} has changed: {info['config']}")
        models = {model.config["description"]: model for model in slot.models}
        for name, model in models.items():
            if name != description and model.created and not model.may_be_gone:
                raise Broken(f"stream {name} is gone; there is {description or 'none'}")
        if description and description not in models:
            raise Broken(f"stream {description} was deleted, and is there again")
        slot.models = [models[description]] if description else []
        for model in slot.models:
            # the crash has decided what was in doubt
            model.created, model.may_be_gone = True, False
            return model
        return None

    async def _publish_again(self, model: StreamModel, sent: Sent) -> None:
        """Publish a message again whose acknowledgement the crash prevented."""
        answer = await self._ask_to_store(model, sent)
        if answer is not None:
            self._totals.add("messages published again")
            if answer.get("duplicate") and not model.may_have_removed(sent, time.time()):
                raise Broken(f"message {answer['seq']} is not stored, but taken for a duplicate")

    # work

    def work(self, crowd: int = 0) -> None:
        """Start to use the streams.

        :param crowd: the number of further requests to keep under way.
        """
        for _ in range(crowd):
            self.start(self._crowd.ask_for_ever, 0.01)
        for slot in self._slots:
            self.start(self._consume, slot)
        for _ in range(PUBLISHERS):
            self.start(self._publish)
        # the crowd needs streams that last
        self.start(self._administer, 1.0 if crowd else 0.2)

    async def _publish(self) -> None:
        while True:
            slot = self._chance.choice(self._slots)
            if not slot.models:
                await asyncio.sleep(0.01)
                continue
            count = self._chance.choice((1, 1, 1, 5, 30))
            takes_batches = slot.models[-1].created and slot.models[-1].config["allow_atomic"]
            if takes_batches and self._chance.random() < self._batches:
                # before that, the first messages could be lost
                await self._publish_batch(slot.models[-1], self._chance.choice((5, 30)))
                continue
            await asyncio.gather(*(self._publish_one(slot.models[-1]) for _ in range(count)))
            await asyncio.sleep(self._chance.uniform(0, self._pause))

    async def _publish_batch(self, model: StreamModel, count: int) -> None:
        """Publish messages that must be stored together."""
        # the more messages are in the first sectors, the likelier a power failure separates them
        batch = [self._new_message(model, small=True) for _ in range(count)]
        model.batches.append(batch)
        name = f"batch {self._number}"
        for number, sent in enumerate(batch, 1):
            headers = {"Nats-Batch-Id": name, "Nats-Batch-Sequence": str(number)}
            if number < count:
                await self._client.publish(sent.subject, sent.payload, headers=headers)
                continue
            headers["Nats-Batch-Commit"] = "1"
            try:
                answer = await ask(self._client, sent.subject, sent.payload, headers)
            except Refused as error:
                # a batch is incomplete if the disk was full for one of its first messages
                if error.code not in (0, 10023, 10077, *[10176] * self._faulty):
                    raise Broken(f"a batch was refused: {error}") from None
                for each in batch:
                    each.never = each.never or (not self._faulty and not each.seq)
                return
            except Unanswered:
                if not model.may_be_gone:
                    raise
                return
            model.see_batch(answer["seq"], batch, "acknowledged with its batch")
            self._totals.add("batches acknowledged")

    def _new_message(self, model: StreamModel, *, small: bool = False) -> Sent:
        """Return a message that will be published now.

        :param small: whether it has no long payload, and no id.
        """
        self._number += 1
        now = time.time()
        name = f"{model.config['description']} {now:.6f} {self._number}"
        size = 0 if small else self._chance.choice((0, 20, 100, 100, 1000, 5000))
        payload = f"{name};".encode().ljust(48 + size, b".")
        subject = f"{model.config['description']}.{self._chance.randrange(SUBJECTS)}"
        key = name if not small and self._number % 2 else ""
        return model.publish(subject, payload, key, now)

    async def _publish_one(self, model: StreamModel) -> None:
        sent = self._new_message(model)
        answer = await self._ask_to_store(model, sent)
        if answer is None:
            return
        self._totals.add("messages acknowledged")
        if answer.get("duplicate"):
            raise Broken(f"a new message was taken for a duplicate of {answer['seq']}")
        if sent.key and "max_age" not in model.config and self._chance.random() < 0.05:
            again = await self._ask_to_store(model, sent)
            if again is not None and not again.get("duplicate"):
                raise Broken(f"a duplicate of {answer['seq']} was stored as {again['seq']}")
            self._totals.add("duplicates recognized")

    async def _ask_to_store(self, model: StreamModel, sent: Sent) -> dict[str, Any] | None:
        """Publish a message; return the acknowledgement, ``None`` if it was refused."""
        headers = {"Nats-Msg-Id": sent.key} if sent.key else None
        self._waiting[sent] = _Waiting(model, self._answers, time.monotonic())
        try:
            answer = await ask(self._client, sent.subject, sent.payload, headers)
        except Refused as error:
            self._answers += 1
            del self._waiting[sent]
            self._totals.add("messages refused")
            if error.code not in (0, 10023, 10077):
                raise Broken(f"a message was refused: {error}") from None
            # a write that failed halfway may be found after a crash
            sent.never = sent.never or (not self._faulty and not sent.seq)
            return None
        except Unanswered:
            if not model.may_be_gone:
                raise
            # the stream was deleted before the message was on disk
            return None
        self._answers += 1
        del self._waiting[sent]
        how = "a duplicate" if answer.get("duplicate") else "acknowledged"
        model.see(answer["seq"], Found(sent.subject, sent.payload), how)
        return answer

    # consumers

    async def _consume(self, slot: Slot) -> None:
        """Create consumers of a stream, and use them until it is replaced."""
        while True:
            while not slot.models or not slot.models[-1].created:
                await asyncio.sleep(0.02)
            model = slot.models[-1]
            await self._push(model)
            receive = self._receiver(model, "pulls")
            inbox = self._client.new_inbox()
            await self._client.subscribe(inbox, cb=receive)
            await self._add_consumer(model, "pulls")
            body = json.dumps({"batch": 200, "no_wait": True}).encode()
            while slot.models and slot.models[-1] is model:
                subject = f"$JS.API.CONSUMER.MSG.NEXT.{model.name}.pulls"
                await self._client.publish(subject, body, reply=inbox)
                await asyncio.sleep(0.05)

    async def _push(self, model: StreamModel) -> None:
        if model.config.get("retention") != "workqueue":
            target = f"deliver.{model.config['description']}"
            await self._client.subscribe(target, cb=self._receiver(model, "pushed"))
            await self._add_consumer(model, "pushed", deliver_subject=target)

    async def _add_consumer(self, model: StreamModel, name: str, **more: object) -> None:
        config = {
            "durable_name": name,
            "ack_policy": "explicit",
            "ack_wait": int(ACK_WAIT * SECOND),
            **more,
        }
        subject = f"CONSUMER.CREATE.{model.name}.{name}"
        try:
            await api(self._client, subject, stream_name=model.name, config=config)
        except Refused as error:
            if error.code and not self._faulty and model.may_be_gone is False:
                raise Broken(f"consumer {name} was refused: {error}") from None
            raise

    def _receiver(self, model: StreamModel, name: str) -> Callable[[Msg], Awaitable[None]]:
        consumer = model.consumers.setdefault(name, ConsumerModel())

        async def receive(message: Msg) -> None:
            if message.reply:
                self.start(self._received, model, consumer, message)

        return receive

    async def _received(self, model: StreamModel, consumer: ConsumerModel, message: Msg) -> None:
        seq = int(message.reply.split(".")[5])
        sent = model.see(seq, Found(message.subject, message.data), "delivered")
        if not model.damaged:
            consumer.receive(seq, time.time())
        self._totals.add("messages delivered")
        deed = self._chance.random()
        removes = model.config.get("retention") == "workqueue"
        if deed < 0.8:
            sent.may_be_gone |= removes
        if deed < 0.6:
            # the crash may come between the acknowledgement and its confirmation
            consumer.acknowledged.add(seq)
            try:
                await ask(self._client, message.reply, b"")
            except Unanswered:
                # there is no error answer for an acknowledgement that could not be stored
                if self._faulty or model.may_be_gone:
                    return
                raise
            consumer.confirmed[seq] = time.time()
            sent.removed |= removes
            self._totals.add("acknowledgements confirmed")
        elif deed < 0.8:
            consumer.acknowledged.add(seq)
            await self._client.publish(message.reply, b"")
        elif deed < 0.9:
            await self._client.publish(message.reply, b"-NAK")

    async def drain(self) -> None:
        """Use the consumers, and return when each has delivered all messages that it has to."""
        for slot in self._slots:
            self.start(self._consume, slot)
        left, deadline = -1, 0.0
        while missing := await self._undelivered():
            count = sum(map(len, missing.values()))
            if count != left:
                left, deadline = count, time.monotonic() + PATIENCE
            if self.broken is not None:
                return
            if time.monotonic() > deadline:
                some = {name: seqs[:10] for name, seqs in missing.items()}
                raise Broken(f"{count} messages were never delivered: {some}")
            await asyncio.sleep(0.2)

    async def expire(self) -> None:
        """Wait until all messages with a maximum age have expired."""
        for slot in self._slots:
            deadline = time.monotonic() + PATIENCE
            while (
                slot.kind == "aging" and slot.models and await read_stream(self._client, slot.name)
            ):
                if time.monotonic() > deadline:
                    raise Broken(f"the messages of stream {slot.name} do not expire")
                await asyncio.sleep(0.2)

    async def _undelivered(self) -> dict[str, list[int]]:
        """The messages that consumers still have to deliver, by consumer."""
        found = {}
        for slot in self._slots:
            for model in slot.models[-1:]:
                stored = await read_stream(self._client, slot.name)
                for name, consumer in model.consumers.items():
                    done = consumer.received | consumer.confirmed.keys() | consumer.acknowledged
                    if left := sorted(stored.keys() - done):
                        found[f"{model.config['description']} {name}"] = left
        return found

    # administration

    async def _administer(self, pause: float) -> None:
        """Delete and purge messages, replace streams, and let the disk fail."""
        deeds = (self._delete, self._delete, self._delete, self._purge, self._replace)
        while True:
            slot = self._chance.choice(self._slots)
            if not slot.models or not slot.models[-1].created:
                await self._create(slot.models[-1] if slot.models else slot.begin())
            elif self._chance.random() < self._faults:
                await self._fail()
            else:
                await self._chance.choice(deeds)(slot)
            exist = all(each.models for each in self._slots)
            await asyncio.sleep(self._chance.uniform(0, pause if exist else 0.05))

    async def _delete(self, slot: Slot) -> None:
        model = slot.models[-1]
        for _ in range(5):
            await self._crowd.delete(model)

    async def _purge(self, slot: Slot) -> None:
        with suppress(Refused):
            await self._crowd.purge(slot.models[-1])

    async def _replace(self, slot: Slot) -> None:
        """Delete a stream, and create another one with its name: at once, or later."""
        if self._chance.random() < 0.5:
            return
        old = slot.models[-1]
        old.may_be_gone = True
        deleting = asyncio.ensure_future(api(self._client, f"STREAM.DELETE.{slot.name}"))
        if self._chance.random() < 0.5:
            await asyncio.wait([deleting])
        else:
            # the request is sent before the next one
            await asyncio.sleep(0)
        await self._create(slot.begin())
        try:
            await deleting
        except Refused:
            return
        slot.models.remove(old)
        self._totals.add("streams deleted")

    async def _create(self, model: StreamModel) -> None:
        try:
            await api(self._client, f"STREAM.CREATE.{model.name}", **model.config)
        except Refused as error:
            if error.code not in (10023, 10049, 10058, 10077) or not self._faulty:
                raise Broken(f"stream {model.name} was refused: {error}") from None
            return
        model.created = True
        self._totals.add("streams created")

    async def _fail(self) -> None:
        """Let the disk be full for a while, or let some calls fail."""
        self._faulty = True
        fault = self._chance.choice(("full", "full", "write", "sync"))
        if fault == "full":
            self._control.full = 1
            self._totals.add("times the disk was full")
            await asyncio.sleep(self._chance.uniform(0.05, 0.5))
            self._control.full = 0
        elif fault == "write":
            self._control.failing_writes = self._chance.randint(1, 3)
            self._totals.add("failed writes", self._control.failing_writes)
        else:
            self._control.failing_syncs = 1
            self._totals.add("failed syncs")
