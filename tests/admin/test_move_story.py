"""An application follows the runbook from three nats-servers to pubsub, and back."""

from __future__ import annotations

import asyncio
import threading
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import nats
import pytest

from tests.admin.moving import USERS, lines_with, move, site, start_clusters
from tests.jetstream.processes.clients import code
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE, wait_for

__all__ = ["move", "site"]

_SECOND = 10**9
_STREAMS = {
    "LOG": {"max_age": 3600 * _SECOND, "metadata": {"owner": "shop"}},
    "JOBS": {"retention": "workqueue"},
    "EVENTS": {"retention": "interest"},
    "RECENT": {"max_msgs": 5, "storage": "memory"},
    "BRIEF": {"max_age": 2 * _SECOND},
    "TTL": {"allow_msg_ttl": True},
    "MARKED": {"max_age": _SECOND, "allow_msg_ttl": True, "subject_delete_marker_ttl": _SECOND},
}
_ARCHIVES = {"MIRROR": {"mirror": {"name": "LOG"}}, "ALL": {"sources": [{"name": "LOG"}]}}
#: with the first number that each has to deliver; LOG has 1 to 6 before them, on two subjects
_CONSUMERS = {
    "LOG.all": ({}, 1),
    "LOG.new": ({"deliver_policy": "new"}, 7),
    "LOG.last": ({"deliver_policy": "last", "num_replicas": 3}, 6),
    "LOG.seq": ({"deliver_policy": "by_start_sequence", "opt_start_seq": 3, "num_replicas": 1}, 3),
    "LOG.time": ({"deliver_policy": "by_start_time"}, 4),
    "LOG.unread": ({"deliver_policy": "last_per_subject", "filter_subject": "LOG.*"}, 5),
    "JOBS.worker": ({}, 7),
    "EVENTS.fast": ({}, 7),
    "EVENTS.slow": ({"ack_policy": "all"}, 7),
    "ALL.reader": ({}, 1),
}


class Application:
    """Publishes numbers, and notes those that its workers have finished."""

    def __init__(self, servers):
        self._servers, self.number, self.finished = servers, 0, defaultdict(list)

    def start(self, server):
        """Create everything, as at each start."""
        self.client = client = self._servers.client("a", server)
        for name, config in (_STREAMS | _ARCHIVES).items():
            subjects = {"subjects": [f"{name}.*"]} if name in _STREAMS else {}
            create = partial(client.create, name, num_replicas=3, **subjects, **config)
            if not self.number:
                # a healthy cluster of nats-server may not know the resources of its peers yet
                wait_for(lambda create=create: not create(), name)
            assert not create(), name
        asyncio.run(self._use_buckets(self._servers.servers[server].port))
        while self.number < 6:
            self.number += 1
            self._publish(f"LOG.{self.number % 2}")
        time = client.api("STREAM.MSG.GET.LOG", {"seq": 4})["message"]["time"]
        for key, (fields, _) in _CONSUMERS.items():
            stream, name = key.split(".")
            config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": 3600 * _SECOND}
            config |= fields | ({"opt_start_time": time} if name == "time" else {})
            body = {"stream_name": stream, "config": config, "action": "create"}
            assert not code(answer := client.api(f"CONSUMER.CREATE.{key}", body)), (key, answer)

    async def _use_buckets(self, port):
        async with await nats.connect(f"nats://a:p@127.0.0.1:{port}") as client:
            js = client.jetstream(timeout=PATIENCE)
            values = await js.create_key_value(bucket="b", history=2, replicas=3, direct=False)
            objects = await js.create_object_store(bucket="o")
            if self.number:
                assert int((await values.get("number")).value) == self.number
                assert (await objects.get("file")).data == b"contents"
            else:
                await objects.put("file", b"contents")

    def _publish(self, subject, *headers):
        # a route may not know a new stream yet
        fields = subject, str(self.number), [f"Nats-Msg-Id: {self.number}", *headers]
        wait_for(lambda: not code(self.client.request(*fields)), subject)

    def take(self, key, **pull):
        number = self.client.api(f"CONSUMER.MSG.NEXT.{key}", pull or {"no_wait": True})
        if isinstance(number, int):
            reply = self.client.replies[-1]
            wait_for(lambda: not code(self.client.request(reply, "+ACK")), "an acknowledgement")
            self.finished[key].append(number)
        return isinstance(number, int)

    def work(self, rounds, idle=()):
        """Publish, and leave a growing backlog."""
        for _ in range(rounds):
            self.number += 1
            odd = self.number % 2
            for name in _STREAMS:
                self._publish(
                    f"{name}.{odd}", *[f"Nats-TTL: {'never' if odd else 1}"] * (name == "TTL")
                )
            self._publish("$KV.b.number")
            for key in _CONSUMERS:
                if key not in idle and (odd or key == "EVENTS.fast"):
                    self.take(key)

    def stop(self):
        wait_for(lambda: {*map(self.client.stored, _ARCHIVES)} == {self.number}, "the archives")

    def check(self):
        """Finish the backlog: each number was done once."""
        for key, (_, first) in _CONSUMERS.items():
            while self.finished[key][-1:] != [self.number]:
                # without waiting, nats-server counts only the last message of a subject for some
                wait_for(lambda key=key: self.take(key, expires=5 * _SECOND), key)
            assert self.finished[key] == [*range(first, self.number + 1)], key
        self.stop()
        kept = self.client.api("STREAM.INFO.TTL", {"subjects_filter": "TTL.1"})["state"]["subjects"]
        assert kept == {"TTL.1": len(range(7, self.number + 1, 2))}
        assert self.client.stored("RECENT") == 5


@needs_engine
@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.time_limit(300)
def test_no_message_is_lost_and_no_finished_job_runs_again(site, move):
    start_clusters(site, USERS)
    application, stopped, idle = Application(site), threading.Event(), ["LOG.unread"]
    application.start("old0")
    application.work(4, idle)

    def load():
        while not stopped.wait(0.3):
            application.work(1, idle)

    with ThreadPoolExecutor() as pool:
        working = pool.submit(load)
        try:
            outputs = [move("old1", "new1", "--yes")[1] for _ in range(2)]
        finally:
            stopped.set()
        working.result()
    assert not lines_with(outputs[1], "leave out"), outputs
    application.work(2, idle)
    application.stop()
    status, output = move("old1", "new1", "--yes")
    assert status == 0, (*outputs, output)
    assert {*lines_with(output, "update")} >= _STREAMS.keys() - {"MARKED"} | {"KV_b"}, output

    application.start("new0")
    application.work(6)
    application.stop()
    old = site.client("a", "old0")
    for name in old.api("STREAM.NAMES")["streams"]:
        assert not code(old.api(f"STREAM.DELETE.{name}"))
    status, output = move("new2", "old2", "--yes")
    assert status == 0, output

    application.start("old0")
    application.work(2)
    application.check()
