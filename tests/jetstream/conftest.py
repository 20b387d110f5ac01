"""Worlds of both kinds: of plain Python, and with the compiled router and streams in files."""

from __future__ import annotations

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.store.keyvalue import stream as key_value_stream
from pubsub.store_interfaces import IStore
from tests.jetstream.store.stores import DictBackend, Threads
from tests.jetstream.world import World, example_store, file_store
from tests.support.needs.router import native_backend

#: The tests of streams also run on the example store. Those that write records do so in each run.
_WITH_RECORDS = {"test_conditions", "test_expiry", "test_retention", "test_scheduler"}
#: These also run on a key-value store that caches no message which it writes.
_FETCHING = {"test_conditions", "test_expiry"}


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    test = metafunc.definition
    is_chosen = any("backend" in each.args[0] for each in test.iter_markers("parametrize"))
    if "backend" in metafunc.fixturenames and not is_chosen:
        kinds: list[object] = ["python", "native"]
        # those count the work for many consumers, and the example looks at all of them in a commit
        if test.path.parent.name == "streams" and test.path.stem != "test_arrivals":
            marks = () if test.path.stem in _WITH_RECORDS else pytest.mark.slow
            kinds.append(pytest.param("example", marks=marks))
        # some of the others call functions whose callers would wait for a fetch
        if test.path.parent.name == "streams" and test.path.stem in _FETCHING:
            kinds.append(pytest.param("key-value", marks=pytest.mark.slow))
        metafunc.parametrize("backend", kinds, indirect=True)


@pytest.fixture
def backend(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Select the router and the file store of all worlds."""
    if request.param == "native":
        monkeypatch.setattr(World, "backend", native_backend())
        monkeypatch.setattr(World, "files", staticmethod(file_store))
    elif request.param == "example":
        directories = request.getfixturevalue("tmp_path_factory")
        # no test cuts the power, and syncs would take most of the time
        monkeypatch.setattr("os.fsync", lambda descriptor: None)
        files = staticmethod(lambda clock: example_store(clock, directories.mktemp("store")))
        monkeypatch.setattr(World, "files", files)
    elif request.param == "key-value":
        directories = request.getfixturevalue("tmp_path_factory")
        # each read has to fetch its message
        monkeypatch.setattr(key_value_stream, "GENERATION", 0)

        def open_store(clock: Clock) -> IStore:
            return DictBackend().open(str(directories.mktemp("store")), clock, Threads(clock))

        monkeypatch.setattr(World, "files", staticmethod(open_store))


@pytest.fixture
def world(backend: None) -> World:
    """A world with JetStream for account A."""
    return World()
