"""The process that starts the workers, and starts them again when they end.

It has no reactor, no log and no connections, so that it needs little memory and has little that can
fail. It forks each worker, gives it sockets for the port and for each other worker, and passes
signals on. Lines for the log are written by a worker.

A worker that ends is replaced at once; one that ends again and again, after growing pauses.
"""

from __future__ import annotations

import contextlib
import math
import os
import select
import signal
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.errors import ListenError, PubSubError
from pubsub.launch.workers.channel import Channel, channel_pair
from pubsub.launch.workers.check import check_workers, count_workers
from pubsub.launch.workers.place import WorkerPlace, WorkerStage
from pubsub.launch.workers.ports import WorkerPorts
from pubsub.launch.workers.reload import SharedReload
from pubsub.launch.workers.shared import SharedNumbers
from pubsub.process.identity import ServerIdentity
from pubsub.process.notify import notify_systemd, watchdog_seconds
from pubsub.runtime.text_files import read_file

if TYPE_CHECKING:
    from pubsub.config.flags import CommandLine
    from pubsub.config.options import Options
    from pubsub.process.early import EarlySignals

__all__ = ["Supervisor", "supervise"]

#: Signals that a worker receives as messages. It ignores the signals themselves, since a terminal
#: and systemd send them to all processes.
_SIGNALS = ("SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1", "SIGUSR2")
#: After these, workers are not started again. The last one begins lame duck mode.
_ENDING = ("SIGINT", "SIGTERM", "SIGUSR2")

#: Seconds of the first and of the longest pause before a worker is started that ended soon.
_FIRST_PAUSE = 0.5
_LONGEST_PAUSE = 30.0
#: A worker that has run for so many seconds is replaced at once.
_LONG = 10.0


@dataclass(eq=False)
class _Running:
    """A worker process."""

    index: int
    pid: int
    channel: Channel
    started: float
    stage: WorkerStage = WorkerStage.STARTING
    waiting: bool = False
    #: when it has sent a sign of life, ``inf`` before the first one
    seen: float = math.inf


def supervise(command_line: CommandLine, early: EarlySignals) -> tuple[WorkerPlace | None, int]:
    """Run the workers of a server until all have ended.

    :returns: ``None`` and the exit code; in a new worker, its place.
    :raises pubsub.errors.PubSubError: an option does not work with workers.
    """
    options = command_line.options
    assert options is not None
    check_workers(options)

    def read_again() -> Options:
        return command_line.load(read_file, os.environ).options

    try:
        ports = WorkerPorts(options)
    except ListenError as error:
        _log_refusal(options, options.places.located(error))
        return None, 1
    supervisor = Supervisor(options, count_workers(options), ports.bind, read_again)
    place = supervisor.run(early)
    return place, supervisor.code


def _log_refusal(options: Options, error: PubSubError) -> None:
    """Write to the server's log why it cannot start."""
    # The log of a running server is written by its workers.
    from twisted.logger import Logger

    from pubsub.logs.server_log import LogSettings, ServerLog

    log = ServerLog(LogSettings.from_options(options))
    log.begin()
    Logger().critical("{reason}", reason=error)
    log.close()


class Supervisor:
    """Starts and replaces the workers of one server.

    :param options: the configuration.
    :param count: the number of workers.
    :param bind: returns new sockets for a worker, see ``WorkerPlace.sockets``.
    :param read_options: reads the configuration again, for workers that start after a reload.
    """

    def __init__(
        self,
        options: Options,
        count: int,
        bind: Callable[[int], dict[str, socket.socket]],
        read_options: Callable[[], Options],
    ) -> None:
        self.options = options
        self.code = 0
        self._bind = bind
        self._reload = SharedReload(read_options)
        self._identity = ServerIdentity()
        self._numbers = SharedNumbers(count)
        self._workers: dict[int, _Running] = {}
        #: when to start a worker again, by its index
        self._due = dict.fromkeys(range(count), 0.0)
        self._pauses = dict.fromkeys(range(count), 0.0)
        self._count = count
        #: seconds of silence after which a worker is ended, if systemd watches the server
        self._silence = watchdog_seconds(os.environ, os.getpid()) / 2
        self._started = self._stopping = False
        self._log: list[str] = []
        self._wakeup, wakes = socket.socketpair()
        wakes.setblocking(False)
        self._wakes = wakes

    def run(self, early: EarlySignals) -> WorkerPlace | None:
        """Run until all workers have ended.

        :param early: signals that arrived before.
        :returns: ``None`` at the end; in a new worker, its place.
        """
        self._catch_signals()
        for number in early.pop_signals():
            self._signalled(signal.Signals(number).name)
        while self._workers or not self._stopping:
            place = self._start_due()
            if place is not None:
                return place
            if self._reload.wanted and not self._due and self._all_serve():
                self._reload.begin([worker.channel for worker in self._workers.values()])
            self._wait()
            self._end_silent()
        return None

    # signals

    def _catch_signals(self) -> None:
        signal.set_wakeup_fd(self._wakes.fileno())
        for name in (*_SIGNALS, "SIGCHLD"):
            signal.signal(getattr(signal, name), _ignore)

    def _signalled(self, name: str) -> None:
        if name == "SIGHUP":
            self._reload.wanted = True
            return
        if name in _ENDING:
            self._stopping = True
        self._send_all({"do": "signal", "name": name})

    # starting

    def _start_due(self) -> WorkerPlace | None:
        """Start the workers whose time has come; return the place of a new one in its process."""
        now = time.monotonic()
        due = [index for index, when in self._due.items() if when <= now and not self._stopping]
        running = list(self._workers.values())
        for index in due:
            place = self._fork(index)
            if place is not None:
                return place
            del self._due[index]
        for index in due:
            new = self._workers[index]
            for worker in running:
                self._connect(new, worker)
            running.append(new)
        for index in due:
            self._workers[index].channel.send({"do": "connected"})
        return None

    def _fork(self, index: int) -> WorkerPlace | None:
        own, other = channel_pair()
        sockets = self._bind(index)
        # Between the fork and the change of the handlers, a signal would reach the wrong process.
        signal.pthread_sigmask(signal.SIG_BLOCK, _numbers())
        pid = os.fork()
        if pid:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, _numbers())
            other.close()
            for each in sockets.values():
                each.close()
            self._workers[index] = _Running(index, pid, own, time.monotonic())
            return None
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _numbers())
        self._close_all(own)
        if not index and "LISTEN_PID" in os.environ:
            # the first worker has the sockets from systemd that entries of ``listen`` refer to
            os.environ["LISTEN_PID"] = str(os.getpid())
        return WorkerPlace(
            index=index,
            supervisor=os.getppid(),
            channel=other,
            identity=self._identity,
            numbers=self._numbers,
            options=self.options,
            sockets={name: each.detach() for name, each in sockets.items()},
            announces=not index and not self._started,
            pulse=self._silence / 4,
        )

    def _close_all(self, own: Channel) -> None:
        """Close the supervisor's sockets in a new worker."""
        own.close()
        self._wakeup.close()
        self._wakes.close()
        for worker in self._workers.values():
            worker.channel.close()

    def _connect(self, one: _Running, other: _Running) -> None:
        """Connect two workers with a route."""
        ends = socket.socketpair()
        for worker, end, dialled in ((one, ends[0], True), (other, ends[1], False)):
            worker.channel.send({"do": "connect", "dialled": dialled}, [end.fileno()])
            end.close()

    def _reconnect(self, one: _Running, pid: int) -> None:
        """Replace a route that was lost although both workers are running: one of them was too
        slow."""
        for other in self._workers.values():
            if other.pid == pid and not self._stopping:
                self._connect(one, other)

    # messages and ends

    def _wait(self) -> None:
        """Handle the next events."""
        poll = select.poll()
        poll.register(self._wakeup, select.POLLIN)
        workers = {worker.channel.fileno(): worker for worker in self._workers.values()}
        for descriptor in workers:
            poll.register(descriptor, select.POLLIN)
        timeout = None
        if self._due and not self._stopping:
            timeout = max(0.0, min(self._due.values()) - time.monotonic()) * 1000 + 1
        if self._silence:
            timeout = min(timeout or math.inf, self._silence * 250)
        for descriptor, _ in poll.poll(timeout):
            if descriptor in workers:
                self._read(workers[descriptor])
            else:
                for number in self._wakeup.recv(64):
                    if number != signal.SIGCHLD:
                        self._signalled(signal.Signals(number).name)

    def _read(self, worker: _Running) -> None:
        received = worker.channel.receive()
        if received is None:
            self._ended(worker)
            return
        message, _ = received
        worker.seen = time.monotonic() if self._silence else math.inf
        if message["do"] == "arrived":
            worker.stage, worker.waiting = WorkerStage(message["stage"]), True
            self._pass()
        elif message["do"] == "reload":
            self._reload.wanted = True
        elif message["do"] == "reconnect":
            self._reconnect(worker, message["pid"])
        elif message["do"] == "notify":
            # The server can serve clients all the same.
            with contextlib.suppress(OSError):
                notify_systemd(message["address"], message["text"])
        elif message["do"] == "prepared":
            self._prepared(worker, message["refusal"], message["digest"])

    def _all_serve(self) -> bool:
        return all(worker.stage >= WorkerStage.SERVING for worker in self._workers.values())

    def _prepared(self, worker: _Running, refusal: str, digest: str) -> None:
        """Handle the answer of a worker to a reload."""
        applied = self._reload.answered(worker.channel, refusal, digest)
        if applied is not None:
            self.options = applied

    def _end_silent(self) -> None:
        """End workers that hang. SIGABRT writes their stacks to the log."""
        if self._stopping:
            return
        now = time.monotonic()
        for worker in self._workers.values():
            silent = now - worker.seen
            if silent > self._silence * 1.5:
                os.kill(worker.pid, signal.SIGKILL)
            elif silent > self._silence:
                os.kill(worker.pid, signal.SIGABRT)

    def _pass(self) -> None:
        """Let workers continue that have waited for all others."""
        if not self._workers or (len(self._workers) < self._count and not self._started):
            return
        lowest = min(worker.stage for worker in self._workers.values())
        for worker in self._workers.values():
            early = self._started and worker.stage < WorkerStage.LEFT
            if worker.waiting and (worker.stage <= lowest or early):
                worker.waiting = False
                worker.channel.send({"do": "pass", "stage": worker.stage})
        self._started = self._started or lowest >= WorkerStage.SERVING

    def _ended(self, worker: _Running) -> None:
        """Plan the successor of a worker that has ended."""
        self._prepared(worker, "", "")
        worker.channel.close()
        _, status = os.waitpid(worker.pid, 0)
        del self._workers[worker.index]
        code = os.waitstatus_to_exitcode(status)
        if self._stopping:
            self.code = self.code or max(code, 0)
            self._pass()
            return
        if not self._started:
            # the reason is in the log
            self.code, self._stopping = 1, True
            self._send_all({"do": "signal", "name": "SIGTERM"})
            return
        now = time.monotonic()
        pause = self._pauses[worker.index]
        if now - worker.started > _LONG:
            pause = 0.0
        self._due[worker.index] = now + pause
        self._pauses[worker.index] = min(max(2 * pause, _FIRST_PAUSE), _LONGEST_PAUSE)
        how = f"was ended by {signal.Signals(-code).name}" if code < 0 else f"ended with {code}"
        self._write_log(f"Worker {worker.index} ({worker.pid}) {how}: starting it again")

    def _write_log(self, text: str) -> None:
        self._log.append(text)
        writer = next(iter(self._workers.values()), None)
        if writer is not None:
            for line in self._log:
                writer.channel.send({"do": "log", "text": line})
            self._log.clear()

    def _send_all(self, message: dict[str, Any]) -> None:
        for worker in self._workers.values():
            worker.channel.send(message)


def _numbers() -> set[int]:
    return {int(getattr(signal, name)) for name in (*_SIGNALS, "SIGCHLD")}


def _ignore(number: int, frame: object) -> None:
    """Do nothing: the number is read from the wakeup socket, and workers get a message."""
