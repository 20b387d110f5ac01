"""A connection that is made again, and work that is tried again, as after a change of leader."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING, TypeVar

from pubsub.admin.move.side import MoveFailed, connected
from pubsub.admin.terminal import print_line
from pubsub.jetstream import errors

if TYPE_CHECKING:
    from pubsub.admin.move.login import Endpoint
    from pubsub.admin.move.side import Side

__all__ = ["RunConnection"]

_T = TypeVar("_T")
#: Seconds before each retry. An election takes a few, and a server keeps the name of an aborted
#: restore for five.
_PAUSES = (0.2, 1.0, 2.0, 4.0, 8.0)
_PASSING = {
    0,
    errors.CLUSTER_NOT_AVAIL.number,
    errors.CLUSTER_NOT_LEADER.number,
    errors.STREAM_NAME_EXIST_RESTORE_FAILED.number,
    errors.STREAM_SNAPSHOT.number,
}


class RunConnection:
    """The connection of one run, for ``async with``."""

    def __init__(self, endpoint: Endpoint, command: str) -> None:
        self._endpoint, self._command = endpoint, command
        self._stack = AsyncExitStack()
        self._side: Side | None = None

    async def __aenter__(self) -> RunConnection:
        await self.side()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    async def side(self) -> Side:
        """Connect if necessary."""
        if self._side is None or not self._side.client.is_connected:
            await self._stack.aclose()
            connection = connected("the server", self._endpoint, self._command)
            self._side = await self._stack.enter_async_context(connection)
        return self._side

    async def attempt(self, label: str, work: Callable[[Side], Awaitable[_T]]) -> _T:
        """Do something, with retries after the errors that may pass.

        :raises MoveFailed: the last one.
        """
        for pause in _PAUSES:
            try:
                return await work(await self.side())
            except MoveFailed as error:
                if error.code not in _PASSING:
                    raise
                print_line(f"{label}: {error}; trying again")
            await asyncio.sleep(pause)
        return await work(await self.side())
