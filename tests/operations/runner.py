"""Runs rows on one deployment, and says whom each has hurt."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.operations.application import Application, connect
from tests.operations.deployment import Config, Deployment
from tests.operations.logins import KINDS, Crowd, Deciders
from tests.support.aio import until

#: the links that carry the application's messages
_VITAL = {"routes", "gateways", "leaf link"}
#: seconds between two checks of the links while clients are late
_GLANCE = 3.0


@dataclass(frozen=True)
class Row:
    """An action of an operator.

    :ivar closes: the groups of logins, and the kinds of links, that it has to close. The
        application pauses while links that it needs are closed, since plain messages are lost then.
    :ivar asks: the kinds of login that it has to check again with their service; no other may be.
    :ivar patches: its changes to configurations.
    """

    name: str
    act: Callable[[Runner], Awaitable[None]]
    closes: tuple[str, ...] = ()
    asks: tuple[str, ...] = ()
    patches: tuple[Config, ...] = ()


class Runner:
    """A deployment in use."""

    def __init__(self, deployment: Deployment, deciders: Deciders, go: str, cli: str) -> None:
        self.deployment = deployment
        self.deciders = deciders
        self.cli = cli
        self._go = go
        self.crowd = Crowd(deployment)
        self.application = Application(deployment, go)
        self._links: dict[str, set[tuple[str, int]]] = {}
        self._row = Row("the start", Runner.check)
        self._faults: list[str] = []

    async def start(self) -> None:
        await self._begin(is_first=True)
        await self.crowd.admit_newcomers()
        assert not self.application.faults, self.application.faults

    async def _begin(self, *, is_first: bool = False) -> None:
        await self.application.connect()
        await self.crowd.fill(is_first=is_first)
        await self.settle()
        await self.application.start()

    async def close(self) -> None:
        self.crowd.close()
        await self.application.close()

    async def settle(self) -> None:
        """Wait until all links are up, and have carried the subscriptions."""

        async def is_stable() -> bool:
            self._links = await self.deployment.links()
            counts = {kind: len(links) for kind, links in self._links.items()}
            if counts != self.deployment.link_counts():
                return False
            # Of two routes that were opened at the same time, one is closed again.
            await self.application.await_paths()
            return self._links == await self.deployment.links()

        await until(is_stable, "all links")

    async def run(self, row: Row) -> list[str]:
        """Return the faults of a row, and repair them, so that the next row shows only its own."""
        self._row, self._faults = row, []
        self.deciders.asked.clear()
        try:
            if _VITAL.isdisjoint(row.closes):
                self.application.stir()
            else:
                await self.application.pause()
            await row.act(self)
            await self.check()
        except Exception as error:  # noqa: BLE001 - the other rows still run
            self._faults.append(f"{type(error).__name__}: {error}")
        faults = self._faults + self.application.faults
        for kind, count in self.deciders.asked.items():
            if kind not in row.asks:
                faults.append(f"{kind}: the service was asked again {count} times")
        if faults:
            await self.application.close()
            self.application = Application(self.deployment, self._go)
            await self._begin()
        elif not KINDS.keys().isdisjoint(row.closes):
            await self.crowd.fill()
            await self.settle()
        return faults

    async def check(self) -> None:
        """Wait for the effects that the row names, and until all clients have made progress."""
        row = self._row
        for name in row.closes:
            await until(partial(self._is_closed, name), f"the end of {name}")
        for kind in row.asks:
            await until(partial(self._was_asked, kind), f"a new check of each login by {kind}")
        if not self._links.keys().isdisjoint(row.closes):
            before = self._links
            await self.settle()
            self._links |= {kind: before[kind] for kind in before if kind not in row.closes}
        await self._await_progress()
        losses = self.crowd.take_losses().items()
        self._faults += [f"{name}: {text}" for name, text in losses if name not in row.closes]
        now = await self.deployment.links()
        for kind, links in self._links.items():
            if lost := links - now[kind]:
                self._faults.append(f"{kind}: {len(lost)} of {len(links)} were closed")
        self._links = now

    async def _await_progress(self) -> None:
        work = [self.application.advance(), self.crowd.call(self.application.clients["n2"])]
        if not self.deciders.down:
            work.append(self.crowd.admit_newcomers())
        tasks = [asyncio.create_task(each) for each in work]
        while (await asyncio.wait(tasks, timeout=_GLANCE))[1]:
            # There is no point in waiting for the messages that a closed link has lost.
            now = await self.deployment.links()
            if any(links - now[kind] for kind, links in self._links.items()):
                break
        for task in tasks:
            if not task.cancel() and task.exception():
                self._faults.append(repr(task.exception()))

    async def _is_closed(self, name: str) -> bool:
        if name in self._links:
            return self._links[name].isdisjoint((await self.deployment.links())[name])
        return all(idle.closed for idle in self.crowd.groups[name].values())

    def _was_asked(self, kind: str) -> bool:
        remaining = [idle for idle in self.crowd.groups[kind].values() if not idle.closed]
        return self.deciders.asked[kind] >= len(remaining)


@asynccontextmanager
async def running(
    directory: Path, command: Sequence[str], go: str, cli: str
) -> AsyncIterator[Runner]:
    """Start the servers and all their clients."""
    async with AsyncExitStack() as stack:
        deciders = Deciders()
        deployment = Deployment(directory, command, await deciders.start_provider())
        stack.push_async_callback(deciders.close)
        await deployment.start(stack.enter_context(ExitStack()))
        service = await connect(deployment, "n2", "auth")
        stack.push_async_callback(service.close)
        await deciders.start_callout(service)
        runner = Runner(deployment, deciders, go, cli)
        stack.push_async_callback(runner.close)
        await runner.start()
        yield runner
