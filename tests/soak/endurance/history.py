"""Makes an old stream: the gaps between its sequences are all that a backup shows of a history."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from nats.aio.client import Client
from nats.js.errors import APIError, NotFoundError

from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.wire.s2 import frames
from tests.support.patience import PATIENCE

_CHUNK = 60_000
_YEAR = 365 * 86400 * 10**9


class OldMessage(NamedTuple):
    sequence: int
    subject: str
    payload: bytes


async def restore(client: Client, config: dict[str, Any], messages: Sequence[OldMessage]) -> None:
    """Create a stream with messages of a year ago. It replaces that of an earlier attempt."""

    async def ask(subject: str, payload: bytes) -> dict[str, Any]:
        answer = json.loads((await client.request(subject, payload, PATIENCE)).data or b"{}")
        if "error" in answer:
            raise APIError.from_error(answer["error"])
        return answer

    with suppress(NotFoundError):
        await client.jetstream(timeout=PATIENCE).delete_stream(config["name"])
    first, last, then = messages[0].sequence, messages[-1].sequence, time.time_ns() - _YEAR
    state = {"messages": len(messages), "bytes": 0, "first_seq": first, "last_seq": last}
    entries = [
        ArchiveEntry(b"state.json", then, payload=json.dumps(state).encode()),
        *(ArchiveEntry(name.encode(), then + at, at, payload=data) for at, name, data in messages),
        END,
    ]
    archive = MAGIC + b"".join(map(pack_entry, entries))
    request = json.dumps({"config": config, "state": state}).encode()
    target = (await ask(f"$JS.API.STREAM.RESTORE.{config['name']}", request))["deliver_subject"]
    for at in range(0, len(archive), _CHUNK):
        await ask(target, frames(archive[at : at + _CHUNK], first=not at))
    await ask(target, b"")
