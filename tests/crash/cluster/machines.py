"""Clustered servers, each with a recorded disk, that can crash, stop, and lose or damage files."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Callable
from pathlib import Path
from random import Random

from pubsub.testing.logged import logged_exception
from pubsub.testing.relays import RouteRelays
from tests.crash.child import CrashServer
from tests.crash.lab import Broken
from tests.crash.recording import Storage
from tests.support.ports import free_port

__all__ = ["Machine", "create_machines"]


class Machine:
    """One server and its disk.

    :param cluster: the members of its block ``cluster``.
    :param jetstream: further members of its block ``jetstream``.
    """

    def __init__(
        self, number: int, directory: Path, library: Path, cluster: str, jetstream: str
    ) -> None:
        directory.mkdir()
        self.number, self.name = number, f"n{number}"
        self.storage = Storage(directory / "disk", library)
        self.storage.control.delay = 3000
        self.port = free_port()
        config = f"""
            server_name: {self.name}
            cluster {{ name: test, {cluster} }}
            jetstream {{ store_dir: "{self.storage.root}", {jetstream} }}
            accounts {{ SYS {{ users: [{{ user: system, password: p }}] }} }}
            system_account: SYS
        """
        flags = ["-p", str(self.port), "-m", str(free_port())]
        self.server = CrashServer(directory, config, flags, variables=self.storage.environment)
        #: whether it should be running
        self.is_up = False
        #: whether a fault has damaged a journal, which fails the health until a repair
        self.needs_repair = False
        #: whether damage may have cost the entries that made a single stream a replica again
        self.may_set_aside = False

    def start(self) -> None:
        """Start or continue the server."""
        if self.is_up:
            self.check()
            os.kill(self.server.pid, signal.SIGCONT)
            return
        self.storage.restore()
        self.server.start()
        self.is_up = True

    def pause(self) -> None:
        if self.is_up:
            os.kill(self.server.pid, signal.SIGSTOP)

    def kill(self) -> None:
        """End the process at once. Call :meth:`settle` after it."""
        self.check()
        self.is_up = False
        self.server.kill()

    def stop(self) -> None:
        """End the process regularly. Call :meth:`settle` after it."""
        self.is_up = False
        self.server.stop()

    def settle(self, power_cut: Random | None = None) -> None:
        """Work out the files that the process has left.

        :param power_cut: chooses which of the data that was not synced is lost.
        """
        self.storage.catch_up()
        if power_cut is not None:
            self.storage.fail_power(power_cut)

    def files(self, is_wanted: Callable[[str], bool]) -> list[str]:
        """The paths of the files with contents, judged by their part below the store."""
        root = str(self.storage.root)
        found = [path for path, file in self.storage.tree.items() if file and any(file.data)]
        return sorted(path for path in found if is_wanted(path.removeprefix(root)))

    def flip(self, path: str, chance: Random) -> None:
        """Invert a bit in the used part of a file."""
        used = len(self.storage.file(path).data.rstrip(b"\0"))
        self.storage.damage(path, chance.randrange(used), chance.randrange(8))

    def cut(self, path: str, chance: Random) -> None:
        """Cut the used part of a file short."""
        file = self.storage.file(path)
        file.truncate(chance.randrange(len(file.data.rstrip(b"\0"))))
        file.sync()

    def wipe(self) -> None:
        """Replace the disk by an empty one."""
        for path in sorted(self.storage.tree, reverse=True)[:-1]:
            self.storage.remove(path)
        self.storage.sync_all()

    def repair(self) -> None:
        """Stop the server, and accept the loss of its damaged journals, like ``pubsub-admin``."""
        self.stop()
        self.settle()
        for path in [each for each in self.storage.tree if ".journal.damaged-" in each]:
            self.storage.remove(path)
        self.storage.sync_all()

    def remove_notices(self) -> None:
        """Stop the server, and give up the copies that it has set aside, like an operator."""
        self.stop()
        self.settle()
        for path in self.files(lambda path: "/set-aside/" in path):
            self.storage.remove(path)
        self.storage.sync_all()

    def check(self) -> None:
        """Check that the server has neither ended by itself, nor logged an exception."""
        log = self.server.log
        if found := logged_exception(log):
            raise Broken(f"{self.name} has logged: {found}")
        if self.is_up and not self.server.running:
            raise Broken(f"{self.name} has ended by itself: {log[-3000:]}")


def create_machines(
    directory: Path, library: Path, network: RouteRelays, count: int, jetstream: str = ""
) -> list[Machine]:
    """Return servers whose routes all pass the network."""
    ports = [free_port() for _ in range(count)]
    # a route to an address that another server has announced must not get around the relays
    nowhere = free_port()
    machines = []
    for own, port in enumerate(ports):
        relays = [network.relay(own, other, ports[other]) for other in range(count) if other != own]
        routes = json.dumps([f"nats://127.0.0.1:{each}" for each in relays])
        cluster = f'listen: "127.0.0.1:{port}", advertise: "127.0.0.1:{nowhere}", routes: {routes}'
        machines.append(Machine(own, directory / f"n{own}", library, cluster, jetstream))
    return machines
