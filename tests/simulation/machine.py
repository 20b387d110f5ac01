"""A machine with a disk, and the processes of the server that run on it one after the other."""

from __future__ import annotations

import errno
import math
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.config.build import configure
from pubsub.errors import PubSubError
from pubsub.server import PubSubServer
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.world import START
from tests.simulation.scheduler import Reactor
from tests.support.disk import Crash, TestDisk

if TYPE_CHECKING:
    from tests.simulation.network import Network

__all__ = ["READS", "SYNCS", "WRITES", "Machine", "Process"]

READS = "open", "read", "map", "list"
WRITES = "write", "append", "replace", "allocate", "truncate", "rename", "remove", "make_directory"
SYNCS = "sync", "sync_directory"


class _Disk(TestDisk):
    """:ivar is_full: whether no file can grow. With ``free``, overwriting fails, too."""

    is_full = False

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        room = max(self.size(descriptor) - offset, 0) if self.is_full else len(data)
        super().write(descriptor, data[:room], offset)
        if room < len(data):
            raise OSError(errno.ENOSPC, "No space left on device")

    def free_bytes(self, path: str) -> int:
        free = super().free_bytes(path)
        return 0 if self.is_full else free


class Process(Reactor):
    """One run of a server.

    :ivar entropy: replaces the randomness of the operating system.
    :ivar has_halted: whether it has ended within a call of the disk.
    :ivar at_end: called when the process has ended.
    """

    server: PubSubServer
    is_stopping = has_halted = False

    def __init__(self, machine: Machine) -> None:
        super().__init__(machine.network.scheduler)
        self.machine = machine
        self.entropy = Random(self.scheduler.chance.getrandbits(64))
        self.jump(self.entropy.uniform(0, 1000))
        self.at_end: list[Callable[[], object]] = []

    def call_disk(self, name: str, *arguments: Any, **named: Any) -> Any:
        """Do an operation of the disk, unless the machine stops at it."""
        if not self.is_alive and name == "close":
            # also when a generator of the process is collected
            return None
        if not self.is_alive:
            raise Crash(name)
        if name in self.machine.slow_operations and self.scheduler.running is self:
            target = arguments[0]
            path = target if isinstance(target, str) else self.machine.disk._open[target][0]
            if self.machine.disk_seconds(path):
                self.slow_calls.append(partial(self.machine.disk_seconds, path))
        try:
            return getattr(self.machine.disk, name)(*arguments, **named)
        except Crash:
            self.has_halted = True
            self.machine.halt()
            raise


class Machine:
    """One server of a cluster, over all its restarts.

    :ivar config: the text of its configuration, which the next start reads.
    :ivar volume: its disk while that is unmounted.
    :ivar skew: seconds by which its wall clock is wrong.
    :ivar processes: all so far. They are kept so that no finalizer runs at an unseeded moment.
    """

    def __init__(self, name: str, address: str, config: str, network: Network) -> None:
        self.name = name
        self.address = address
        self.config = config
        self.network = network
        self.disk = _Disk()
        self.volume: _Disk | None = None
        self.skew = 0.0
        self._slowness = 0.0, ""
        self.slow_operations: Sequence[str] = ()
        self.processes: list[Process] = []
        #: what happens at the disk's ``last_call``
        self.halt: Callable[[], None] = self.power_cut

    def __repr__(self) -> str:
        return self.name

    @property
    def process(self) -> Process:
        """The present process, or the last one."""
        return self.processes[-1]

    @property
    def server(self) -> PubSubServer:
        """The server of :attr:`process`."""
        return self.process.server

    @property
    def meta(self) -> Any:
        """Its member of the meta group; ``None`` before it is clustered."""
        return self.server.part("jetstream").meta  # type: ignore[attr-defined]

    @property
    def is_up(self) -> bool:
        """Whether the server runs, or is paused."""
        return bool(self.processes) and self.process.is_alive

    @property
    def is_ready(self) -> bool:
        """Whether the server accepts clients."""
        return self.is_up and not self.server.not_ready()

    @property
    def is_stopping(self) -> bool:
        """Whether the server is shutting down."""
        return self.is_up and self.process.is_stopping

    def wall(self) -> int:
        """Nanoseconds since 1970."""
        return START + round((self.network.scheduler.now + self.skew) * 1e9)

    def start(self, *, may_refuse: bool = False) -> str:
        """Start the server, which must be down; return the reason if it refuses at once.

        :param may_refuse: whether that is expected. Otherwise it is logged as a failure.
        """
        assert not self.is_up
        self.network.powered.add(self.address)
        self.network.retransmit()
        process = Process(self)
        self.processes.append(process)
        options = configure(text=self.config, flags={"dont_listen": True}).options
        reasons = []

        def refused(failure: Any) -> None:
            if process.is_alive:
                reasons.append(failure.getErrorMessage())
                if not may_refuse or not failure.check(PubSubError, StoreFailed):
                    Logger().failure("The server has not started", failure)
                self.crash()

        def opened(_: object) -> None:
            self.disk.is_guarded = True

        self.disk.is_guarded = False
        with process.entered():
            process.server = PubSubServer(options, process, on_stopped=self.crash)
            # the budget of the router's turns is measured in real time
            process.server.router.share_turns(None)
            process.server.open().addCallbacks(opened, refused)
        return "".join(reasons)

    def stop(self, *, gently: bool = False) -> None:
        """Begin to shut the server down, as SIGTERM does; or enter lame duck mode."""
        self.process.is_stopping = True
        self.process.arrive(self.server.enter_lame_duck if gently else self.server.shutdown)

    def crash(self) -> None:
        """Kill the process. What it has written stays in the machine's cache."""
        self._end(silently=False)
        self.disk.kill()

    def power_cut(self) -> None:
        """Stop the machine. What was not synced is lost, or torn."""
        self.network.powered.discard(self.address)
        self._end(silently=True)
        self.disk.crash(self.network.scheduler.chance)

    def crash_at(self, calls: int, *, power: bool = True) -> None:
        """Cut the power, or kill the process, at one of the next calls of the disk."""
        self.halt = self.power_cut if power else self.crash
        self.disk.last_call = self.disk.calls + calls

    def restart(self) -> None:
        """Start the server; kill it first if it runs."""
        if self.is_up:
            self.crash()
        self.start()

    def wipe(self) -> None:
        """Kill the process, and replace the disk by an empty one."""
        self.crash()
        self.disk = _Disk()

    def unmount(self) -> None:
        """Like :meth:`wipe`, but keep the disk for :meth:`mount`."""
        self.volume = self.volume or self.disk
        self.wipe()

    def mount(self) -> None:
        """Kill the process, and bring the unmounted disk back."""
        assert self.volume is not None
        self.crash()
        self.disk, self.volume = self.volume, None

    def slow_disk(
        self, operations: Sequence[str], seconds: float = math.inf, under: str = ""
    ) -> None:
        """Let these calls take so long, also those under way. By default they hang; 0 ends it.

        :param under: only those of paths that begin with this.
        """
        self.slow_operations, self._slowness = operations, (seconds, under)

    def slow_syncs(self, seconds: float = math.inf, under: str = "") -> None:
        """The same for syncs."""
        self.slow_disk(SYNCS, seconds, under)

    def disk_seconds(self, path: str) -> float:
        """The time that a slow call takes for a file or a directory."""
        seconds, under = self._slowness
        return seconds if path.startswith(under) else 0.0

    def pause(self, paused: bool = True) -> None:
        """Stop the process as SIGSTOP does, or let it go on."""
        self.process.pause(paused)

    def _end(self, *, silently: bool) -> None:
        if self.is_up:
            process = self.process
            process.is_alive = False
            self.network.process_ended(process, silently=silently)
            for ended in process.at_end:
                ended()
