"""The tests that a durable store has to pass, for the authors of plugins."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from reprlib import repr as shortened
from typing import Any

from pubsub.testing.store_histories import History, StoreCall
from pubsub.testing.store_process import KILLED, StoreProcess

__all__ = ["StoreTests"]

_Contents = Mapping[str, Any]
_STREAM = "A/S"


class StoreTests:
    """A base class for pytest. A subclass whose name begins with ``Test`` sets ``backend``.

    Each test opens the store in child processes, with the ``sys.path`` of the tests, and compares
    it with a model. The store has to be empty at first: its directory is new, but a database
    elsewhere needs a fixture that empties it. No test can tell whether a store syncs its files.
    """

    #: the name of an installed ``IStoreBackend``
    backend: str
    #: the text between the braces of ``backend_options``
    backend_options: str = ""

    def failing_writes(self, is_failing: bool) -> bool:
        """Make the writes of the store fail, or end that; return whether this method has done so.

        By default it has not. Then the test forbids the process to write to files, which Windows
        cannot do. Override it for a database in another process.
        """
        return False

    def test_random_changes_agree_with_the_model(self, tmp_path: Path) -> None:
        """All changes and reads of streams and consumers, before and after a clean restart."""
        # Streams of one name in two accounts are different streams.
        histories = {
            _STREAM: History(1, "S"),
            "B/S": History(2, "S", 4090),
            "B/é": History(3, "é", 2**40),
        }
        with self._opened(tmp_path) as store:
            for key, history in histories.items():
                store.call("create", key, history.first_seq)
            for _ in range(4):
                for key, history in list(histories.items()) * 3:
                    history.results.clear()
                    results = store.call("change", key, history.changes(25))
                    _require(results == history.results, "a change has another result")
                    _compare(store.call("contents")[key], history.contents(), "before a commit")
                    _commit(store, key, [[]])
                # to close a stream commits it
                store.call("change", _STREAM, histories[_STREAM].changes(5))
                store.call("close")
                self._open(store, tmp_path)
                _compare_all(store, histories, "after a clean restart")

    def test_kill_loses_no_successful_commit(self, tmp_path: Path) -> None:
        """The process is killed at the moment when a commit succeeds, while later ones are under
        way. The stream must have its changes, and of later changes only the first ones."""
        history = History(4, "S")
        with self._opened(tmp_path) as store:
            store.call("create", _STREAM, 1)
            _commit(store, _STREAM, [history.changes(30) for _ in range(4)])
            commits = [history.changes(30), [*history.changes(30), history.add(history.message())]]
            allowed = [history.contents()]
            for _ in range(3):
                commits.append([])
                for _ in range(8):
                    commits[-1] += history.changes(1)
                    allowed.append(history.contents())
            _require(store.call("commit", _STREAM, commits, 1) == KILLED, "a commit has failed")
        self._check_recovery(tmp_path, allowed, "after a kill")

    def test_kill_keeps_created_and_deleted_streams(self, tmp_path: Path) -> None:
        """An empty stream exists after a kill. A deleted one does not, nor its messages in a new
        stream of its name."""
        with self._opened(tmp_path) as store:
            for key in (_STREAM, "A/gone"):
                store.call("create", key, 1)
                _commit(store, key, [History(5, "S").changes(40)])
                store.call("destroy", key)
            store.call("create", _STREAM, 7)
        with self._opened(tmp_path) as store:
            _compare_all(store, {_STREAM: History(0, "S", 7)}, "after a kill")

    def test_kill_during_a_write_leaves_all_of_it_or_nothing(self, tmp_path: Path) -> None:
        """The process is killed when ``write`` of a ``KeyValueBackend`` has taken half of its
        changes; with another store, when their commit succeeds."""
        history = History(6, "S")
        with self._opened(tmp_path) as store:
            store.call("create", _STREAM, 1)
            _commit(store, _STREAM, [history.changes(40)])
            allowed = [history.contents()]
            messages = history.add(
                StoreCall("together", tuple(history.message() for _ in range(50)))
            )
            allowed.append(history.contents())
            store.call("kill_in_write")
            _require(
                store.call("commit", _STREAM, [[messages]], 0) == KILLED, "a commit has failed"
            )
        self._check_recovery(tmp_path, allowed, "after a kill during a write")

    def test_failed_writes_are_reported_and_undone(self, tmp_path: Path) -> None:
        """While writes fail, commits must fail with ``StoreFailed``, and leave no trace."""
        history = History(7, "S")
        with self._opened(tmp_path) as store:
            store.call("create", _STREAM, 1)
            _commit(store, _STREAM, [history.changes(60)])
            last = history.contents()["last_seq"]
            changes = [
                history.message(100_000),
                StoreCall("remove_before", (last,)),
                StoreCall("update", (b'{"lost": true}',)),
                StoreCall("add_consumer", ("lost", b"{}")),
            ]
            with self._failing(store):
                outcomes = store.call("commit", _STREAM, [changes, [history.message(100_000)]])
            _require(
                all(outcomes),
                "a commit has succeeded although writes fail: the store hides the error, or "
                "writes later, or elsewhere than to files, which needs failing_writes()",
            )
            _compare(store.call("contents")[_STREAM], history.contents(), "after a failed commit")
            # A store may refuse commits until a restart.
            if store.call("commit", _STREAM, [[message := history.message()]]) == [""]:
                history.add(message)
        self._check_recovery(tmp_path, [history.contents()], "after a failed commit and a kill")

    @contextmanager
    def _failing(self, store: StoreProcess) -> Iterator[None]:
        if self.failing_writes(True):
            try:
                yield
            finally:
                self.failing_writes(False)
        else:
            store.call("limit_files", True)
            yield
            store.call("limit_files", False)

    def _open(self, store: StoreProcess, directory: Path) -> None:
        options = f"backend_options {{ {self.backend_options}\n}}" if self.backend_options else ""
        store.call("open", f'jetstream {{ backend: "{self.backend}"\n{options} }}', directory)

    @contextmanager
    def _opened(self, directory: Path) -> Iterator[StoreProcess]:
        """A process with the open store, which is killed at the end."""
        store = StoreProcess()
        try:
            self._open(store, directory)
            yield store
        finally:
            store.kill()

    def _check_recovery(self, directory: Path, allowed: Sequence[_Contents], when: str) -> None:
        """The stream has one of some states, and goes on with the next sequence."""
        with self._opened(directory) as store:
            found = store.call("contents").get(_STREAM)
            _require(found is not None, f"{when}, the stream is missing")
            if found not in allowed:
                _compare(found, allowed[0], when)
            message = StoreCall("append", (2**62, b"a", b"", b""))
            seqs = store.call("change", _STREAM, [message])
            _require(seqs == [found["last_seq"] + 1], f"{when}, a message gets another sequence")
            _commit(store, _STREAM, [[]])


def _require(condition: object, text: str) -> None:
    """Unlike ``assert``, this also works with ``-O``."""
    __tracebackhide__ = True
    if not condition:
        raise AssertionError(text)


def _commit(store: StoreProcess, key: str, commits: Sequence[Sequence[StoreCall]]) -> None:
    for outcome in store.call("commit", key, commits):
        _require(not outcome, f"a commit has failed with {outcome}")


def _compare(found: _Contents, expected: _Contents, when: str) -> None:
    __tracebackhide__ = True
    differences = [
        f"\n  {name}: {shortened(found[name])} instead of {shortened(value)}"
        for name, value in expected.items()
        if found[name] != value
    ]
    _require(not differences, f"{when}, the stream differs from the model:{''.join(differences)}")


def _compare_all(store: StoreProcess, histories: Mapping[str, History], when: str) -> None:
    found = store.call("contents")
    text = f"{when}, the streams are {sorted(found)} instead of {sorted(histories)}"
    _require(found.keys() == histories.keys(), text)
    for key, history in histories.items():
        _compare(found[key], history.contents(), when)
