"""A server with workers as real processes, and clients that choose their worker."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pubsub.testing.child import ChildServer
from tests.support.client import Client
from tests.support.patience import wait_for

__all__ = ["WorkerServer", "running"]


class WorkerServer:
    """A running server with workers.

    :ivar child: its supervisor.
    """

    def __init__(self, child: ChildServer, count: int) -> None:
        self.child = child
        self.count = count
        self._clients: list[Client] = []

    def pids(self) -> list[int]:
        """Return the process ids of the workers, in the order of their start."""
        children = Path(f"/proc/{self.child.pid}/task/{self.child.pid}/children")
        return sorted(map(int, children.read_text().split()))

    def worker_of(self, client: Client) -> int:
        """Return the index of the worker that serves a client."""
        return (client.cid - 1) % self.count

    def client(self, worker: int, **connect: object) -> Client:
        """Connect a client to this worker. The kernel chooses, so this can take several
        attempts."""
        while True:
            client = Client(self.child.port)
            if self.worker_of(client) == worker:
                self._clients.append(client)
                return client.connect(**connect)
            client.close()

    def kill_worker(self, worker: int) -> None:
        """End a worker without any cleanup, and wait until another process has replaced it."""
        before = self.pids()
        victim = self.pid_of(worker)
        os.kill(victim, signal.SIGKILL)

        def replaced() -> bool:
            pids = self.pids()
            return len(pids) == self.count and victim not in pids

        wait_for(replaced, "successor")
        assert set(before) - {victim} < set(self.pids())

    def pid_of(self, worker: int) -> int:
        """Return the process id of a worker, as long as none was replaced."""
        return self.pids()[worker]

    def close(self) -> None:
        """Close all clients."""
        for client in self._clients:
            client.close()


@contextmanager
def running(directory: Path, config: str = "", workers: int = 2) -> Iterator[WorkerServer]:
    """A context manager with a server that is ready for clients."""
    with ChildServer(directory, f"workers: {workers}\n{config}") as child:
        server = WorkerServer(child, workers)
        try:
            yield server
        finally:
            server.close()
