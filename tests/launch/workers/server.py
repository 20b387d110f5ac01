"""A server with workers as real processes, and clients that choose their worker."""

from __future__ import annotations

import json
import os
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pubsub.testing.child import ChildServer
from tests.support.patience import PATIENCE, wait_for

__all__ = ["Client", "WorkerServer", "running"]


class Client:
    """A blocking client of one worker.

    :ivar info: the first INFO.
    """

    def __init__(self, port: int, **connect: object) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=PATIENCE)
        self._input = self.socket.makefile("rb")
        self.info = json.loads(self._input.readline().removeprefix(b"INFO "))
        self._connect = {"verbose": False, "headers": True, "no_responders": True, **connect}

    @property
    def cid(self) -> int:
        """The connection id."""
        cid: int = self.info["client_id"]
        return cid

    def begin(self) -> Client:
        """Send CONNECT."""
        assert self.run(f"CONNECT {json.dumps(self._connect)}") == []
        return self

    def send(self, *lines: str) -> None:
        """Send protocol lines."""
        self.socket.sendall("".join(f"{line}\r\n" for line in lines).encode())

    def run(self, *lines: str) -> list[str]:
        """Send protocol lines, and return the lines that the server sends until it has processed
        them."""
        self.send(*lines, "PING")
        return self.until("PONG")[:-1]

    def until(self, last: str) -> list[str]:
        """Return the lines up to this one."""
        lines = [self.line()]
        while lines[-1] != last:
            lines.append(self.line())
        return lines

    def line(self) -> str:
        """Return the next line that is neither PING nor INFO."""
        while True:
            line = self._input.readline()
            assert line.endswith(b"\r\n"), "the connection was closed"
            if not line.startswith((b"PING", b"INFO ")):
                return line.decode().removesuffix("\r\n")

    def closed(self) -> bool:
        """Wait until the server closes the connection."""
        try:
            while self._input.readline():
                pass
        except ConnectionResetError:
            pass
        return True

    def close(self) -> None:
        """Close the connection."""
        self._input.close()
        self.socket.close()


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
            client = Client(self.child.port, **connect)
            if self.worker_of(client) == worker:
                self._clients.append(client)
                return client.begin()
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
