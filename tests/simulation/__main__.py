"""Runs random histories of clusters with faults, and checks the promises of replication.

    python -m tests.simulation --minutes 30
    python -m tests.simulation --seed 17 --log 300
    python -m tests.simulation --mqtt --minutes 30
    python -m tests.simulation --fleet --minutes 20

A seed always gives the same history. Each finding is printed with the command that repeats it, and
the search goes on. The exit status is 1 after a finding. ``simulation.py`` lists the invariants.
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import io
import random
import re
import signal
import sys
import time
import traceback
from collections import Counter
from collections.abc import Sequence
from itertools import count
from typing import Any

from twisted.logger import globalLogBeginner

from tests.simulation.controls import CONTROLS
from tests.simulation.fleet.controls import FLEET_CONTROLS
from tests.simulation.fleet.simulation import FleetSimulation
from tests.simulation.jobs import JOB_CONTROLS, JobSimulation
from tests.simulation.model import Violation
from tests.simulation.mqtt.controls import MQTT_CONTROLS
from tests.simulation.mqtt.simulation import MqttSimulation
from tests.simulation.simulation import Simulation
from tests.simulation.turns import TURN_CONTROLS, TurnSimulation
from tests.simulation.volumes import VOLUME_CONTROLS, VolumeSimulation
from tests.support.disk import free_discarded

_CONTROLS: dict[str, Any] = {**CONTROLS, **MQTT_CONTROLS, **FLEET_CONTROLS, **JOB_CONTROLS}
_CONTROLS |= VOLUME_CONTROLS | TURN_CONTROLS
#: Seconds between two lines of progress.
_PROGRESS = 30.0
#: Seconds of CPU time after which a history counts as an endless loop.
_ENDLESS = 60.0
#: the lines of each start, and those about routes
_ROUTINE = re.compile(
    r" [ns]\d (  [A-Z]|Starting|Plaintext|Cluster name|Listening|Error trying|192\.)"
)


def _interrupt(*_: object) -> None:
    raise TimeoutError("the history does not end")


def _say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.simulation",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seed", type=int, help="the first seed; by default a random one")
    parser.add_argument("--minutes", type=float, default=0, help="go on with the next seeds")
    parser.add_argument("--mqtt", action="store_true", help="the clients are MQTT devices")
    parser.add_argument("--fleet", action="store_true", help="a hub with leaf nodes as its sites")
    parser.add_argument("--retries", action="store_true", help="a work queue whose jobs fail")
    parser.add_argument("--turns", action="store_true", help="the same with turns and priorities")
    parser.add_argument("--volumes", action="store_true", help="servers come back empty")
    parser.add_argument("--first", action="store_true", help="stop at the first finding")
    parser.add_argument("--log", type=int, default=0, metavar="LINES", help="print the last lines")
    parser.add_argument("--details", action="store_true", help="log requests and entries, too")
    parser.add_argument("--control", choices=_CONTROLS, help="build a fault into the servers")
    options = parser.parse_args(arguments)
    options.mqtt |= options.control in MQTT_CONTROLS
    options.fleet |= options.control in FLEET_CONTROLS
    options.retries |= options.control in JOB_CONTROLS
    options.turns |= options.control in TURN_CONTROLS
    options.volumes |= options.control in VOLUME_CONTROLS
    if options.mqtt + options.fleet + options.retries + options.turns + options.volumes > 1:
        parser.error("choose one of --mqtt, --fleet, --retries, --turns and --volumes")
    globalLogBeginner.beginLoggingTo([], redirectStandardIO=False)
    first = random.randrange(10**9) if options.seed is None else options.seed
    totals: Counter[str] = Counter()
    findings: dict[str, list[int]] = {}
    gc.freeze()
    gc.set_threshold(50_000)
    began = shown = time.monotonic()
    with contextlib.suppress(KeyboardInterrupt):
        for seed in count(first):
            _examine(seed, options, totals, findings)
            free_discarded()
            # no finalizer of one history may run during the next one
            gc.collect()
            now = time.monotonic()
            if now - began >= 60 * options.minutes or (findings and options.first):
                break
            if now - shown >= _PROGRESS:
                shown = now
                _say(f"{now - began:.0f} s: {_summary(first, totals, findings)}")
    for name, number in sorted(totals.items()):
        _say(f"{number:>10,} {name}")
    for kind, seeds in findings.items():
        _say(f"{kind}\n    seeds {' '.join(map(str, seeds[:20]))}")
    _say(_summary(first, totals, findings))
    return int(bool(findings))


def _summary(first: int, totals: Counter[str], findings: dict[str, list[int]]) -> str:
    faults = sum(number for name, number in totals.items() if name.startswith("fault"))
    return (
        f"{totals['histories']:,} histories from seed {first}, {totals['acks']:,} acknowledged "
        f"messages, {faults:,} faults, {sum(map(len, findings.values()))} findings"
    )


def _examine(
    seed: int, options: argparse.Namespace, totals: Counter[str], findings: dict[str, list[int]]
) -> None:
    """Run one history, and add its seed to the findings of its kind if it has one."""
    kinds = {"fleet": FleetSimulation, "mqtt": MqttSimulation, "retries": JobSimulation}
    kinds |= {"turns": TurnSimulation, "volumes": VolumeSimulation}
    create: Any = next((kinds[name] for name in kinds if getattr(options, name)), Simulation)
    simulation, text = create(seed, details=options.details), ""
    signal.signal(signal.SIGVTALRM, _interrupt)
    signal.setitimer(signal.ITIMER_VIRTUAL, _ENDLESS, 1)
    try:
        with contextlib.redirect_stdout(io.StringIO()):
            simulation.live(_CONTROLS.get(options.control, id))
    except Violation as violation:
        text = str(violation)
    except Exception:  # noqa: BLE001  the search goes on
        text = traceback.format_exc()
    signal.setitimer(signal.ITIMER_VIRTUAL, 0)
    totals.update(simulation.totals, histories=1)
    totals["simulated seconds"] += round(simulation.now)
    log = [line for line in simulation.cluster.log if options.details or not _ROUTINE.search(line)]
    for line in log[-options.log :] if options.log else ():
        _say(line)
    if text:
        lines = text.strip().splitlines()
        line = lines[-1] if "Traceback" in text else lines[0]
        kind = re.sub(r"(?<!invariant )\b(\w*\d\w*|LOG|KV|QUEUE|INTEREST|ORIGIN)", "#", line)[:100]
        flags = "".join(f" --{name}" for name in kinds if getattr(options, name))
        flags += f" --control {options.control}" * bool(options.control)
        _say(f"seed {seed}, at {simulation.now:.4f} s; {simulation}")
        _say(f"  as seed {findings[kind][0]}: {line}" if kind in findings else "\n".join(lines))
        _say(f"  repeat: python -m tests.simulation --seed {seed} --log 200{flags}\n")
        findings.setdefault(kind, []).append(seed)


if __name__ == "__main__":
    sys.exit(main())
