"""Requests to a cluster through any of its servers, which may be gone or have no leader."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from random import Random
from typing import Any, TypeVar

import nats
from nats.aio.client import Client
from nats.errors import Error as NatsError
from nats.errors import NoRespondersError

from tests.crash.lab import Broken
from tests.crash.requests import Refused

__all__ = ["Connections", "Unknown", "eventually"]

Result = TypeVar("Result")

#: Seconds until a client gives up a request.
TIMEOUT = 2.0
#: Seconds until a cluster without faults must work again, even on a busy machine.
RECOVERY = 120.0


class Unknown(Exception):
    """A request had no answer, and may have an effect at any later time."""


async def eventually(what: str, attempt: Callable[[], Awaitable[Result]]) -> Result:
    """Repeat an attempt until it is neither refused nor unanswered."""
    deadline = time.monotonic() + RECOVERY
    while True:
        try:
            return await attempt()
        except (Refused, Unknown) as error:
            if time.monotonic() > deadline:
                raise Broken(f"{what}: no success for {RECOVERY:g} seconds: {error!r}") from None
        await asyncio.sleep(0.1)


async def _ignore(error: Exception) -> None:
    """Ignore errors, since servers are killed intentionally."""


class Connections:
    """A client of each server. None reconnects by itself, which would send requests again."""

    def __init__(self, ports: Sequence[int], chance: Random, **credentials: str) -> None:
        self._ports = ports
        self._chance = chance
        self._credentials = credentials
        self._clients: dict[int, Client] = {}

    async def connect(self, numbers: Sequence[int]) -> None:
        """Connect to these servers, unless there is a connection."""
        for number in numbers:
            if number not in self._clients or not self._clients[number].is_connected:
                self._clients[number] = await nats.connect(
                    f"nats://127.0.0.1:{self._ports[number]}",
                    connect_timeout=int(RECOVERY),
                    allow_reconnect=False,
                    error_cb=_ignore,
                    **self._credentials,
                )

    async def close(self) -> None:
        for client in self._clients.values():
            with suppress(OSError):
                await client.close()

    def any(self, number: int | None = None) -> Client:
        """:raises Refused: there is no connection."""
        clients = [
            client
            for each, client in self._clients.items()
            if client.is_connected and number in (None, each)
        ]
        if not clients:
            raise Refused(0, "no connection")
        return self._chance.choice(clients)

    async def request(self, subject: str, body: bytes, headers=None, *, through=None):
        """Return the answer.

        :raises Refused: no server has received the request.
        """
        try:
            return await self.any(through).request(subject, body, TIMEOUT, headers=headers)
        except NoRespondersError:
            raise Refused(0, "no responders") from None
        except (NatsError, OSError) as error:
            raise Unknown(f"{subject}: {error!r}") from None

    async def ask(self, subject: str, body: bytes, headers=None, *, through=None) -> dict[str, Any]:
        """Return the fields of the answer.

        :raises Refused: it is an error.
        """
        answer = await self.request(subject, body, headers, through=through)
        fields = json.loads(answer.data) if answer.data else {}
        if error := fields.get("error"):
            raise Refused(error.get("err_code", -1), error.get("description", ""))
        return fields

    async def api(self, subject: str, /, *, through=None, **fields: object) -> dict[str, Any]:
        body = json.dumps(fields).encode() if fields else b""
        return await self.ask(f"$JS.API.{subject}", body, through=through)
