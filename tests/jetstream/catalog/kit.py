"""Looks at the meta group of simulated servers."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from pubsub.config.build import configure
from pubsub.jetstream.catalog.meta import MetaGroup
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine


def meta_of(machine: Machine) -> MetaGroup:
    """The member of a server, which is ``None`` while that is alone."""
    part: Any = machine.server.part("jetstream")
    meta: MetaGroup = part.meta
    return meta


def formed(cluster: Cluster, machines: Iterable[Machine] = (), seconds: float = 30.0) -> Machine:
    """Wait until the running servers, or these, are voters of one group; return its leader."""
    members = [*machines] or [each for each in cluster if each.is_up]

    def leaders() -> list[Machine]:
        metas = [meta_of(each) for each in members if each.is_ready]
        if len(metas) < len(members) or not all(metas):
            return []
        # the routes of the other accounts may come later than that of the system account
        linked = [each.server.cluster.members for each in members]
        if any({*it.remotes} != {*it.dedicated["SYS"]} for it in linked):
            return []
        if len({(meta.membership, meta.leader) for meta in metas}) > 1:
            return []
        if not all(meta.is_current and meta.group and meta.group.is_current for meta in metas):
            return []
        return [each for each in members if meta_of(each).leads]

    leader: Machine = cluster.until(leaders, seconds)[0]
    cluster.advance(0.1)
    return leader


def health(machine: Machine) -> str:
    """What ``/healthz`` reports about JetStream."""
    return "\n".join(problem.text for problem in machine.server.jetstream_problems())


def logged(cluster: Cluster, text: str) -> list[str]:
    """The names of the servers that have logged a text, once for each line."""
    return sorted(line.split()[1] for line in cluster.log if text in line)


def route(machine: Machine, *numbers: int) -> None:
    """Replace the routes of a server."""
    urls = ", ".join(f'"nats://192.0.2.{number}:6222"' for number in numbers)
    machine.config = re.sub(r"routes: \[.*?\]", f"routes: [{urls}]", machine.config)


def reload(machine: Machine) -> None:
    """Let a server use its ``config``."""
    options = configure(text=machine.config, flags={"dont_listen": True}).options
    with machine.process.entered():
        machine.server.apply_reload(machine.server.prepare_reload(options))


def stored(cluster: Cluster, machine: Machine | str, stream: str = "S") -> int:
    """The number of messages in a stream."""
    answer = cluster.client(machine).request(f"STREAM.INFO.{stream}")
    assert "state" in answer, answer
    count: int = answer["state"]["messages"]
    return count


def servers_of(cluster: Cluster, stream: str = "S") -> list[str]:
    """The names of the servers that should have a stream."""
    meta = meta_of(formed(cluster, [each for each in cluster if each.is_up and not health(each)]))
    record = meta.catalog.find("A", stream)
    assert record is not None
    return sorted(map(meta.name_of, record.wanted))
