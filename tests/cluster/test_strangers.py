"""Routes without a password are admitted by their addresses, in a cluster with users."""

from __future__ import annotations

import re

import pytest
from twisted.internet.task import deferLater

from pubsub.cluster.strangers import Strangers
from pubsub.parts import routes
from tests.jetstream.catalog.kit import reload
from tests.simulation.cluster import Cluster


@pytest.mark.parametrize(
    ("peer", "is_admitted"),
    [
        ("127.0.0.1", True),
        ("::1", True),
        ("192.0.2.9", True),
        ("192.0.2.1", True),
        ("::ffff:192.0.2.1", True),
        ("2001:db8::1%eth0", True),
        ("192.0.2.2", False),
        ("127.0.0.6", False),
    ],
)
def test_only_this_machine_and_listed_addresses_are_admitted(peer: str, is_admitted: bool) -> None:
    strangers = Strangers(lambda: 0.0, lambda: ["192.0.2.1", "2001:DB8:0::1", "name"])
    assert bool(strangers.refusal("route", peer, own="192.0.2.9")) != is_admitted


def test_warnings_are_few_and_end_after_a_minute() -> None:
    now = 0.0
    strangers = Strangers(lambda: now, tuple)
    for number in range(100):
        strangers.refusal("route", f"192.0.2.{number}", own="")
    assert len(strangers.warnings()) == 10
    now = 61.0
    assert strangers.warnings() == []


def _list(machine, *names: str) -> None:
    urls = ", ".join(f'"nats://{name}:6222"' for name in names)
    config = machine.config.replace(", allow_anonymous: true", "")
    machine.config = re.sub(r"routes: \[.*?\]", f"routes: [{urls}]", config)


def _peers(machine) -> int:
    return len(machine.server.cluster.members.remotes)


def _refusals(machine) -> list[str]:
    with machine.process.entered():
        return [*map(str, machine.server.cluster.context.strangers.warnings())]


def test_new_member_is_refused_until_a_reload_lists_it() -> None:
    with Cluster(4, start=False) as cluster:
        lookups = []

        def resolve(process, host):
            lookups.append(process.machine)
            return deferLater(process, 0.001, lambda: [cluster[host].address])

        cluster.patch.setattr(routes, "resolve", resolve)
        *members, new = cluster.machines
        for each in members:
            _list(each, "n1", "n2", "n3")
            each.start()
        cluster.settle()

        def lookups_of_members() -> int:
            lookups.clear()
            cluster.advance(20)
            return sum(each in members for each in lookups)

        usual = lookups_of_members()
        _list(new, "n1", "n2", "n3", "n4")
        new.start()
        assert lookups_of_members() == usual
        assert [_peers(each) for each in cluster] == [2, 2, 2, 0]
        [warning] = _refusals(members[0])
        assert new.address in warning

        for each in members:
            _list(each, "n1", "n2", "n3", "n4")
            reload(each)
        cluster.until(lambda: all(_peers(each) == 3 for each in cluster), 5)
        assert _refusals(members[0]) == []
