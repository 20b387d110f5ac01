"""A stream with a consumer and dead letters."""

from __future__ import annotations

import json

from pubsub.jetstream.consumers.dead_letters import SUBJECT
from pubsub.replay.letters import LetterSelection
from pubsub.replay.requests import JobPublish, ReplayRequests
from pubsub.replay.run import LetterReplay
from pubsub.replay.sources import StreamLetters
from tests.jetstream.world import World


class Queue(World):
    """The stream ``S`` with the consumer ``c``, whose dead letters are in ``D``."""

    source = StreamLetters

    def __init__(self, letters=0, retention="workqueue", **config):
        super().__init__()
        self.stream(retention=retention, **config)
        self.stream("D")
        self.consumer(metadata={SUBJECT: "D.a"}, filter_subject="S.*")
        self.now, self.sent = 0.0, []
        self.network = self.perform
        for number in range(1, letters + 1):
            self.fail(number)

    def fail(self, number, reason="boom", subject="S.a", *headers):
        self.publish(subject, b"%d" % number, *headers)
        self.send(self.pull()[0].reply, f"+TERM {reason}".encode())

    def perform(self, request):
        self.sent.append(request)
        if isinstance(request, JobPublish):
            return self.publish(
                request.subject, request.payload, *map(bytes.decode, request.headers)
            )
        return self.request(f"{request.verb}.{request.stream}", request.body)

    def drive(self, work):
        answers = None
        while True:
            try:
                batch = work.send(answers)
            except StopIteration:
                return
            self.now += batch.delay if batch else 0
            answers = batch and [*map(self.network, batch.requests)]

    def survey(self, rate=0.0, **selection):
        source = self.source(ReplayRequests(lambda: self.now), "D", 2**20)
        run = LetterReplay(source, LetterSelection(**selection), rate=rate)
        self.drive(run.survey())
        return run

    def replay(self, **options):
        run = self.survey(**options)
        self.drive(run.run())
        return run

    def messages(self, name):
        store = self.jetstream.accounts["A"].streams[name].stream.store
        return [*filter(None, map(store.load, range(1, store.last_seq + 1)))]

    def numbers(self):
        """The jobs in the queue, and those among the letters."""
        return [[json.loads(each.payload) for each in self.messages(name)] for name in "SD"]
