"""Work queues whose worker keeps up, but never acknowledges a few jobs."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator

from bench.clients import Client, wait_for
from bench.old.site import PATIENCE, STREAM, Site
from bench.old.workload import BATCH, HOUR, Size, Workload, frame

__all__ = ["OrderPerKey", "Priorities", "Queue", "SubjectPerJob", "Turns"]

_STUCK = b"stuck"
#: The most jobs that wait for the worker.
_BACKLOG = 1000
_PULL = b"PUB $JS.API.CONSUMER.MSG.NEXT.%s.worker jobs" % STREAM.encode()


class Queue(Workload):
    """All jobs have one subject."""

    _METADATA: dict[str, str] = {}

    def __init__(self, site: Site, size: Size) -> None:
        super().__init__(site, size)
        self._numbers = itertools.count()

    def _subject(self, number: int) -> bytes:
        return b"S.job"

    def _stuck_subject(self, number: int) -> bytes:
        return self._subject(number)

    def fill(self) -> Iterator[float]:
        """Create the queue, and work through the history."""
        self.site.add_stream(retention="workqueue")
        config = {
            "durable_name": "worker",
            "ack_policy": "explicit",
            "ack_wait": 24 * HOUR,
            "max_ack_pending": self.size.live + 2 * _BACKLOG,
            "metadata": self._METADATA,
        }
        self.site.api.request(f"CONSUMER.CREATE.{STREAM}.worker", stream_name=STREAM, config=config)
        self._worker = Client(self.site.entry.port, self.site.server.label)
        self.site.stack.callback(self._worker.close)
        self._worker.send(b"SUB jobs 1\r\n")
        for done in range(self.size.live):
            stuck = [frame(self._stuck_subject(next(self._numbers)), _STUCK)]
            # at least one job follows, so that the worker also receives the stuck one
            for left in range(max(self.size.apart - 1, 1), 0, -_BACKLOG):
                self._work(min(left, _BACKLOG), stuck)
                stuck = []
            yield done / self.size.live

    def _work(self, count: int, stuck: list[bytes]) -> None:
        """Publish jobs, and acknowledge all but the stuck ones."""
        numbers = itertools.islice(self._numbers, count)
        self.site.store([*stuck, *(frame(self._subject(number)) for number in numbers)])
        worker, jobs = self._worker, self._worker.messages
        while count:
            # A consumer with order per key holds stuck jobs back, and nats-server delivers them.
            request = b'{"batch":%d,"expires":%d}' % (count, HOUR)
            worker.send(b"%s %d\r\n%s\r\n" % (_PULL, len(request), request))
            wait_for([worker], lambda due=count: len(jobs) >= due, PATIENCE, "no jobs")
            done = [job.reply for job in jobs if job.payload != _STUCK]
            worker.send("".join(f"PUB {reply} 0\r\n\r\n" for reply in done).encode())
            count -= len(done)
            jobs.clear()
        worker.sync()

    def operations(self) -> dict[str, Callable[[], int]]:
        """A job is published, pulled and acknowledged."""
        return {"write": lambda: self._work(BATCH, []) or BATCH}


class SubjectPerJob(Queue):
    """Each job has a subject of its own."""

    def _subject(self, number: int) -> bytes:
        return b"S.%d" % number


class OrderPerKey(Queue):
    """The consumer delivers in order per key. All jobs that remain wait behind one of them."""

    _METADATA = {"pubsub.max_ack_pending_per_key": "1"}

    def _subject(self, number: int) -> bytes:
        return b"S.%d" % (number % 100_000)

    def _stuck_subject(self, number: int) -> bytes:
        return b"S.stuck"


class Turns(Queue):
    """The keys take turns. The jobs that remain were delivered."""

    _METADATA = {"pubsub.key_order": "turns"}

    def _subject(self, number: int) -> bytes:
        return b"S.%d" % (number % 100_000)


class Priorities(Queue):
    """The jobs that remain have the lowest priority, and the worker never gets to them."""

    _METADATA = {"pubsub.priorities": "urgent,bulk", "pubsub.priority_token": "2"}

    def _subject(self, number: int) -> bytes:
        return b"S.urgent"

    def _stuck_subject(self, number: int) -> bytes:
        return b"S.bulk"
