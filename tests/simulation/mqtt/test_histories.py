"""MQTT keeps its guarantees in random histories, and the simulation finds it if it does not.

``python -m tests.simulation --mqtt --seed N --details --log 200`` shows the packets of one.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from itertools import count, islice

import pytest

from tests.simulation.command import COMMAND
from tests.simulation.mqtt.controls import MQTT_CONTROLS
from tests.simulation.mqtt.simulation import MqttSimulation
from tests.simulation.search import is_exposed
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

#: both routers are among them
_SEEDS = (3, 26, 38, 45)
#: What these have to reach, or they would prove little.
_PATHS = (
    *("acks", "wills", "UNSUBACKs", "retained messages", "sessions resumed", "sessions discarded"),
    *("messages repeated by devices", "messages repeated by servers", "sessions recovered"),
    "new messages before repeats",
)


@pytest.mark.time_limit(400)
def test_histories_keep_all_invariants_and_take_the_rare_paths() -> None:
    totals: Counter[str] = Counter()
    for seed in _SEEDS:
        simulation = MqttSimulation(seed)
        sys.stdout.write(f"seed {seed}: {simulation}\n")
        simulation.live()
        totals += simulation.totals
    assert [path for path in _PATHS if not totals[path]] == []


@pytest.mark.slow
def test_a_seed_gives_the_same_history_in_another_process() -> None:
    simulation = MqttSimulation(_SEEDS[0], details=True)
    simulation.live()
    arguments = ["--mqtt", "--seed", str(_SEEDS[0]), "--details", "--log", "100000"]
    done = subprocess.run(
        [*COMMAND, *arguments],
        env={**os.environ, "PYTHONHASHSEED": "1"},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    log = simulation.cluster.log
    assert len(log) > 1000
    assert done.stdout.splitlines()[: len(log)] == log


def _slow(control: str, finding: str) -> object:
    return pytest.param(control, finding, marks=pytest.mark.slow)


@pytest.mark.parametrize(
    ("control", "finding"),
    [
        _slow("puback-before-the-commit", r"10: (d\d|the shared subscription) lacks"),
        _slow("puback-without-the-stream", "10: the stream lacks"),
        _slow("forget-retained-messages", "10: .* is retained instead of"),
        ("connack-without-a-record", "11: .* has lost its session"),
        _slow("suback-without-a-record", r"10: d\d lacks"),
        _slow("unsuback-without-a-record", "11: .* without a subscription"),
        _slow("pubcomp-without-a-record", r"10: d\d lacks"),
        ("forget-held-packet-ids", "12: .* twice"),
        _slow("reserve-nothing", "12: the stream .* twice"),
        _slow("resume-with-new-packet-ids", "12: .* twice"),
        ("resume-in-reverse", "13: .* resumes with"),
        _slow("send-a-backlog-in-reverse", "13: .* after"),
        _slow("forget-wills", "15: .* is missing"),
        _slow("never-expire", "16: .* remains"),
        _slow("ignore-receive-maximum", "14: .* Receive Maximum"),
    ],
)
def test_random_faults_expose_a_control(control: str, finding: str) -> None:
    def short(seed: int) -> MqttSimulation:
        simulation = MqttSimulation(seed)
        simulation.seconds = 3
        return simulation

    small = (seed for seed in count(1) if len(short(seed).cluster.machines) == 3)
    assert is_exposed(MQTT_CONTROLS[control], f"invariant {finding}", short, islice(small, 40))
