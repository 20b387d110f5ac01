"""Three servers that form one JetStream, and requests that are repeated until it works."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable, Iterator
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from bench.clients import Client, wait_for
from bench.procfs import Sample, sample, total
from bench.servers import RunningServer, Server, free_ports, raise_file_limit

__all__ = ["Cluster", "acknowledged", "running_cluster"]

#: Maximum seconds for an election, or for a new replica.
_PATIENCE = 300.0
_SERVERS = 3


def acknowledged(
    instance: RunningServer,
    subject: str,
    payload: bytes = b"",
    *,
    every: float,
    is_wanted: Callable[[Any], object] = bool,
) -> Any:
    """Repeat a request until an answer is neither an error nor unwanted, and return that one.

    :param every: the seconds between two requests; late answers count, too.
    :raises Failure: there is none.
    """
    found: list[Any] = []

    def is_answered() -> bool:
        answers = (json.loads(each.payload) for each in client.messages if each.payload)
        found.extend(each for each in answers if "error" not in each and is_wanted(each))
        client.messages.clear()
        return bool(found)

    with contextlib.closing(Client(instance.port, instance.server.label)) as client:
        inbox = b"_INBOX.%d" % time.monotonic_ns()
        client.send(b"SUB %s 1\r\n" % inbox)
        request = b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), inbox, len(payload), payload)
        complaint = f"no success of {subject}"
        wait_for([client], is_answered, _PATIENCE, complaint, lambda: client.send(request), every)
    return found[0]


def _is_healthy(port: int) -> bool:
    with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        try:
            connection.request("GET", "/healthz")
            return connection.getresponse().status == HTTPStatus.OK
        except OSError:
            return False


class Cluster:
    """The servers are named after their places in :attr:`members`."""

    def __init__(self, start: Callable[[int, str], RunningServer]) -> None:
        """:param start: starts the server with a number and further options."""
        self._start = start
        self.members = [start(number, "") for number in range(_SERVERS)]

    def restart(self, number: int) -> float:
        """Restart a server; return the seconds from SIGTERM until ``/healthz`` succeeds."""
        old, began = self.members[number], time.monotonic()
        (port,) = free_ports(1)
        old.terminate()
        wait_for([], old.ended, _PATIENCE, "no shutdown", lambda: None, 0.01)
        self.members[number] = self._start(number, f'http: "127.0.0.1:{port}"')
        self.members[number].wait_ready()
        wait_for([], lambda: _is_healthy(port), _PATIENCE, "not healthy", lambda: None, 0.1)
        return time.monotonic() - began

    def sample(self) -> Sample:
        """Return the CPU time and memory of all servers."""
        return total([sample(member.pid) for member in self.members])

    def request(self, api: str, **fields: object) -> Any:
        """Send a request that may be repeated, and return its answer."""
        body = json.dumps(fields).encode()
        return acknowledged(self.members[0], f"$JS.API.{api}", body, every=0.25)

    def leader(self, stream: str, replicas: int) -> RunningServer:
        """Wait until all replicas of a stream are current, and return the leader."""

        def is_complete(info: Any) -> bool:
            cluster = info["cluster"]
            others = cluster.get("replicas", ())
            return (
                bool(cluster.get("leader"))
                and "desired" not in cluster
                and sum(each["current"] and not each.get("lag") for each in others) == replicas - 1
            )

        subject = f"$JS.API.STREAM.INFO.{stream}"
        info = acknowledged(self.members[0], subject, every=0.05, is_wanted=is_complete)
        return self.members[int(info["cluster"]["leader"].removeprefix("n"))]


@contextlib.contextmanager
def running_cluster(
    server: Server, directory: Path, jetstream: str = "", tls: str = "", more: str = ""
) -> Iterator[Cluster]:
    """A context manager with three ready servers, which are killed at the end.

    :param jetstream: further members of the block ``jetstream``.
    :param tls: a block ``tls`` for clients and routes.
    :param more: further options.
    """
    raise_file_limit()
    ports = free_ports(2 * _SERVERS)
    routes = json.dumps([f"nats://127.0.0.1:{port}" for port in ports[_SERVERS:]])
    with contextlib.ExitStack() as stack:

        def start(number: int, options: str) -> RunningServer:
            own = directory / f"n{number}"
            own.mkdir(exist_ok=True)
            config = f"""
                server_name: n{number}
                cluster {{ name: bench, listen: "127.0.0.1:{ports[_SERVERS + number]}"
                    routes: {routes}, {tls} }}
                jetstream {{ store_dir: "{own}", {jetstream} }}
                {tls}
                {more}
                {options}
            """
            member = RunningServer(server, own, more=config, port=ports[number])
            stack.callback(member.kill)
            return member

        cluster = Cluster(start)
        for member in cluster.members:
            member.wait_ready()
        yield cluster
