"""Busy sessions through power cuts, a full disk, and the death of a cluster's servers."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from tests.crash.child import CrashServer
from tests.mqtt.conftest import Site, Start
from tests.mqtt.device import PUBREC
from tests.mqtt.fleet import Fleet
from tests.support.patience import wait_for

_FILTERS = {
    "once": ("t", 2),
    "often": ("t/#", 1),
    "odd": ("$share/g/t", 2),
    "even": ("$share/g/t", 2),
}


def _forgetful(start: Start, directory: Path, fault: str = "-") -> Site:
    """A server whose disk loses what was not synced when it is killed."""
    return start(kind=CrashServer, variables={"PUBSUB_DISK": str(directory)}, fault=fault)


def _broken(sites: list[Site], faults: Iterable[Callable[[Fleet], object]]) -> list[str]:
    """Let faults happen to a busy fleet; return the receivers that lack what is promised."""
    stream = {"name": "S", "subjects": ["t"], "num_replicas": len(sites)}
    for name, (wanted, qos) in _FILTERS.items():
        sites[0].offline(name, wanted, options=qos)
    assert "error" not in sites[0].nats().request("$JS.API.STREAM.CREATE.S", stream)
    chance = Random(1)
    with closing(Fleet([site.port for site in sites], [*_FILTERS])) as fleet:
        for fault in faults:
            fleet.advance(chance.randrange(100, 300))
            fault(fleet)
        fleet.advance(50)
        fleet.finish()
        wait_for(lambda: any(each.figures().get("messages") == 0 for each in sites), "deliveries")
    got, info = fleet.received, sites[0].nats().request("$JS.API.STREAM.INFO.S")
    found = {
        "QoS 2": got["once"],
        "QoS 1": [*dict.fromkeys(got["often"])],
        "group": sorted(got["odd"] + got["even"]),
        "stream": [*range(info.get("state", {}).get("messages", 0))],
    }
    return [name for name, numbers in found.items() if numbers != [*range(fleet.published)]]


@pytest.mark.time_limit(600)
@pytest.mark.parametrize("cuts", [3, pytest.param(30, marks=pytest.mark.slow)])
def test_power_cuts_neither_lose_nor_repeat(start: Start, tmp_path: Path, cuts: int) -> None:
    site = _forgetful(start, tmp_path)
    assert _broken([site], [lambda fleet: site.crash()] * cuts) == []


@pytest.mark.slow
def test_that_is_detected_if_a_server_acknowledges_early(start: Start, tmp_path: Path) -> None:
    site = _forgetful(start, tmp_path, "acknowledges early")
    assert "QoS 2" in _broken([site], [lambda fleet: site.crash()] * 5)


def test_a_failed_commit_is_not_acknowledged(start: Start, tmp_path: Path) -> None:
    site = _forgetful(start, tmp_path)
    kept, sender = site.session("a", 5), site.device(version=5)
    kept.subscribe("t")
    sender.publish("t", b"before")
    (tmp_path / "full").touch()
    assert sender.publish("t", b"refused") == 0x80
    (tmp_path / "full").unlink()
    wait_for(lambda: sender.publish("t", b"after") == 0, "space")
    kept = site.session("a")
    assert (kept.payloads(2), kept.unread()) == ([b"before", b"after"], 0)


def test_sessions_are_offline_while_a_failed_sync_cannot_be_reverted(
    start: Start, tmp_path: Path
) -> None:
    site = _forgetful(start, tmp_path)
    site.offline("a", "t", options=2)
    sender = site.session("sender", 5)
    assert sender.publish("t", b"before") == 0
    (tmp_path / "broken").touch()
    sender.offer("t", b"once", 4, 7)
    wait_for(lambda: "offline until its files can be read" in site.server.log, "the failure")
    assert not site.is_healthy()
    (tmp_path / "broken").unlink()
    wait_for(lambda: "can be read again" in site.server.log, "the return of the stream")
    with suppress(OSError):
        first, body = sender.read()
        assert first >> 4 != PUBREC or body[2:3] >= b"\x80"
    site.crash()
    sender = site.session("sender", 5)
    sender.offer("t", b"once", 12, 7)
    assert sender.expect(PUBREC)[2:3] < b"\x80"
    assert site.session("a").payloads(2) == [b"before", b"once"]


@pytest.mark.parametrize("deaths", [1, pytest.param(5, marks=pytest.mark.slow)])
def test_devices_resume_on_other_servers_when_the_leader_dies(
    cluster: list[Site], deaths: int
) -> None:
    def kill_leader(fleet: Fleet) -> None:
        wait_for(lambda: any("sessions" in site.figures() for site in cluster), "a leader")
        leader = max(cluster, key=lambda site: "sessions" in site.figures())
        leader.server.kill()
        fleet.advance(100)
        leader.server.start()
        wait_for(leader.is_healthy, "the return of the server")

    assert _broken(cluster, [kill_leader] * deaths) == []


@pytest.mark.slow
def test_leaders_step_down_or_freeze_under_a_busy_fleet(cluster: list[Site]) -> None:
    def step_down(fleet: Fleet) -> None:
        subject = "$JS.API.STREAM.LEADER.STEPDOWN.$MQTT_state"
        wait_for(lambda: cluster[0].nats().request(subject).get("success"), "a new leader")

    def freeze(fleet: Fleet) -> None:
        *others, leader = sorted(cluster, key=lambda site: "sessions" in site.figures())
        leader.server.pause()
        wait_for(lambda: any("sessions" in site.figures() for site in others), "a new leader")
        leader.server.resume()

    assert _broken(cluster, [step_down, freeze] * 3) == []
