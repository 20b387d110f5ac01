"""An application that repeats its work on simulated servers, and checks what they retain."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import pytest

from tests.jetstream.world import Received
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.simulation.memory.census import census

__all__ = ["DAY", "EACH", "FIRST", "SECOND", "App", "Growth", "rows_of"]

SECOND = 10**9
#: Longer than any row takes, so that no timeout frees what has leaked.
DAY = 86400 * SECOND
#: the operations of a round, and the rounds before the first census
EACH, FIRST = 10, 2
#: The words by which a server may grow: fewer than one for each of the 180 later operations. Lazy
#: heaps and segments are not equally full at both times, and numbers get more digits.
_NOISE = 160

_CORE = "jetstream { enabled: false }\nmax_closed_clients: 1\n"

Row = Callable[["App"], None]
#: subject, payload, and lines of headers
Message = tuple[Any, ...]


class Growth(AssertionError):
    """A server retains more after more operations."""


def rows_of(module: Any) -> list[Row]:
    """The public functions of a module."""
    return [
        each
        for name, each in vars(module).items()
        if getattr(each, "__module__", "") == module.__name__ and not name.startswith("_")
    ]


class App:
    """:param storage: that of its streams, which have a replica on each server."""

    def __init__(self, cluster: Cluster, storage: str) -> None:
        self.cluster, self.storage = cluster, storage
        self.patch: pytest.MonkeyPatch = cluster.patch
        self.is_checked = False
        self._answers: list[Received] = []
        self._client: Any = None
        self._asked = 100_000

    def core_config(self, machine: Machine) -> str:
        """The configuration of a server without its accounts and JetStream."""
        return machine.config.partition("jetstream {")[0] + _CORE

    def start(self, config: str | None = None) -> None:
        """Start the servers; with a configuration, that replaces their accounts and JetStream."""
        cluster = self.cluster
        for machine in cluster:
            if config is not None:
                own = config.replace("{name}", machine.name)
                machine.config = self.core_config(machine) + own
            machine.start()
        cluster.until(lambda: all(each.is_ready for each in cluster))
        if len(cluster.machines) > 1:
            cluster.settle()

    # the measurement

    def rounds(self, each: int = EACH, rest: float = 0.3) -> Iterator[range]:
        """Yield the numbers of each round's operations, and then check the memory.

        :param rest: the seconds before each census.
        :raises Growth: ten times as many operations have left more than the first ones.
        """
        # with a fixed number of digits
        numbers = (range(at, at + each) for at in range(100_000, 10**6, each))
        for _ in range(FIRST):
            yield next(numbers)
        before = self._census(rest)
        for _ in range(9 * FIRST):
            yield next(numbers)
        after = self._census(rest)
        assert not self.cluster.failures
        # without those that were imported meanwhile
        after["modules"] = Counter({name: after["modules"][name] for name in before["modules"]})
        self.is_checked = True
        grown = [
            f"{name}: {growth} more words: {(after[name] - before[name]).most_common(6)}"
            for name in after
            if (growth := after[name].total() - before[name].total()) > _NOISE
        ]
        if grown:
            raise Growth("\n".join(grown))

    def _census(self, rest: float) -> dict[str, Counter[str]]:
        self.cluster.advance(rest)
        for machine in self.cluster:
            self._empty_log(machine)
            with machine.process.entered():
                # the Python router lists closed links until then
                machine.server.router.flush()
        self.cluster.advance(1)
        return census(self.cluster)

    def _empty_log(self, machine: Machine) -> None:
        """Release and erase the entries of the Raft log, which has its own limits."""
        if machine.server.jetstream and machine.meta:
            with machine.process.entered():
                for group in machine.meta.group._host.groups.values():
                    group.compaction.erase()

    # the client

    @property
    def client(self) -> Any:
        """A client on the first server."""
        if self._client is None:
            self._client = self.cluster.client()
            self._answers = self._client.listen("answers.>")
        return self._client

    def take(self, got: list[Any], count: int) -> list[Any]:
        """Wait for so many items of a list, and remove them."""
        self.cluster.until(lambda: len(got) >= count)
        taken, got[:count] = got[:count], []
        return taken

    def ask(self, messages: Iterable[Message], answers: int | None = None) -> list[Received]:
        """Send requests together, and wait for their answers, by default one for each."""
        connection, first = self.client.connection, self._asked
        for subject, payload, *headers in messages:
            body = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
            self._asked += 1
            connection.publish(subject, body, headers, f"answers.{self._asked}")
        return self.take(self._answers, self._asked - first if answers is None else answers)

    def must(self, messages: Iterable[Message]) -> list[Any]:
        """The same for requests that JetStream has to accept; return the JSON of the answers."""
        answers = self.ask(messages)
        found = [each.json if each.payload else {} for each in answers]
        assert not any(each.headers for each in answers), answers
        assert not any("error" in each for each in found), found
        return found

    def api(self, requests: Iterable[tuple[str, Any]]) -> list[Any]:
        """The same for its API."""
        return self.must((f"$JS.API.{subject}", body) for subject, body in requests)

    def put(self, numbers: range, *headers: str, subject: str = "S.{key}") -> list[int]:
        """Publish to the same ten subjects, or with ``{n}`` to new ones; return the sequences."""
        messages = (
            [each.format(n=n, key=n % EACH) for each in (subject, *headers)] for n in numbers
        )
        return [each["seq"] for each in self.must((s, b"x", *rest) for s, *rest in messages)]

    def config(self, name: str, **config: Any) -> dict[str, Any]:
        """That of a stream for ``<name>.>``, unless it is a copy."""
        subjects = [] if "mirror" in config or "sources" in config else [f"{name}.>"]
        own = {"storage": self.storage, "num_replicas": len(self.cluster.machines)}
        return {"name": name, "subjects": subjects, **own, **config}

    def stream(self, name: str = "S", **config: Any) -> None:
        """Create a stream."""
        self.api([(f"STREAM.CREATE.{name}", self.config(name, **config))])

    def consumer(self, name: str = "c", **config: Any) -> None:
        """Create a durable consumer of ``S``."""
        self.client.consumer(name, **{"ack_wait": DAY, **config})

    def pull(self, count: int = EACH, name: str = "c", **body: Any) -> list[Received]:
        """Get messages, each with its own request."""
        got = self.ask([(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", {"batch": 1, **body})] * count)
        assert all(each.reply for each in got), got
        return got

    def answer(self, messages: Sequence[Received], payload: bytes = b"+ACK") -> None:
        """Send acknowledgements, and wait for their confirmations."""
        self.ask((each.reply, payload) for each in messages)
