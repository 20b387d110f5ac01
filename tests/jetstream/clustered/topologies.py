"""Rewrites the configurations of simulated servers into other topologies."""

from __future__ import annotations

import re

from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine

_WITHOUT = "N { users: [{user: N, password: secret}] }\n  SYS {"


def _edit(machine: Machine, pattern: str, text: str) -> None:
    machine.config, count = re.subn(pattern, text.replace("\\", "\\\\"), machine.config, count=1)
    assert count


def _turn_off(machine: Machine) -> None:
    _edit(machine, r"jetstream \{[^}]*\}", "")


def _start(cluster: Cluster) -> None:
    for each in cluster:
        _edit(each, r"SYS \{", _WITHOUT)
        each.start()
    cluster.advance(5)


def _link_by_gateways(cluster: Cluster, names: str) -> None:
    """Put each server into the cluster with its letter."""
    addresses = {
        name: [each.address for each, own in zip(cluster, names, strict=True) if own == name]
        for name in names
    }

    def urls(name: str, port: int) -> str:
        return ", ".join(f'"nats://{address}:{port}"' for address in addresses[name])

    gateways = ", ".join(f"{{name: {name}, urls: [{urls(name, 7222)}]}}" for name in addresses)
    for each, name in zip(cluster, names, strict=True):
        own = f"name: {name}, host: {each.address}, allow_anonymous: true"
        _edit(
            each,
            r"cluster \{.*",
            f"cluster {{ {own}, port: 6222, pool_size: 1, routes: [{urls(name, 6222)}] }}\n"
            f"gateway {{ {own}, port: 7222, gateways: [{gateways}] }}",
        )
