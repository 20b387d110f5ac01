"""The result of a campaign as reStructuredText."""

from __future__ import annotations

import os
import platform
import subprocess
import time
from pathlib import Path

from tests.crash.campaign import MEGABYTE, Campaign
from tests.crash.child import ROOT

__all__ = ["render"]


def _commit() -> str:
    done = subprocess.run(
        ["git", "-C", str(ROOT), "log", "-1", "--format=%h of %cs"], capture_output=True, text=True
    )
    return done.stdout.strip() or "unknown"


def _processor() -> str:
    path = Path("/proc/cpuinfo")
    lines = path.read_text().splitlines() if path.exists() else []
    names = [line.partition(": ")[2] for line in lines if line.startswith("model name")]
    return f"{os.cpu_count()} x {names[0] if names else platform.machine()}"


def _rows(campaign: Campaign) -> list[tuple[str, str]]:
    first, last = campaign.seed, campaign.seed + campaign.scenarios - 1
    rows = [
        ("Date", time.strftime("%Y-%m-%d")),
        ("Commit", _commit()),
        ("Machine", f"{_processor()}, Python {platform.python_version()}"),
        ("Duration", f"{campaign.seconds / 60:.0f} minutes"),
        ("Scenarios", f"{campaign.scenarios:,}, seeds {first} to {last}"),
    ]
    rows += [(name.capitalize(), f"{count:,}") for name, count in sorted(campaign.totals.items())]
    if campaign.memory and campaign.scenarios == 1:
        sizes = [size // MEGABYTE for size in campaign.memory]
        rows.append(("Memory before each crash, MB", " ".join(map(str, sizes))))
    rows.append(("Broken promises", str(len(campaign.violations))))
    for fault, noticed in campaign.noticed.items():
        rows.append((f"Server that {fault}", f"noticed: {noticed}" if noticed else "NOT NOTICED"))
    return rows


def render(campaign: Campaign) -> str:
    """Return the report."""
    lines = [".. list-table::", "   :widths: 40 60", ""]
    for name, value in _rows(campaign):
        lines += [f"   * - {name}", f"     - {value}"]
    for violation in campaign.violations:
        lines += ["", f"{violation.plan}::", ""]
        lines += [f"    {line}" for line in violation.text.splitlines()]
    return "\n".join([*lines, ""])
