"""Reloads simulated servers, and reads the warnings of their health checks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.config.build import configure
from tests.monitor.clustered.pages import get

if TYPE_CHECKING:
    from tests.simulation.machine import Machine


def warnings(machine: Machine) -> set[tuple[str, str]]:
    found = get(machine, "/healthz")[1].get("warnings", ())
    return {(each["condition"], each["stream"]) for each in found}


def reload(machine: Machine) -> None:
    options = configure(text=machine.config, flags={"dont_listen": True}).options
    with machine.process.entered():
        machine.server.apply_reload(machine.server.prepare_reload(options))
