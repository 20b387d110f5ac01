"""Scenarios in which streams fill a container's memory limit, which the kernel enforces."""

from __future__ import annotations

import itertools
import json
from typing import Any

from tests.containers.manual import Terminal
from tests.containers.on_docker import inspect, start_compose, wait_until_healthy
from tests.containers.progress import say, wait_for
from tests.jetstream.processes.clients import Client, code

_BATCH = 2000
_VALUE = "v" * 10
#: By the version of cgroups. Linux has ``memory.peak`` from 5.19 on.
_PEAK_AND_LIMIT = {
    1: "cd /sys/fs/cgroup/memory; cat memory.max_usage_in_bytes memory.limit_in_bytes",
    2: "cd /sys/fs/cgroup; cat memory.peak 2>/dev/null || cat memory.current; cat memory.max",
}


class _Filler:
    """Gives each message a subject of its own, in turn below ``PREFIX.0`` and ``PREFIX.1``."""

    def __init__(self, stream: str, prefix: str, server: str = "") -> None:
        self._stream, self._prefix = stream, prefix
        self._refusal = f"memory budget of server {server}"
        self._numbers = itertools.count()
        self.count = 0

    def _batch(self, client: Client) -> list[Any]:
        """Publish new subjects, and return the errors."""
        numbers = itertools.islice(self._numbers, _BATCH)
        subjects = (f"{self._prefix}.{n % 2}.device-{n:012}" for n in numbers)
        client.sync(*(f"PUB {each} acks {len(_VALUE)}\r\n{_VALUE}" for each in subjects))
        client.wait_until(lambda: len(client.messages) >= _BATCH)
        answers = [json.loads(each.payload) for each in client.messages]
        client.messages.clear()
        errors = [each["error"] for each in answers if code(each)]
        self.count += _BATCH - len(errors)
        return errors

    def fill(self) -> None:
        """Publish until the server refuses for lack of memory, after it has accepted more."""
        with Client(4222) as client:
            client.sync("SUB acks acks")
            # A leader learns of its replicas' free memory a little later.
            wait_for(lambda: not self._batch(client), "room for new messages")
            for batches in itertools.count(1):
                if errors := self._batch(client):
                    break
                if batches % 100 == 0:
                    say(f"    {self.count} messages")
            say(f"  refused at {self.count} messages: {errors[0]}")
            assert all(self._refusal in each.get("description", "") for each in errors), errors[0]
        self.read()

    def read(self) -> None:
        with Client(4222) as client:
            state = client.insist(f"STREAM.INFO.{self._stream}")["state"]
            assert state["messages"] == self.count, state
            last = {"last_by_subj": f"{self._prefix}.0.>"}
            assert client.insist(f"STREAM.MSG.GET.{self._stream}", last)["message"]["data"]

    def purge(self, subjects: str = "") -> None:
        with Client(4222) as client:
            request = {"filter": f"{self._prefix}.{subjects}"} if subjects else None
            purged = client.api(f"STREAM.PURGE.{self._stream}", request)["purged"]
        say(f"  purged {purged} of {self.count}")
        assert 0 < purged < self.count if subjects else purged == self.count
        self.count -= purged


def _assert_never_killed(terminal: Terminal, containers: list[str]) -> None:
    for each in containers:
        fields = ("State.Running", "State.OOMKilled", "RestartCount")
        assert [inspect(terminal, each, field) for field in fields] == ["true", "false", "0"]
        files = _PEAK_AND_LIMIT[terminal.node.cgroups.version]
        peak, limit = map(int, terminal.run(f"docker exec {each} sh -c '{files}'").split())
        say(f"  {each[:15]}: at most {peak >> 20} of {limit >> 20} MiB, with the page cache")


def full_bucket(terminal: Terminal) -> None:
    """A bucket on disk fills 256 MiB; purges heal it, also after a start with a lower limit."""
    container = terminal.run(
        "docker run -d --memory 256m --memory-swap 256m -p 4222:4222 -v data:/data "
        "-e PUBSUB_HEALTH_URL=http://127.0.0.1:8222/healthz?startup=true "
        "pubsub -m 8222 -js -sd /data"
    )
    wait_until_healthy(terminal, container)
    terminal.run("nats kv add devices")
    filler = _Filler("KV_devices", "$KV.devices")
    filler.fill()
    terminal.run("nats kv put devices 0.device-000000000000 overwritten")
    filler.purge("1.>")
    filler.fill()
    _assert_never_killed(terminal, [container])
    say("  restarting with 224 MiB")
    terminal.run(
        f"docker stop {container}; docker update --memory 224m --memory-swap 224m {container}"
    )
    terminal.run(f"docker start {container}")
    wait_until_healthy(terminal, container)
    assert "memory budget" in terminal.attempt("nats kv put devices new refused")[1]
    filler.read()
    filler.purge()
    filler.fill()
    _assert_never_killed(terminal, [container])


def full_memory_stream(terminal: Terminal) -> None:
    """A replicated memory stream fills three servers with unequal limits; purges heal them."""
    limits = {"pubsub-1": "384m", "pubsub-2": "384m", "pubsub-3": "320m"}
    services = {name: {"mem_limit": size, "memswap_limit": size} for name, size in limits.items()}
    terminal.node.write("/tmp/limits.yaml", json.dumps({"services": services}))
    terminal.run("export COMPOSE_FILE=compose.yaml:/tmp/limits.yaml")
    start_compose(terminal)
    with Client(4222) as client:
        config = {"name": "M", "subjects": ["m.>"], "storage": "memory", "num_replicas": 3}
        client.insist("STREAM.CREATE.M", config)
        # The server with the lowest limit follows, so the leader has to refuse on its behalf.
        if client.insist("STREAM.INFO.M")["cluster"]["leader"] == "pubsub-3":
            client.insist("STREAM.LEADER.STEPDOWN.M")
    filler = _Filler("M", "m", "pubsub-3")
    filler.fill()
    for subjects in "1.>", "":
        filler.purge(subjects)
        filler.fill()
    _assert_never_killed(terminal, [f"pubsub-{name}-1" for name in limits])
