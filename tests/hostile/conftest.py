"""Servers in child processes for hostile clients: each router in turn, and nats-server for
comparison.

The tables are also run with ``NATS_SERVER`` (or ``nats-server`` on PATH), since they describe its
behaviour. With ``--pubsub-command``, only the given program is tested.
"""

from __future__ import annotations

import importlib.util
import os
import resource
import shlex
import shutil
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.hostile.servers import Flavour, Starter


def _flavours(metafunc: pytest.Metafunc) -> list[object]:
    given = metafunc.config.getoption("--pubsub-command")
    if given:
        return [pytest.param(Flavour("given", tuple(shlex.split(given))), id="given")]
    found: list[object] = [pytest.param(Flavour("python", OWN_COMMAND, "python"), id="python")]
    if "measured" in metafunc.fixturenames:
        found.clear()
    if os.environ.get("PUBSUB_NO_EXTENSIONS") != "1" and importlib.util.find_spec(
        "pubsub.router.native.engine"
    ):
        native = Flavour("native", OWN_COMMAND, "native")
        found.insert(0, pytest.param(native, id="native"))
    peer = os.environ.get("NATS_SERVER") or shutil.which("nats-server")
    if peer and metafunc.definition.get_closest_marker("compared"):
        nats = Flavour("nats-server", (peer,))
        marks = [pytest.mark.interop, pytest.mark.slow]
        found.append(pytest.param(nats, id="nats-server", marks=marks))
    return found


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Tests that take ``flavour``, or a fixture that does, run once for each server."""
    if "flavour" in metafunc.fixturenames:
        metafunc.parametrize("flavour", _flavours(metafunc), indirect=True, scope="module")


@pytest.fixture
def measured() -> None:
    """For a test that measures the compiled router's processor time, which other tests affect."""
    if "PUBSUB_MEASURE" not in os.environ:
        pytest.skip("measures processor time: run tox -e hostile, or set PUBSUB_MEASURE=1")
    if os.uname().sysname != "Linux":
        pytest.skip("processor time is read from a Linux clock")


@pytest.fixture
def many() -> Iterator[int]:
    """The number of connections: 10,000, or fewer if this machine's limits require it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    yield 10_000 if hard == resource.RLIM_INFINITY else min(10_000, hard - 500)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.fixture(scope="module")
def flavour(request: pytest.FixtureRequest) -> Flavour:
    """The kind of server."""
    chosen: Flavour = request.param
    return chosen


def _starter(flavour: Flavour, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Starter]:
    with ExitStack() as stack:
        yield Starter(flavour, tmp_path_factory, stack)


@pytest.fixture
def start(flavour: Flavour, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Starter]:
    """Starts servers for one test, which are stopped and checked at its end."""
    yield from _starter(flavour, tmp_path_factory)


@pytest.fixture(scope="module")
def start_shared(flavour: Flavour, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Starter]:
    """Starts servers for all tests of a file."""
    yield from _starter(flavour, tmp_path_factory)
