"""The compiled units of JetStream: their order, their tests, and constants shared with Python."""

from __future__ import annotations

import re
from importlib.util import find_spec
from pathlib import Path

import pytest

from pubsub.jetstream import sequence_sets, subject_tree
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import index, memory
from pubsub.jetstream.store.files import records, runs
from pubsub.jetstream.streams import batches, headers, prefixes, retention
from pubsub.runtime.extensions import are_enabled

#: the sources: an installed package does not contain all of them
FOLDER = Path(__file__).parents[3] / "pubsub" / "jetstream" / "native"
TESTS = Path(__file__).parents[2]

#: From the bottom up, with the test that covers each unit. A unit may use only those above it.
COVERS = {
    "named_pairs": "jetstream/consumers/test_progress.py",
    "packed": "jetstream/store/test_replica_histories.py",
    "headers": "jetstream/native/test_agreement.py",
    "columns": "jetstream/store/files/test_hints.py",
    "records": "jetstream/store/files/test_recovery.py",
    "index_parts": "jetstream/store/test_stores.py",
    "chains": "jetstream/test_subject_tree.py",
    "subject_tree": "jetstream/test_subject_tree.py",
    "prefixes": "jetstream/test_quotas.py",
    "subjects": "jetstream/store/test_queries.py",
    "selection": "jetstream/store/test_queries.py",
    "sequence_sets": "jetstream/store/test_queries.py",
    "index_tail": "jetstream/native/test_agreement.py",
    "removal": "jetstream/store/test_stores.py",
    "log_tail": "jetstream/native/test_agreement.py",
    "run_writer": "mqtt/test_runs.py",
    "replay": "jetstream/store/files/test_recovery.py",
    "republishing": "jetstream/native/test_agreement.py",
    "reader": "jetstream/native/test_reader.py",
    "stored": "jetstream/native/test_delivery.py",
    "changes": "jetstream/store/test_replica_histories.py",
    "archiving": "jetstream/native/test_archiving.py",
    "pages": "jetstream/native/test_pages.py",
    "delivery": "jetstream/native/test_delivery.py",
    "runs": "jetstream/store/files/test_runs.py",
    "progress": "jetstream/consumers/test_progress.py",
    "dropping": "jetstream/store/files/test_hints.py",
    "id_table": "jetstream/streams/test_id_table.py",
    "stored_headers": "jetstream/streams/test_stored_headers.py",
    "keys": "jetstream/consumers/test_keys.py",
    "answers": "jetstream/streams/test_answers.py",
    "acks": "jetstream/native/test_delivery.py",
    "open_batches": "jetstream/native/test_batches.py",
    "fast_batches": "jetstream/native/test_batches.py",
    "atomic_batches": "jetstream/native/test_batches.py",
    "intake": "jetstream/native/test_agreement.py",
    "copying": "jetstream/native/test_copying.py",
    "syncer": "jetstream/store/files/test_io.py",
}
ORDER = list(COVERS)


def test_each_unit_has_its_place_and_its_test() -> None:
    assert {path.stem for path in FOLDER.glob("*.p[xy][xd]")} == COVERS.keys()
    assert [name for name in COVERS.values() if not (TESTS / name).exists()] == []


@pytest.mark.parametrize("unit", ORDER)
def test_a_unit_uses_only_units_before_it(unit: str) -> None:
    texts = [path.read_text(encoding="utf-8") for path in FOLDER.glob(f"{unit}.p[xy][xd]")]
    used = re.findall(r"^from pubsub\.jetstream\.native\.(\w+) c?import", "\n".join(texts), re.M)
    before = ORDER[: ORDER.index(unit) + 1]
    assert [name for name in used if name not in before] == []


def test_units_that_are_built_are_used() -> None:
    """An error while they are imported, such as a cycle, would only make everything slow."""
    assert COMPILED is (are_enabled() and find_spec("pubsub.jetstream.native.intake") is not None)


def _numbers(unit: str) -> dict[str, int]:
    """The constants of a unit."""
    found: dict[str, int] = {}
    for path in FOLDER.glob(f"{unit}.p[xy][xd]"):
        text = path.read_text(encoding="utf-8")
        pairs = re.findall(r"^    ([A-Z_]+) = (\d+|0x[0-9A-F]+)$", text, re.M)
        found.update({name: int(value, 0) for name, value in pairs})
    return found


def test_numbers_are_those_of_python() -> None:
    kinds = ("PROGRESS_CHANGED", "SYNCED", "APPLIED", "ALL_SYNCED")
    assert _numbers("replay") == {name: getattr(records, name) for name in kinds}
    for name, value in _numbers("records").items():
        if name != "HEADERS_LENGTH":
            assert getattr(records, name) == value
    assert _numbers("index_parts") == {"BLOCK": index.BLOCK}
    assert _numbers("removal") == {"STEPS": index._STEPS}
    assert _numbers("columns") == {"FARTHEST": index.FARTHEST}
    for name in ("DEEPEST", "FIRST_TRY"):
        assert _numbers("subject_tree")[name] == getattr(subject_tree, f"_{name}")
    assert _numbers("sequence_sets") == {"RANGE": sequence_sets._RANGE}
    assert _numbers("log_tail") == {"IN_MEMORY": memory._OVERHEAD}
    for name, value in _numbers("runs").items():
        assert getattr(runs, f"_{name}") == value
    for name, value in _numbers("atomic_batches").items():
        assert getattr(batches, f"_{name}") == value
    for name in ("COUNTED", "MARKER", "SUPERSEDED"):
        assert _numbers("prefixes")[name] == getattr(prefixes, name)
    found = _numbers("intake")
    assert found.pop("TRIMMED") == retention._TOGETHER
    assert found.pop("MAX_SUBJECT") == 2**16 - 1
    del found["AHEAD"], found["TOGETHER"], found["KEPT"], found["REPLACED"]
    del found["COUNTERS"], found["SHORT_TTL"]
    assert found == {"LARGEST": headers.LARGEST, "MAX_HEADERS": headers.MAX_HEADERS}
