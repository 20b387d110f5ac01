"""Measurements without the load generator: start-up, shutdown, full meshes, killed servers."""

from __future__ import annotations

import contextlib
import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bench import procfs
from bench.clients import Client, wait_for
from bench.generator import Failure
from bench.servers import RunningServer, Server, running
from bench.systems import SYSTEMS, together

__all__ = ["TIMED", "death", "mesh", "shutdown", "startup"]

#: Starts per round in the rows of start-up and shutdown, of which the median counts.
STARTS = 3
#: Maximum seconds of a measured process, far more than any server needs.
PATIENCE = 20.0
#: Number of subscriptions on the killed server, in addition to its member of a queue group.
SUBSCRIPTIONS = 10_000
#: Seconds between two requests.
INTERVAL = 0.001
#: Seconds during which all requests must be answered before a member is killed, and again
#: afterwards.
QUIET = 0.25
#: Seconds after which an answer counts as lost.
LATE = 0.1
#: Seconds between two checks whether a process has ended: a small part of the measured time.
_POLL = 0.0001


def _memory(servers: Sequence[RunningServer]) -> dict[str, float]:
    samples = [procfs.sample(server.pid) for server in servers]
    return {
        "rss": float(sum(sample.rss for sample in samples)),
        "hwm": float(sum(sample.hwm for sample in samples)),
    }


def startup(server: Server, directory: Path) -> dict[str, float]:
    """Measure the time from the start of the process to its first INFO."""
    times = []
    for _ in range(STARTS):
        with running(server, directory) as instance:
            times.append(instance.ready_after)
            memory = _memory([instance])
    return {"ready": statistics.median(times), **memory}


@contextlib.contextmanager
def _clients(servers: Sequence[RunningServer]) -> Iterator[list[Client]]:
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(contextlib.closing(Client(server.port, f"member {number}")))
            for number, server in enumerate(servers)
        ]


def _time_to_end(instance: RunningServer) -> float:
    """Send SIGTERM; return the seconds from the close of the only client to the end of the
    process."""
    with _clients([instance]) as clients:
        instance.terminate()
        wait_for(clients, lambda: clients[0].closed, PATIENCE, "the client was not closed")
        closed = time.monotonic()
    while not instance.ended():
        if time.monotonic() - closed > PATIENCE:
            raise Failure(f"the process did not end for {PATIENCE:.0f} s")
        time.sleep(_POLL)
    return time.monotonic() - closed


def shutdown(server: Server, directory: Path) -> dict[str, float]:
    """Measure the time from the close of the last connection to the end of the process."""
    times = []
    for _ in range(STARTS):
        with running(server, directory) as instance:
            memory = _memory([instance])
            times.append(_time_to_end(instance))
    return {"took": 1000 * statistics.median(times), **memory}


def _wait_for_members(clients: Sequence[Client]) -> None:
    """Wait until each server has sent the addresses of all members to its client."""
    wait_for(
        clients,
        lambda: all(len(client.urls) == len(clients) for client in clients),
        PATIENCE,
        "not every member had told of all members",
    )


def _connect_mesh(clients: Sequence[Client]) -> None:
    """Wait until messages from each member arrive at all members."""
    subjects = {f"mesh.{number}" for number in range(len(clients))}

    def missing() -> set[str]:
        return {
            subject
            for client in clients
            for subject in subjects - {message.subject for message in client.messages}
        }

    def again() -> None:
        for subject in missing():
            clients[int(subject.split(".")[1])].send(f"PUB {subject} 0\r\n\r\n".encode())

    complaint = "not everything that was said at one member was heard at all"
    wait_for(clients, lambda: not missing(), PATIENCE, complaint, again, 5 * INTERVAL)


def mesh(server: Server, directory: Path) -> dict[str, float]:
    """Measure the time from the start of eight further servers, which have only the address of the
    first one, to the full mesh: every member has announced all others to its clients, and messages
    from one arrive at all.
    """
    with together(server, SYSTEMS["mesh"], directory) as members:
        with _clients(members) as clients:
            for client in clients:
                client.send(b"SUB mesh.* 1\r\n")
            _wait_for_members(clients)
            _connect_mesh(clients)
            formed = time.monotonic()
        started = min(member.started for member in members[1:])
        ready = max(member.started + member.ready_after for member in members)
        return {
            "took": 1000 * (formed - started),
            "settled": 1000 * (formed - ready),
            **_memory(members),
        }


@dataclass
class _Requests:
    """Requests to a queue group, one every :data:`INTERVAL`."""

    requester: Client
    workers: Sequence[Client]
    count: int = 0
    #: send times of unanswered requests, by reply subject
    unanswered: dict[str, float] = field(default_factory=dict)
    #: numbers of the workers that answered
    by: set[bytes] = field(default_factory=set)
    more: bool = True

    def subscribe(self) -> None:
        """Subscribe the workers, after all their other subscriptions."""
        self.requester.send(b"SUB bench.answers.* 1\r\n")
        for worker in self.workers:
            worker.send(b"SUB bench.work workers 1\r\n")

    def _step(self) -> None:
        for number, worker in enumerate(self.workers):
            for message in worker.messages:
                worker.send(f"PUB {message.reply} 1\r\n{number}\r\n".encode())
            worker.messages.clear()
        for message in self.requester.messages:
            # an answer without a payload means "no responders"
            if message.payload:
                self.unanswered.pop(message.subject, None)
                self.by.add(message.payload)
        self.requester.messages.clear()
        if self.more:
            reply = f"bench.answers.{self.count}"
            self.count += 1
            self.unanswered[reply] = time.monotonic()
            self.requester.send(f"PUB bench.work {reply} 0\r\n\r\n".encode())

    def run(self, condition: Callable[[], bool], complaint: str) -> None:
        """Send and answer requests until the condition is true."""
        clients = [self.requester, *self.workers]
        wait_for(clients, condition, PATIENCE, complaint, self._step, INTERVAL)

    def run_for(self, seconds: float) -> None:
        """Send and answer requests for some seconds."""
        end = time.monotonic() + seconds
        self.run(lambda: time.monotonic() > end, "time stood still")

    def finish(self, since: float) -> None:
        """Stop sending requests; all requests since ``since`` must be answered."""
        self.more = False
        self.run(
            lambda: not any(when > since for when in self.unanswered.values()),
            "requests were without an answer",
        )
        self.more = True


def _begin(clients: Sequence[Client]) -> _Requests:
    """Start requests at the first member, and wait until the others answer all of them."""
    requests = _Requests(clients[0], clients[1:])
    requests.subscribe()
    for client in clients:
        client.sync()
    requests.run(lambda: len(requests.by) == len(clients) - 1, "not every worker was asked")
    # these requests were sent before the first responder was known
    requests.unanswered.clear()
    requests.run_for(QUIET)
    requests.finish(0.0)
    return requests


def _await_clean(requests: _Requests, survivors: Sequence[Client], killed: float) -> float:
    """Return the time when the remaining servers had notified their clients, and that of the last
    unanswered request."""
    gone = 0.0
    clean = killed

    def is_clean() -> bool:
        nonlocal gone, clean
        now = time.monotonic()
        if not gone and all(len(client.urls) == len(survivors) for client in survivors):
            gone = now
        lost = [when for when in requests.unanswered.values() if now - when > LATE]
        clean = max(gone, killed, *lost) if lost else max(gone, killed)
        return bool(gone) and now - clean > QUIET + LATE

    requests.run(is_clean, "routing was not clean")
    requests.finish(clean)
    return clean


def death(server: Server, directory: Path) -> dict[str, float]:
    """Measure the time from ``kill -9`` of one of three servers until the others route correctly:
    they have notified their clients, and all requests are answered, including those to a queue
    group that had a member on the killed server.
    """
    with together(server, SYSTEMS["cluster"], directory) as members, _clients(members) as clients:
        _wait_for_members(clients)
        victim, survivors = clients[1], [clients[0], clients[2]]
        victim.send(
            b"".join(b"SUB bench.dying.%d %d\r\n" % (n, n + 2) for n in range(SUBSCRIPTIONS))
        )
        requests = _begin(clients)
        requests.run_for(LATE)
        killed = time.monotonic()
        members[1].kill()
        clean = _await_clean(requests, survivors, killed)
        return {
            "took": 1000 * (clean - killed),
            "lost": float(len(requests.unanswered)),
            **_memory([members[0], members[2]]),
        }


#: Functions by ``Row.kind``.
TIMED: Mapping[str, Callable[[Server, Path], dict[str, float]]] = {
    "startup": startup,
    "shutdown": shutdown,
    "mesh": mesh,
    "death": death,
}
