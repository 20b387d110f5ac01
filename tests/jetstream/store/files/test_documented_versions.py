"""The table of a store's files in the manual has the versions that the server writes."""

from __future__ import annotations

import re
from pathlib import Path

from pubsub.consensus import log_format
from pubsub.jetstream.catalog import snapshot
from pubsub.jetstream.store.files import (
    hints,
    journal,
    keys,
    manifest,
    marker,
    ownership,
    records,
    references,
)
from pubsub.values.levels import LEVEL_1

PAGE = Path(__file__).parents[4] / "docs" / "internals" / "formats.rst"


def test_each_file_has_its_newest_version() -> None:
    rows = re.findall(r"- ``(\w+)\.py``\n +- (\d+)\n", PAGE.read_text(encoding="utf-8"))
    assert {module: int(version) for module, version in rows} == {
        "marker": marker.VERSION,
        "manifest": manifest.NEWEST,
        "keys": keys._VERSION,
        "journal": journal.VERSION,
        "records": records.NEWEST,
        "references": references.VERSION,
        "hints": int(hints.MAGIC.split()[2]),
        "ownership": int(ownership._HEAD.split()[2]),
    }


def test_each_file_of_a_cluster_has_its_newest_version() -> None:
    row = r"``([\w-]+)``\n +- ``pubsub/\S+``\n +- (\d+)\n"
    rows = re.findall(row, PAGE.read_text(encoding="utf-8"))
    assert {name: int(version) for name, version in rows} == {
        "raft-head": log_format.VERSION,
        "catalog": snapshot._VERSION,
        "membership": LEVEL_1 + 1,
    }
