"""A server with its store, which several rows use one after the other; and how it is measured."""

from __future__ import annotations

import itertools
import math
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from bench.clients import Client, wait_for
from bench.generator import Failure
from bench.procfs import cpu_time, sample
from bench.servers import RunningServer, Server, raise_file_limit
from bench.streams.costs import Requester

__all__ = ["DELIVERIES", "HOUR", "Site", "expect"]

#: In nanoseconds. Nothing may expire during a run.
HOUR = 3600 * 10**9
#: Maximum seconds for deliveries, or for the end of a server.
_PATIENCE = 60.0
#: A server is at rest when it uses less than this share of a core for these seconds.
_REST_SHARE, _REST_SECONDS = 0.05, 0.03
#: The most such intervals to wait, since thousands of timers never let a server rest.
_REST_INTERVALS = 30
#: Seconds for which a short operation is repeated.
_REPEAT_SECONDS = 0.1
#: Requests in flight. nats-server drops requests when 10,000 are waiting.
_IN_FLIGHT = 100
_BATCH = 1000
#: The subject on which :meth:`Site.receive` gets messages.
DELIVERIES = "deliveries"


def expect(found: object, wanted: object, what: str) -> None:
    """Check that work was done.

    :raises Failure: the values differ.
    """
    if found != wanted:
        raise Failure(f"{what}: {found} instead of {wanted}")


class Site:
    """A running server, with one client for requests and one for deliveries. All CPU times are in
    milliseconds."""

    def __init__(self, server: Server, size: int, scale: int, jetstream: str = "") -> None:
        """:param jetstream: further members of the block ``jetstream``."""
        raise_file_limit()
        #: the number of keys, messages, consumers or streams
        self.size = size
        #: the cost of filling the store, and the memory then
        self.filling = self.filled_memory = 0.0
        #: Numbers for names and keys. None is used twice, so that no cache has the answer.
        self.turns = itertools.count()
        self._scale = scale
        self._server = server
        self._directory = tempfile.TemporaryDirectory(prefix="pubsub-growth-")
        # the clients answer no PING while other servers are measured
        self._config = f"""
            ping_interval: "24h"
            jetstream {{ store_dir: "{self._directory.name}/store", {jetstream} }}
        """
        self._start()

    def _start(self) -> None:
        self.instance = RunningServer(self._server, Path(self._directory.name), more=self._config)
        try:
            self.instance.wait_ready()
            self.api = Requester(self.instance)
            self.reader = Client(self.instance.port, self._server.label)
            self.reader.send(f"SUB {DELIVERIES} 1\r\n".encode())
            self.reader.sync()
        except BaseException:
            self.instance.kill()
            raise

    def close(self) -> None:
        """Kill the server, and remove its store."""
        self.api.close()
        self.reader.close()
        self.instance.kill()
        self._directory.cleanup()

    def part_of(self, count: int) -> int:
        """Return the number to use for a fixed amount of work, given ``--scale``."""
        return max(count // self._scale, 1)

    def memory(self) -> float:
        """Return the resident memory in MiB."""
        return sample(self.instance.pid).rss / 2**20

    def _cpu_at_rest(self) -> float:
        """Return the CPU time, including the work that the server does after its answer."""
        used = cpu_time(self.instance.pid)
        for _ in range(_REST_INTERVALS):
            time.sleep(_REST_SECONDS)
            before, used = used, cpu_time(self.instance.pid)
            if used - before < _REST_SHARE * _REST_SECONDS:
                break
        return 1000 * used

    def cost(self, work: Callable[[], object]) -> float:
        """Return the CPU time for some work."""
        before = self._cpu_at_rest()
        work()
        return self._cpu_at_rest() - before

    def cost_of_each(self, operation: Callable[[int], object]) -> float:
        """Repeat an operation, each time with the next of :attr:`turns`; return its mean cost."""
        before, count = self._cpu_at_rest(), 0
        end = time.monotonic() + _REPEAT_SECONDS
        while not count or time.monotonic() < end:
            operation(next(self.turns))
            count += 1
        return (self._cpu_at_rest() - before) / count

    def restart(self, first_use: Callable[[], object], peer_seconds: float = math.inf) -> float:
        """Stop the server in order, and return the CPU time of a new one up to its first use.

        :raises Failure: the first use of a peer has taken more than ``peer_seconds``.
        """
        self.api.close()
        self.reader.close()
        self.instance.terminate()
        wait_for([], self.instance.ended, _PATIENCE, "no end of the server", lambda: None, 0.01)
        self._start()
        began = time.monotonic()
        first_use()
        if not self._server.ours and time.monotonic() - began > peer_seconds:
            raise Failure("it has stalled, and its CPU time includes our polling")
        return self._cpu_at_rest()

    def request_all(self, requests: Iterable[tuple[str, object]]) -> None:
        """Send many requests to the API, of which each has to succeed."""
        left = iter(requests)
        while self.api.request_all(itertools.islice(left, _IN_FLIGHT)):
            pass

    def add_stream(self, name: str, **config: object) -> None:
        """Create a stream in files, by default with the subjects ``NAME.>``."""
        self.api.request(
            f"STREAM.CREATE.{name}", **{"name": name, "subjects": [f"{name}.>"], **config}
        )

    def state(self, stream: str) -> Any:
        """Return the state in a stream's info."""
        return self.api.request(f"STREAM.INFO.{stream}")["state"]

    def ask(self, stream: str, consumer: str, count: int) -> None:
        """Send a pull request."""
        body = f'{{"batch":{count},"expires":{HOUR}}}'
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}"
        self.reader.send(f"PUB {subject} {DELIVERIES} {len(body)}\r\n{body}\r\n".encode())

    def receive(self, count: int) -> str:
        """Wait for deliveries, answering flow control; return the subject of the last one."""
        received, subject = 0, ""
        messages = self.reader.messages
        while received < count:
            wait_for([self.reader], lambda: bool(messages), _PATIENCE, "no delivery")
            for each in messages:
                if each.reply.startswith("$JS.ACK."):
                    received, subject = received + 1, each.subject
                elif each.reply:
                    self.reader.send(f"PUB {each.reply} 0\r\n\r\n".encode())
            messages.clear()
        expect(received, count, "deliveries")
        return subject

    def pull(self, stream: str, consumer: str, count: int) -> str:
        """Fetch messages in batches, and return the subject of the last one."""
        subject = ""
        for done in range(0, count, _BATCH):
            self.ask(stream, consumer, min(_BATCH, count - done))
            subject = self.receive(min(_BATCH, count - done))
        return subject
