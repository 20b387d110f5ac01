"""Clients that keep requests of every kind under way for the same streams.

One request at a time cannot show that the work for one destroys the results of another.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from nats.aio.client import Client
from nats.aio.msg import Msg

from tests.crash.lab import Broken
from tests.crash.model import Found, Sent, StreamModel
from tests.crash.requests import Refused, api, back_up, read_stream

if TYPE_CHECKING:
    from tests.crash.clients import Slot, Totals

__all__ = ["Crowd"]

#: The number of messages from which on a stream is purged.
_WORTH_A_PURGE = 100


class Crowd:
    """Requests about existing streams. Each is sent in the turn in which its stream is chosen, so
    it never reaches a later stream with the same name.

    :param start: runs a function until the server ends.
    :param is_faulty: returns whether the disk has had a fault since the start of the server.
    """

    def __init__(
        self,
        client: Client,
        slots: list[Slot],
        chance: Random,
        totals: Totals,
        start: Callable[..., None],
        is_faulty: Callable[[], bool],
    ) -> None:
        self._client = client
        self._slots = slots
        self._chance = chance
        self._totals = totals
        self._start = start
        self._is_faulty = is_faulty

    async def ask_for_ever(self, pause: float) -> None:
        """Be one client of the crowd."""
        others = (self.purge, self.update, self.back_up, self.read, self.watch)
        while True:
            slot = self._chance.choice(self._slots)
            if slot.models and slot.models[-1].is_open:
                deed = self.delete if self._chance.random() < 0.95 else self._chance.choice(others)
                model = slot.models[-1]
                try:
                    await deed(model)
                except Refused as error:
                    if model.is_open and not self._is_faulty():
                        raise Broken(f"{deed.__name__} was refused: {error}") from None
            await asyncio.sleep(self._chance.uniform(0, pause))

    async def delete(self, model: StreamModel) -> None:
        """Delete some messages at once."""
        known = [*model.by_seq.values()]
        if self._chance.random() < 0.2:
            known = self._chance.sample(known, min(len(known), 60))
        else:
            # Most deletions thin out the same closed segments, which are joined while they go on.
            known = [sent for sent in known[-500:-50] if sent.seq % 4]
        left = [sent for sent in known if not sent.may_be_gone and not sent.absent][:40]
        if len(left) < 20:
            await asyncio.sleep(0.1)
            return
        chosen = self._chance.sample(left, self._chance.choice((1, 4, 20)))
        model.request_removal([sent.seq for sent in chosen])
        for sent in chosen:
            self._start(self._delete, model, sent)
        await asyncio.sleep(0.02)

    async def _delete(self, model: StreamModel, sent: Sent) -> None:
        if not model.is_open:
            return
        erase = self._chance.random() < 0.6
        try:
            await api(
                self._client, f"STREAM.MSG.DELETE.{model.name}", seq=sent.seq, no_erase=not erase
            )
        except Refused:
            # it was removed before, or the disk is full
            return
        model.confirm_removal([sent.seq])
        if erase:
            model.erased.add(sent.payload.partition(b";")[0])
        self._totals.add("messages erased" if erase else "messages deleted")

    async def purge(self, model: StreamModel) -> None:
        """Purge a subject, or the oldest messages."""
        # a stream that is empty all the time has nothing to lose
        if sum(not sent.may_be_gone for sent in model.by_seq.values()) < _WORTH_A_PURGE:
            return
        if self._chance.random() < 0.7:
            subject = self._chance.choice([*model.by_seq.values()]).subject
            request: dict[str, object] = {"filter": subject}
            chosen = [seq for seq, sent in model.by_seq.items() if sent.subject == subject]
            doubtful = [sent for sent in model.sent.values() if sent.subject == subject]
        else:
            last = self._chance.choice([*model.by_seq])
            request = {"seq": last}
            chosen = [seq for seq in model.by_seq if seq < last]
            # a message without an acknowledgement may have a lower sequence
            doubtful = [sent for sent in model.sent.values() if sent.seq < last]
        for sent in doubtful:
            sent.may_be_gone = True
        subject = str(request.get("filter", ""))
        model.purging.append(subject)
        try:
            await api(self._client, f"STREAM.PURGE.{model.name}", **request)
        finally:
            model.purging.remove(subject)
        model.confirm_removal(chosen)
        self._totals.add("purges")

    async def update(self, model: StreamModel) -> None:
        """Change the metadata; a compressed stream is compressed only at times."""
        model.revision += 1
        revision = model.revision
        config = {**model.config, "metadata": {"revision": str(revision)}}
        if "compression" in config and revision % 3 == 1:
            config["compression"] = "none"
        await api(self._client, f"STREAM.UPDATE.{model.name}", **config)
        model.confirmed_revision = max(model.confirmed_revision, revision)
        self._totals.add("updates")

    async def back_up(self, model: StreamModel) -> None:
        """Check a backup."""
        await self._check_copy(model, back_up, "backups")

    async def read(self, model: StreamModel) -> None:
        """Read all messages, while the others go on."""
        await self._check_copy(model, read_stream, "streams read at work")

    async def _check_copy(self, model: StreamModel, read: Callable[..., object], what: str) -> None:
        before = [sent for sent in model.by_seq.values() if not sent.absent]
        try:
            found: dict[int, Found] = await read(self._client, model.name)  # type: ignore[misc]
        except Broken:
            if model.is_open and not self._is_faulty():
                raise
            return
        state = (await api(self._client, f"STREAM.INFO.{model.name}"))["state"]
        # a failed write brings back messages that limits had removed, and lowers the last sequence
        if model.is_open and not model.damaged and not self._is_faulty():
            model.check_copy(found, before, state["last_seq"], time.time())
            self._totals.add(what)

    async def watch(self, model: StreamModel) -> None:
        """Read with a new consumer for a moment, and delete it."""
        if model.config.get("retention") == "workqueue":
            return

        async def see(message: Msg) -> None:
            seq = int(message.reply.split(".")[5])
            model.see(seq, Found(message.subject, message.data), "delivered")

        async def receive(message: Msg) -> None:
            if message.reply:
                self._start(see, message)

        inbox, name = self._client.new_inbox(), f"watch{self._chance.getrandbits(40)}"
        config = {"name": name, "ack_policy": "none", "deliver_subject": inbox}
        subscription = await self._client.subscribe(inbox, cb=receive)
        try:
            if model.is_open:
                subject = f"CONSUMER.CREATE.{model.name}.{name}"
                await api(self._client, subject, stream_name=model.name, config=config)
                await asyncio.sleep(self._chance.uniform(0, 0.1))
                await api(self._client, f"CONSUMER.DELETE.{model.name}.{name}")
                self._totals.add("short-lived consumers")
        finally:
            await subscription.unsubscribe()
