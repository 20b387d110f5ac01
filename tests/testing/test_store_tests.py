"""The shipped tests of stores pass correct stores, and find each kind of bug."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from pubsub.testing.store_tests import StoreTests

pytestmark = [pytest.mark.slow]

ROOT = Path(__file__).parents[2]
_PLUGIN = """
from pubsub.plugins import LazyStoreBackend

under_test = LazyStoreBackend("under_test", {!r})
"""


@pytest.fixture
def plugins(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file for the plugin, in a directory on the import path that has the stores."""
    directory = tmp_path_factory.mktemp("plugins")
    (directory / "twisted/plugins").mkdir(parents=True)
    shutil.copy(ROOT / "examples/store/lmdb_store.py", directory)
    shutil.copy(ROOT / "tests/jetstream/json_lines.py", directory)
    shutil.copy(ROOT / "tests/testing/faulty_stores.py", directory)
    monkeypatch.setenv("PYTHONPATH", str(directory), prepend=os.pathsep)
    return directory / "twisted/plugins/under_test.py"


class TestFile(StoreTests):
    backend = "file"


class TestSqlite(StoreTests):
    backend = "sqlite"


class TestExampleOfAnEarlierRelease(StoreTests):
    backend = "under_test"

    @pytest.fixture(autouse=True)
    def _install(self, plugins: Path) -> None:
        plugins.write_text(_PLUGIN.format("json_lines:JsonLinesBackend"))


@pytest.mark.parametrize(
    ("store", "test", "finding"),
    [
        ("Buffering", "kill_loses_no_successful_commit", "the stream is missing"),
        ("Hasty", "kill_loses_no_successful_commit", "after a kill, the stream differs"),
        ("Hoarding", "kill_keeps_created_and_deleted_streams", "a stream twice"),
        ("Hoarding", "random_changes_agree_with_the_model", "messages instead of"),
        ("Piecemeal", "kill_during_a_write_leaves_all_of_it_or_nothing", "out of order"),
        ("Swallowing", "failed_writes_are_reported_and_undone", "succeeded although writes fail"),
        ("NotReverting", "failed_writes_are_reported_and_undone", "after a failed commit, the"),
    ],
)
def test_bug_is_found(store: str, test: str, finding: str, plugins: Path, tmp_path: Path) -> None:
    plugins.write_text(_PLUGIN.format(f"faulty_stores:{store}"))
    tests = StoreTests()
    tests.backend = "under_test"
    with pytest.raises(AssertionError, match=finding):
        getattr(tests, f"test_{test}")(tmp_path)


def test_own_way_to_fail_writes_replaces_the_limit_on_files(tmp_path: Path) -> None:
    calls: list[bool] = []

    class Ineffective(StoreTests):
        backend = "sqlite"

        def failing_writes(self, is_failing: bool) -> bool:
            calls.append(is_failing)
            return True

    with pytest.raises(AssertionError, match="succeeded although writes fail"):
        Ineffective().test_failed_writes_are_reported_and_undone(tmp_path)
    assert calls == [True, False]
