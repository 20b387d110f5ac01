"""Clients that keep a cluster busy through restarts, and check each answer as it arrives."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import count, cycle
from threading import Event
from typing import Any

from tests.mqtt.device import Nats
from tests.support.patience import PATIENCE, wait_for

KEYS = 5
#: seconds after which a client repeats a request on the next server
_TIMEOUT = 2.0
#: the messages by which a publisher may be ahead of its consumer, which has to catch up at the end
_BACKLOG = 100
_INBOXES = count()
_STREAMS = {
    "JOBS": {"subjects": ["jobs.*"], "retention": "workqueue"},
    "LOG": {"subjects": ["log"]},
    "MEMORY": {"subjects": ["memory"], "storage": "memory", "max_msgs": 50},
    # Only with a second subject may all keys share a prefix.
    "KV_b": {"subjects": ["$KV.b.>", "b"], "max_msgs_per_subject": 2, "allow_direct": True},
}
#: The bucket is exactly at its quota, and the other stream above it.
_QUOTAS = {
    "KV_b": {"pubsub.max_keys_per_prefix": str(KEYS), "pubsub.prefix_tokens": "2"},
    "MEMORY": {"pubsub.max_msgs_per_prefix": "40", "pubsub.prefix_tokens": "1"},
}


class Caller:
    """Repeats each request until a server answers it."""

    def __init__(self, ports: Sequence[int]) -> None:
        self._ports = cycle(ports)
        self._client: Nats | None = None
        self._inbox = ""

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
        self._client = None

    def attempt(
        self, subject: str, body: object = b"", headers: str = "", *, once: bool = False
    ) -> tuple[str, Any] | None:
        """Return the reply subject and the JSON of the answer; ``None`` for a status or silence.

        :param once: ignore a second answer, which is otherwise taken for that of the next request.
        """
        with suppress(OSError, ValueError, AssertionError):
            if self._client is None:
                self._client, self._inbox = Nats(next(self._ports)), f"_INBOX.c.{next(_INBOXES)}"
                self._client.socket.settimeout(_TIMEOUT)
                self._client.subscribe(self._inbox)
            payload = body if isinstance(body, bytes) else json.dumps(body).encode()
            inbox = f"{self._inbox}.{next(_INBOXES)}" if once else self._inbox
            if once:
                self._client.send(f"SUB {inbox} {inbox}", f"UNSUB {inbox} 1")
            self._client.publish(subject, payload, inbox, headers)
            _, reply, head, payload, _ = self._client.receive()
            if not head.startswith(b"NATS/1.0 "):
                return reply, json.loads(payload or b"{}")
        self.close()
        time.sleep(0.05)
        return None

    def ask(
        self, subject: str, body: object = b"", headers: str = "", *, once: bool = False
    ) -> Any:
        deadline = time.monotonic() + PATIENCE
        while (answer := self.attempt(subject, body, headers, once=once)) is None:
            assert time.monotonic() < deadline, f"{subject} has no answer"
        return answer[1]

    def api(self, subject: str, **fields: object) -> Any:
        answer = self.ask(f"$JS.API.{subject}", fields or b"")
        assert "error" not in answer, (subject, answer)
        return answer


@contextmanager
def plain_publishers(ports: Sequence[int]) -> Iterator[dict[str, int]]:
    """Publish equal messages to ``plain.PORT`` through each server, without IDs or retries.

    Yields the number of messages by subject. On exit, the stream has processed all of them.
    """
    sent: dict[str, int] = {}
    stop = Event()

    def publish(port: int) -> None:
        subject = f"plain.{port}"
        with Nats(port) as client:
            # The first acknowledgement shows that this server knows the stream's subscription.
            client.request(subject, {})
            sent[subject] = 1
            while not stop.wait(0.003):
                client.publish(subject, b"")
                sent[subject] += 1
            client.request(subject, {})
            sent[subject] += 1

    with ThreadPoolExecutor(len(ports)) as pool:
        results = pool.map(publish, ports)
        try:
            wait_for(lambda: len(sent) == len(ports), "the first acknowledgements")
            yield sent
        finally:
            stop.set()
            list(results)


class Load:
    """Each message has its own sequence as payload and id, so any loss or repetition shows.

    :ivar done: by stream, the last acknowledged sequence; by consumer, the number of messages.
    :ivar busy: while it is cleared, a stream gets four messages a second, except in ``advance``.
    """

    #: Whether a get may have two answers.
    repeats_gets = False

    def __init__(self, ports: Sequence[int]) -> None:
        self.done = dict.fromkeys([*_STREAMS, "JOBS.c", "LOG.c"], 0)
        self._goal, self.busy = dict(self.done), Event()
        self._ports, self._publishes, self._consumes = ports, True, True
        #: by key, the last job
        self._jobs = {seq % KEYS: seq - KEYS for seq in range(1, KEYS + 1)}
        self._seen: dict[str, set[int]] = {"JOBS.c": set(), "LOG.c": set()}
        with closing(Caller(ports)) as caller:
            for name, config in _STREAMS.items():
                caller.api(f"STREAM.CREATE.{name}", name=name, num_replicas=3, **config)
            # each release continues from the position that the other one has stored
            copy = {"sources": [{"name": "LOG"}], "num_replicas": 3}
            caller.api("STREAM.CREATE.COPY", name="COPY", **copy)
            plain = {"durable_name": "c", "ack_policy": "explicit", "ack_wait": 10**9}
            in_order = {**plain, "metadata": {"pubsub.max_ack_pending_per_key": "1"}}
            for name, consumer in ("LOG", plain), ("JOBS", in_order):
                caller.api(f"CONSUMER.CREATE.{name}.c", stream_name=name, config=consumer)
        self._pool = ThreadPoolExecutor(len(self.done))
        self._work = {name: self._pool.submit(self._run, name) for name in self.done}

    def protect(self, caller: Caller) -> None:
        """Protect the streams that have consumers, and delay the retries of these."""
        for name in ("LOG", "JOBS"):
            config = caller.api(f"STREAM.INFO.{name}")["config"]
            config["metadata"]["pubsub.protected"] = "true"
            caller.api(f"STREAM.UPDATE.{name}", **config)
            config = caller.api(f"CONSUMER.INFO.{name}.c")["config"]
            config["metadata"]["pubsub.retry_delays"] = "100ms"
            caller.api(f"CONSUMER.CREATE.{name}.c", stream_name=name, config=config)

    def take_turns(self, caller: Caller) -> str:
        """Let the keys of the jobs take turns; return the reason for a refusal."""
        config = caller.api("CONSUMER.INFO.JOBS.c")["config"]
        config["metadata"]["pubsub.key_order"] = "turns"
        request = {"stream_name": "JOBS", "config": config}
        answer = caller.ask("$JS.API.CONSUMER.CREATE.JOBS.c", request)
        return str(answer.get("error", {}).get("description", ""))

    def add_quotas(self, caller: Caller) -> None:
        """Give quotas to streams that an earlier release has filled."""
        for name, quota in _QUOTAS.items():
            config = caller.api(f"STREAM.INFO.{name}")["config"]
            config["metadata"] |= quota
            caller.api(f"STREAM.UPDATE.{name}", **config)

    def _run(self, name: str) -> None:
        with closing(Caller(self._ports)) as caller:
            while self._publishes if name in _STREAMS else self._consumes:
                (self._publish if name in _STREAMS else self._consume)(caller, name)

    def _publish(self, caller: Caller, name: str) -> None:
        time.sleep(0.01)
        if self.done[name] >= self._goal[name]:
            self.busy.wait(0.25)
        seq = self.done[name] + 1
        if seq > self.done.get(f"{name}.c", seq) + _BACKLOG:
            return
        subject = {"JOBS": f"jobs.{seq % KEYS}", "KV_b": f"$KV.b.{seq % KEYS}"}.get(name)
        headers = f"Nats-Msg-Id: {seq}"
        if name == "KV_b":
            headers += f"\r\nNats-Expected-Last-Subject-Sequence: {max(seq - KEYS, 0)}"
        answer = caller.ask(subject or name.lower(), seq, headers)
        # the repetition of an update fails its condition
        is_repeated = answer.get("error", {}).get("description") == f"wrong last sequence: {seq}"
        assert answer["seq"] == seq or is_repeated, (seq, answer)
        if name == "KV_b":
            assert caller.ask(f"$JS.API.DIRECT.GET.KV_b.{subject}", once=self.repeats_gets) == seq
        self.done[name] = seq

    def _consume(self, caller: Caller, name: str) -> None:
        got = caller.attempt(f"$JS.API.CONSUMER.MSG.NEXT.{name}", {"expires": 5 * 10**8})
        if got is None:
            return
        reply, seq = got
        assert seq not in self._seen[name], f"{name} has forgotten the acknowledgement of {seq}"
        if name == "JOBS.c":
            assert seq == self._jobs[seq % KEYS] + KEYS, (seq, self._jobs)
            self._jobs[seq % KEYS] = seq
        # Some stay unacknowledged at first, so that later messages of their key have to wait.
        is_rejected = seq % 20 == 7
        if (seq % 50 == 0 or is_rejected) and reply.split(".")[-5] == "1":
            if is_rejected:
                caller.ask(reply, b"-NAK")
            self._jobs[seq % KEYS] -= KEYS * (name == "JOBS.c")
            return
        caller.ask(reply)
        self._seen[name].add(seq)
        self.done[name] += 1

    def _wait(self, condition: Callable[[], bool]) -> None:
        def holds() -> bool:
            for work in self._work.values():
                if work.done():
                    work.result()
            return condition()

        wait_for(holds, f"progress after {self.done}")

    def advance(self, messages: int) -> None:
        """Wait until each client has got on by so many."""
        self._goal = goal = {name: number + messages for name, number in self.done.items()}
        self._wait(lambda: all(self.done[name] >= goal[name] for name in goal))

    def finish(self) -> None:
        """Publish no more, and wait until all messages are consumed."""
        self._publishes = False
        for name in _STREAMS:
            self._work[name].result()
        self._wait(lambda: all(self.done[name] == self.done[name[:-2]] for name in self._seen))

    def close(self) -> None:
        self._publishes = self._consumes = False
        self._pool.shutdown()
