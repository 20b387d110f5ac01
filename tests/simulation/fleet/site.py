"""One site: its publishers and workers, what they were told, and the bytes on its link."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from copy import deepcopy
from typing import TYPE_CHECKING, Any

from tests.jetstream.store.model import messages_of
from tests.simulation.fleet.template import DOWN, UP, WORKED
from tests.simulation.model import require

if TYPE_CHECKING:
    from tests.jetstream.world import Received
    from tests.simulation.fleet.simulation import FleetSimulation
    from tests.simulation.machine import Machine

__all__ = ["ENVELOPE", "Site", "hosted"]

#: Bytes that a message needs on a link besides its payload: subjects, and flow control.
ENVELOPE = 250
#: each payload begins with its site, its stream and a growing number
_TOKEN = re.compile(rb"<(s\d+) (\w+) (\d+)>")
_ACK = re.compile(rb"MSG (\$JS\.ACK\.\S+)")


def hosted(machine: Machine, name: str) -> Any:
    """A stream with its consumers; ``None`` unless this server runs it."""
    account = machine.server.jetstream.accounts.get("A") if machine.is_ready else None
    return account and account.streams.get(name)


class Site:
    """:ivar open: the streams to which its clients publish.
    :ivar carried: the bytes on its link, in both directions.
    :ivar wanted: the bytes of the messages that had to cross.
    :ivar connections: how often it has connected to the hub.
    """

    def __init__(self, fleet: FleetSimulation, machine: Machine) -> None:
        self._fleet, self.machine, self.name = fleet, machine, machine.name
        self.open: list[str] = []
        self.carried = self.wanted = self.connections = self._last_sent = 0
        self.joined = fleet.now
        #: by stream: the numbers of the messages that the site has acknowledged
        self._stored: dict[str, set[int]] = defaultdict(set)
        #: for each restore: the messages of ``LOG`` that the limit had removed, and the last one
        self._evicted: list[tuple[set[int], int]] = []
        #: stream and sequence of the jobs that workers have received, and have acknowledged
        self._taken: set[tuple[str, int]] = set()
        self._finished: set[tuple[str, int]] = set()
        #: reply subjects that a worker has got from the site's server
        self._local: set[bytes] = set()
        self._consumers: dict[str, set[str]] = defaultdict(set)

    # clients

    def publish(self, stream: str, size: int) -> None:
        fleet, number = self._fleet, self._fleet.count()
        self._last_sent = number

        def answered(message: Received) -> None:
            if message.payload and "error" not in message.json:
                self._stored[stream].add(number)
                fleet.totals["acks"] += 1

        if connection := fleet.connection(self.machine):
            token = f"<{self.name} {stream} {number}>".encode()
            payload = token + fleet.chance.randbytes(max(size - len(token), 0))
            self.wanted += (len(payload) + ENVELOPE) * (stream != "TASKS")
            connection.request(f"local.{stream}", payload, (), answered)

    def work(self, stream: str, *, at_hub: bool = False, batch: int = 1) -> None:
        """Pull jobs. A single one takes a while, or fails, so that other sites overtake it."""
        fleet = self._fleet
        connection = fleet.connection(None if at_hub else self.machine, "worker")
        if connection is None:
            return

        def finish(job: tuple[str, int], reply: str) -> None:
            if connection.is_open:
                self._finished.add(job)
                fleet.totals["jobs done at the hub" if at_hub else "jobs done at sites"] += 1
                connection.publish(reply)

        def got(message: Received) -> None:
            if not message.reply:
                return
            scope = rf"{self.name}\.\w+\." * fleet.long_acks
            found = re.fullmatch(rf"\$JS\.ACK\.{scope}{stream}\.worker(\.\d+){{5}}", message.reply)
            require(found, 22, f"{self.name} expects an acknowledgement on {message.reply}")
            self._taken.add(job := (stream, int(message.reply.split(".")[-4])))
            if at_hub:
                self.wanted += len(message.payload) + 2 * ENVELOPE
            elif batch > 1:
                # the server may forget the jobs that so many overtake
                self._local.clear()
            else:
                self._local.add(message.reply.encode())
            if batch > 1:
                finish(job, message.reply)
            elif fleet.chance.random() < 0.7:
                fleet.after(fleet.chance.uniform(0, 2), finish, job, message.reply)

        api = f"$JS.{self.name}.API" if at_hub else "$JS.API"
        body = b'{"batch":%d,"no_wait":true}' % batch
        connection.request(f"{api}.CONSUMER.MSG.NEXT.{stream}.worker", body, (), got)

    def save(self) -> dict[str, set[int]]:
        """What an image of the disk has to contain."""
        return deepcopy(self._stored)

    def restore(self, stored: dict[str, set[int]]) -> None:
        """Forget the messages and jobs since :meth:`save`."""
        self._evicted.append((stored["LOG"] - self._kept(), self._last_sent))
        self._stored = stored
        self._taken.clear()

    # checks at any time

    def carries(self, data: bytes, *, is_up: bool) -> None:
        """One end of its link writes data."""
        self.carried += len(data)
        self.connections += is_up and data.startswith(b"CONNECT ")
        others = {found[1].decode() for found in _TOKEN.finditer(data)} - {self.name}
        require(not others, 23, f"the link of {self.name} carries messages of {others}")
        is_leak = is_up and self._local.intersection(_ACK.findall(data))
        require(not is_leak, 23, f"an acknowledgement within {self.name} crosses its link")

    def _needs(self, stream: str, seq: int) -> bool:
        return bool(hosted(self.machine, stream).consumers["worker"].needs(seq, b"any"))

    def check(self) -> None:
        if not all(hosted(self.machine, name) for name in (*UP, *WORKED)):
            return
        for job in sorted(self._taken - self._finished):
            require(self._needs(*job), 22, f"no worker has finished {job} of {self.name}")
        for name in UP:
            # on a stream with limits, each one has a random suffix
            known = self._consumers[name]
            known.update(each.partition("-")[0] for each in self.consumers(name))
            require(len(known) < 2, 22, f"the consumer of {self.name} {name} changes its name")

    def consumers(self, stream: str) -> list[str]:
        return [*hosted(self.machine, stream).consumers]

    # checks when no fault is left

    def missing(self, stream: str) -> list[int]:
        """The numbers of the acknowledged messages that the hub lacks."""
        return sorted(self._stored[stream].difference(self._copied(stream)))

    def _copied(self, stream: str) -> list[int]:
        messages = messages_of(
            self._fleet.at_hub("LOG" if stream == "RAW" else stream).stream.store
        )
        start = f"<{self.name} {stream} ".encode()
        own = (each.payload for each in messages.values() if each.payload.startswith(start))
        copied = [int(payload[len(start) :].partition(b">")[0]) for payload in own]
        text = f"the hub has {self.name} {stream} twice or out of order: {copied}"
        require(copied == sorted(set(copied)), 20, text)
        return copied

    def _kept(self) -> set[int]:
        kept = messages_of(hosted(self.machine, "LOG").stream.store).values()
        return {int(_TOKEN.findall(each.payload)[0][2]) for each in kept}

    def _is_passed(self, number: int) -> bool:
        """Whether a message was a gap for the hub before a restore brought it back."""
        ends = [last for evicted, last in self._evicted if number in evicted]
        return any(number < each <= last for last in ends for each in self._copied("LOG"))

    def uncopied(self, mirrors: Iterable[str] = DOWN) -> str:
        """What has not crossed the link yet, without what a limit of the site has removed."""
        for name in ("RAW", *UP):
            missing = self.missing(name)
            if name == "LOG" and self._fleet.has_gaps:
                missing = [n for n in sorted(self._kept() & {*missing}) if not self._is_passed(n)]
            if missing:
                return f"the hub lacks {missing} of {self.name} {name}"
        for name in mirrors:
            origin, mirror = self._fleet.at_hub(name), hosted(self.machine, name)
            require(not mirror.origins.divergence, 20, f"{self.name} {name} has diverged")
            if messages_of(origin.stream.store) != messages_of(mirror.stream.store):
                return f"the mirror {name} of {self.name} differs: {mirror.origins.describe()}"
        return ""

    def undrained(self) -> str:
        """Let the workers go on, and return what is left in a queue."""
        for name in WORKED:
            state = hosted(self.machine, name).consumers["worker"].state()
            if state["num_pending"] or state["num_ack_pending"]:
                self.work(name, batch=1000)
                return f"the worker of {self.name} {name} does not finish: {state}"
        for name in ("TASKS", "QUEUE", "EVENTS"):
            if left := messages_of(hosted(self.machine, name).stream.store):
                return f"{self.name} {name} keeps {[*left]}"
        return ""

    def surplus(self, allowed: int) -> str:
        """The consumers of the hub, if a stream has more than a number of them."""
        found = {name: each for name in UP if len(each := self.consumers(name)) > allowed}
        return f"consumers are left behind at {self.name}: {found}" if found else ""
