"""A server with random streams that crashes again and again, and must keep its promises."""

from __future__ import annotations

import asyncio
import os
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from random import Random
from typing import NamedTuple
from urllib.error import HTTPError
from urllib.request import urlopen

import nats
from nats.errors import Error as NatsError

from pubsub.testing import child
from pubsub.testing.child import ServerFailed
from pubsub.testing.logged import logged_exception
from tests.crash.child import CrashServer
from tests.crash.clients import KINDS, Clients, Slot, Totals
from tests.crash.lab import Broken
from tests.crash.recording import Storage
from tests.crash.requests import PATIENCE
from tests.support.databases import database
from tests.support.ports import free_port

__all__ = ["BACKENDS", "ROUTERS", "Plan", "Scenario"]

ROUTERS = ("native", "python")
BACKENDS = ("file", "file", "sqlite")
#: The files whose modification is an interesting moment for a crash: joined segments, the indexes
#: of segments, the journal, deleted streams, packed segments, lists of messages to erase.
_FATAL = (b"", b"", b".new", b".hint", b".journal", b"/deleted", b".log", b".pack", b".erase")
#: the beginning of a payload
_NAME = re.compile(rb"S\d+\.\d+ \d+\.\d{6} \d+(?=;)")


class Plan(NamedTuple):
    """What a scenario does.

    :ivar fault: one of :data:`tests.crash.server.FAULTS`.
    :ivar crashes: how often the server crashes.
    :ivar seconds: how long it works at most until it crashes.
    :ivar regular: whether it always works for that long, and never crashes at its start.
    :ivar delay: the longest duration of a sync, in microseconds.
    :ivar pause: see :class:`~tests.crash.clients.Clients`.
    :ivar faults: the same.
    :ivar batches: the same.
    :ivar kinds: the streams, see :data:`~tests.crash.clients.KINDS`.
    :ivar decay: the probability of a changed bit before a start.
    :ivar decaying: the ends of the names of files in which a bit may change.
    :ivar encrypted: whether the store is encrypted.
    :ivar compressed: whether the streams are compressed.
    :ivar archived: whether older segments are moved to an archive.
    :ivar crowd: the number of further requests that are under way at all times. With any, segments
        are so small that the work on them never rests.
    :ivar power: the share of power failures among the crashes.
    :ivar goals: names of totals. While one is zero, further and longer rounds follow.
    :ivar tears: whether each power failure tears the writes that are not synced.
    """

    seed: int
    router: str = "native"
    backend: str = "file"
    fault: str = "-"
    crashes: int = 6
    seconds: float = 3.0
    regular: bool = False
    delay: int = 3000
    pause: float = 0.04
    faults: float = 0.05
    batches: float = 0.2
    kinds: Sequence[str] = tuple(KINDS)
    decay: float = 0.0
    decaying: tuple[str, ...] = (".log", ".hint")
    encrypted: bool = False
    compressed: bool = False
    archived: bool = False
    crowd: int = 0
    power: float = 0.7
    goals: Sequence[str] = ()
    tears: bool = False


class Scenario:
    """One server and its disk.

    :param directory: an empty directory.
    :param library: the recorder.
    """

    def __init__(self, directory: Path, library: Path, plan: Plan, totals: Totals) -> None:
        self.plan = plan
        self.totals = totals
        self.chance = Random(plan.seed)
        self.storage = Storage(directory / "disk", library)
        self.storage.control.delay = plan.delay
        self.storage.control.ignored_syncs = plan.fault == "ignores syncs"
        options = {"compression": "s2"} if plan.compressed else {}
        # only the file store has async streams
        kinds = ["short" if it == "async" and plan.backend != "file" else it for it in plan.kinds]
        self.slots = [Slot(f"S{number}", kind, options) for number, kind in enumerate(kinds)]
        self._failed_syncs = totals.get("failed syncs", 0)
        variables = self.storage.environment | ({"PUBSUB_CROWDED": "1"} if plan.crowd else {})
        root, options = self.storage.root, ""
        if plan.backend == "postgresql":
            # each start copies the streams from the database, so there are no disks to simulate
            root = directory / "copies"
            options = f', backend_options {{ url: "{database().new_schema()}" }}'
        if plan.archived:
            self.storage.make_directory(f"{root}/archive")
            self.storage.sync_all()
            self.storage.restore()
            options += f', archive {{ options {{ path: "{root}/archive" }}, keep: 20K }}'
        config = (
            f'jetstream {{ store_dir: "{root}", backend: {plan.backend}{options}'
            f"{', key: secret' if plan.encrypted else ''}\n"
            f'limits {{ batch {{ timeout: "{PATIENCE:g}s" }} }} }}\n'
            f"authorization {{ timeout: {PATIENCE:g} }}\n"
            f'write_deadline: "{PATIENCE:g}s"\n'
        )
        child.START_TIMEOUT = child.STOP_TIMEOUT = PATIENCE
        # between two starts, the kernel could give a port of its own choice to another socket
        flags = ["--router", plan.router, "-p", str(free_port()), "-m", str(free_port())]
        self.server = CrashServer(directory, config, flags, variables=variables, fault=plan.fault)
        self._log_end = 0
        #: whether the test has killed the server, rather than the recorder
        self._killed = False
        #: whether a bit was changed
        self._decayed = False
        #: the memory of the server before each crash
        self.memory: list[int] = []

    def run(self, progress: Callable[[], object] = lambda: None) -> None:
        """Let the server work and crash repeatedly.

        :raises Broken: it did not keep a promise.
        """
        try:
            for _ in range(self.plan.crashes):
                self._live()
                progress()
            self._reach_goals()
            self._start()
            asyncio.run(self._connected(self._finish))
            self._stop()
            self._check_erased()
        except ServerFailed as error:
            raise Broken(f"the server failed: {str(error)[-3000:]}") from None
        finally:
            self.server.kill()

    # the life of the server

    def _start(self) -> None:
        for path in self.server.directory.glob("*.ports"):
            # a later server may get the same process id
            path.unlink()
        self.server.start()

    def _live(self) -> None:
        """Start the server, let it work, and let it crash."""
        control = self.storage.control
        planned = 1.0 if self.plan.regular else self.chance.random()
        control.calls_left = 0
        if planned < 0.4:
            control.fatal = self.chance.choice(_FATAL)
            control.calls_left = int(self.chance.expovariate(1 / 60)) + 1
        elif planned < 0.55:
            self.server.kill_at_start(self.chance.uniform(0.0, 0.2))
            self._crash("crashes at the start")
            return
        elif planned < 0.55 + self.plan.decay:
            self._decay()
        expected = control.calls_left > 0
        self._killed = False
        try:
            self._start()
            asyncio.run(self._connected(self._work))
        except (ServerFailed, NatsError, OSError) as error:
            if not expected or control.calls_left:
                raise Broken(f"the server failed: {str(error)[-3000:]}") from None
        if not self._killed and (not expected or control.calls_left):
            raise Broken(f"the server ended by itself: {self.server.log[-3000:]}")
        self._crash("crashes at work")

    def _reach_goals(self) -> None:
        """On a busy machine, each planned crash may come before the clients have got anywhere."""
        end = time.monotonic() + PATIENCE / 5
        while not all(map(self.totals.get, self.plan.goals)) and time.monotonic() < end:
            self.plan = self.plan._replace(regular=True, seconds=self.plan.seconds + 1)
            self._live()

    def _decay(self) -> None:
        """Stop the server regularly, and change one bit of a file."""
        self._start()
        self._stop()
        files = [
            (path, file)
            for path, file in self.storage.tree.items()
            if file is not None and file.data and path.endswith(self.plan.decaying)
        ]
        if files:
            path, file = self.chance.choice(files)
            self.storage.damage(
                path, self.chance.randrange(len(file.data)), self.chance.randrange(8)
            )
            self.storage.restore()
            self.totals.add("changed bits")
            self._decayed = True
            name = Path(path).parent.name.partition(".")[0]
            for slot in self.slots:
                for model in slot.models:
                    model.damaged += slot.name == name and path.endswith(".log")

    def _crash(self, kind: str) -> None:
        """Kill the server, perhaps together with its machine."""
        self.server.kill()
        self.totals.add(kind)
        control = self.storage.control
        control.calls_left = control.full = control.failing_syncs = control.failing_writes = 0
        self._check_log()
        self.storage.catch_up()
        before, self._failed_syncs = self._failed_syncs, self.totals.get("failed syncs", 0)
        loses_cache = before < self._failed_syncs
        if self.chance.random() < self.plan.power:
            loses_cache = True
            self.storage.fail_power(self.chance, tears=self.plan.tears)
            self.totals.add("power failures")
        self.storage.restore()
        for slot in self.slots:
            for model in slot.models:
                model.may_be_gone |= not model.on_disk
                model.may_rewind |= model.is_async and loses_cache
                for consumer in model.consumers.values():
                    consumer.restarted()

    def _stop(self) -> None:
        """Stop the server regularly, and check the record of its disk."""
        self.server.stop()
        self._check_log()
        self.storage.catch_up()
        self.storage.check()

    def _check_erased(self) -> None:
        """Check that no file has an erased message. Other tests look into frames."""
        if self.plan.backend != "file" or self._decayed:
            return
        erased = {text for slot in self.slots for model in slot.models for text in model.erased}
        files = {path: bytes(file.data) for path, file in self.storage.tree.items() if file}
        for path, data in files.items():
            # the torn end of a log has messages that were never stored, and were published again
            is_used = "/cut-" not in path
            if is_used and (found := erased.intersection(_NAME.findall(data))):
                raise Broken(f"{path} has {len(found)} erased messages, such as {min(found)!r}")

    def _check_health(self) -> None:
        """Check that a server reports no problem after nothing but crashes."""
        try:
            urlopen(f"{self.server.http_url}/healthz", timeout=PATIENCE).close()
        except HTTPError as error:
            if not self._decayed:
                raise Broken(f"the server is not healthy: {error.read()!r}") from None

    def _check_log(self) -> None:
        new = self.server.log[self._log_end :]
        self._log_end += len(new)
        if found := logged_exception(new):
            raise Broken(f"the server has logged an exception: {found}")

    # clients

    async def _connected(self, use: Callable[[Clients], Awaitable[None]]) -> None:
        """Connect clients, and use them until that has ended, or the server has."""
        closed = asyncio.Event()
        # the tasks of nats.py complain about the end of the server
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)

        async def ignore(error: Exception) -> None:
            """Ignore errors, since the server is killed intentionally."""

        async def end() -> None:
            closed.set()

        client = await nats.connect(
            self.server.url,
            connect_timeout=int(PATIENCE),
            allow_reconnect=False,
            error_cb=ignore,
            closed_cb=end,
        )
        paces = self.plan.pause, self.plan.faults, self.plan.batches
        clients = Clients(
            client, self.slots, self.storage.control, self.chance, self.totals, *paces
        )
        using = asyncio.ensure_future(use(clients))
        closing = asyncio.ensure_future(closed.wait())
        await asyncio.wait({using, closing}, return_when=asyncio.FIRST_COMPLETED)
        ended = closed.is_set()
        closing.cancel()
        while not using.done():
            # see Clients.stop
            using.cancel()
            await asyncio.wait({using}, timeout=0.1)
        await clients.stop()
        await client.close()
        (result,) = await asyncio.gather(using, return_exceptions=True)
        if clients.broken is not None:
            raise clients.broken
        if isinstance(result, Exception) and not ended:
            raise result

    async def _work(self, clients: Clients) -> None:
        """Use the streams for a random time, and kill the server."""
        await clients.check()
        self._check_health()
        clients.work(self.plan.crowd)
        share = 1.0 if self.plan.regular else self.chance.uniform(0.1, 1.0)
        end = time.monotonic() + share * self.plan.seconds
        while time.monotonic() < end and clients.broken is None:
            await asyncio.sleep(0.05)
        if self.server.running:
            self.memory.append(self._memory())
            self._killed = True
            self.server.kill()

    def _memory(self) -> int:
        """The memory of the server in bytes."""
        fields = Path(f"/proc/{self.server.pid}/statm").read_text().split()
        return int(fields[1]) * os.sysconf("SC_PAGESIZE")

    async def _finish(self, clients: Clients) -> None:
        """Check what is left after the last crash."""
        await clients.check()
        self._check_health()
        await clients.drain()
        await clients.expire()
