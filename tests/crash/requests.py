"""Requests to JetStream with the answers as JSON, and a reader for whole streams."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import NoRespondersError
from nats.errors import TimeoutError as NatsTimeout

from pubsub.jetstream.backups.archive import ArchiveReader
from pubsub.wire.s2 import S2Reader
from tests.crash.lab import Broken
from tests.crash.model import Found

__all__ = ["PATIENCE", "Refused", "Unanswered", "api", "ask", "back_up", "read_stream"]

#: Maximum seconds for an answer, and for a start of the server. On a busy machine, a long run with
#: a low priority may have to wait for minutes.
PATIENCE = 300.0
#: the number of messages in one answer
_PAGE = 500


class Refused(Exception):
    """The server answered with an error.

    :ivar code: the code of nats-server's ``errors.json``; 0 if there is no such stream.
    """

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"{text} ({code})")
        self.code = code


class Unanswered(Broken):
    """The server did not answer a request."""


async def ask(
    client: Client, subject: str, body: bytes, headers: dict[str, str] | None = None
) -> dict[str, Any]:
    """Send a request; return the fields of the answer.

    :raises Refused: the answer is an error.
    """
    try:
        answer = await client.request(subject, body, PATIENCE, headers=headers)
    except NoRespondersError:
        raise Refused(0, "no responders") from None
    except NatsTimeout:
        raise Unanswered(f"{subject} had no answer for {PATIENCE:g} seconds") from None
    fields: dict[str, Any] = json.loads(answer.data) if answer.data else {}
    if "error" in fields:
        error = fields["error"]
        raise Refused(error.get("err_code", -1), error.get("description", ""))
    return fields


async def api(client: Client, subject: str, **fields: object) -> dict[str, Any]:
    """Send a request to ``$JS.API.…``."""
    return await ask(client, f"$JS.API.{subject}", json.dumps(fields).encode() if fields else b"")


async def read_stream(client: Client, name: str) -> dict[int, Found]:
    """Read all messages of a stream, by sequence."""
    found: dict[int, Found] = {}
    while True:
        page = await _read_page(client, name, max(found, default=0) + 1)
        end = page.pop()
        for message in page:
            headers = message.headers or {}
            found[int(headers["Nats-Sequence"])] = Found(headers["Nats-Subject"], message.data)
        if (end.headers or {}).get("Nats-Num-Pending", "0") == "0":
            return found


async def back_up(client: Client, name: str) -> dict[int, Found]:
    """The messages in a backup of a stream, by sequence."""
    inbox = client.new_inbox()
    subscription = await client.subscribe(inbox)
    frames, entries, found = S2Reader(), ArchiveReader(), {}
    try:
        await api(client, f"STREAM.SNAPSHOT.{name}", deliver_subject=inbox, chunk_size=8192)
        while (chunk := await subscription.next_msg(PATIENCE)).data:
            for data in frames.feed(chunk.data):
                for entry in entries.feed(data):
                    if entry.seq:
                        found[entry.seq] = Found(entry.name.decode(), entry.payload)
            await client.publish(chunk.reply, b"")
    except NatsTimeout:
        raise Unanswered(f"the backup of {name} has stopped for {PATIENCE:g} seconds") from None
    finally:
        await subscription.unsubscribe()
    if not entries.is_complete:
        raise Broken(f"the backup of {name} is incomplete: {chunk.headers}")
    return found


async def _read_page(client: Client, name: str, seq: int) -> list[Msg]:
    """Read some messages; the last item is the status after them."""
    page: list[Msg] = []
    ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def receive(message: Msg) -> None:
        page.append(message)
        if "Status" in (message.headers or {}) and not ended.done():
            ended.set_result(None)

    inbox = client.new_inbox()
    subscription = await client.subscribe(inbox, cb=receive)
    body = json.dumps({"seq": seq, "batch": _PAGE}).encode()
    await client.publish(f"$JS.API.DIRECT.GET.{name}", body, reply=inbox)
    try:
        await asyncio.wait_for(ended, PATIENCE)
    except TimeoutError:
        raise Broken(f"stream {name} could not be read for {PATIENCE:g} seconds") from None
    await subscription.unsubscribe()
    status = (page[-1].headers or {})["Status"]
    if status == "503":
        raise Refused(0, "no responders")
    if status not in ("204", "404"):
        raise Broken(f"stream {name} cannot be read: {page[-1].headers}")
    return page
