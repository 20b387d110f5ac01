"""Reads the monitoring pages of simulated servers."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from pubsub.monitor.pages import Pages
from tests.monitor.metrics.everything import Samples, page_of, samples
from tests.support.finished import finished

if TYPE_CHECKING:
    from tests.simulation.machine import Machine


def get(machine: Machine, url: str) -> tuple[int, Any]:
    """The status code and the JSON of a page."""
    path, _, query = url.partition("?")
    with machine.process.entered():
        answer = finished(Pages(machine.server, machine.process).answer(path, query.encode()))
    return answer.code, json.loads(b"".join(answer.body))


def error(machine: Machine, query: str = "") -> str:
    """That of ``/healthz``; ``""`` if the server is healthy."""
    code, page = get(machine, f"/healthz?{query}")
    assert (code == 200) == ("error" not in page)
    return str(page.get("error", ""))


def errors(machine: Machine) -> list[str]:
    """All errors of ``/healthz``."""
    return [each["error"] for each in get(machine, "/healthz?details=1")[1].get("errors", ())]


def metrics(machine: Machine) -> Samples:
    with machine.process.entered():
        return samples(page_of(machine.server))  # type: ignore[arg-type]
