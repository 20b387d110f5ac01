"""The pytest plugin with the fixture ``pubsub_server`` and others, installed with the package.

Every pytest run on a machine with this package imports it, also in a project with its own module
``pubsub``. So it stands outside the package, and imports that only when a test uses a fixture.
"""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING, Literal

import pytest

if TYPE_CHECKING:
    from pubsub.testing.child import ChildServer
    from pubsub.testing.cluster import ChildCluster
    from pubsub.testing.inprocess import InProcessServer
    from pubsub.testing.interfaces import ClusterFactory, ServerFactory

__all__ = [
    "pubsub_cluster",
    "pubsub_cluster_factory",
    "pubsub_inprocess",
    "pubsub_module_cluster_factory",
    "pubsub_module_server_factory",
    "pubsub_server",
    "pubsub_server_factory",
    "pubsub_session_cluster_factory",
    "pubsub_session_server_factory",
    "pytest_addoption",
    "pytest_configure",
]


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the settings for the lifetime of a server and for its program."""
    parser.addini(
        "pubsub_server_scope",
        "how long pubsub_server lives: function (a new one for each test), module or session",
        default="function",
    )
    parser.getgroup("pubsub").addoption(
        "--pubsub-command",
        metavar="COMMAND",
        help="run this program as the server, e.g. nats-server, to compare",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Report a missing program once, before any test needs it."""
    if config.getoption("--pubsub-command") is not None:
        _command(config)


def _command(config: pytest.Config) -> Sequence[str]:
    """Return the command that starts the server."""
    given = config.getoption("--pubsub-command")
    if given is None:
        from pubsub.testing.child import OWN_COMMAND

        return OWN_COMMAND
    try:
        # On Windows, a backslash separates directories.
        command = shlex.split(given.replace("\\", "\\\\") if os.name == "nt" else given)
    except ValueError as error:
        raise pytest.UsageError(f"--pubsub-command: {error}: {given}") from None
    if not command or shutil.which(command[0]) is None:
        raise pytest.UsageError(f"--pubsub-command: no program {given!r} was found")
    return command


def _scope(
    fixture_name: str, config: pytest.Config
) -> Literal["session", "package", "module", "class", "function"]:
    scope: Literal["session", "package", "module", "class", "function"]
    scope = config.getini("pubsub_server_scope")
    return scope


@pytest.fixture(scope=_scope)
def pubsub_server_factory(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ServerFactory]:
    """Starts servers: ``pubsub_server_factory(config, args=["-m", "-1"])``."""
    yield from _servers(request, tmp_path_factory)


@pytest.fixture(scope="module")
def pubsub_module_server_factory(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ServerFactory]:
    """Starts servers that the tests of a module share; see ``reset()``."""
    yield from _servers(request, tmp_path_factory)


@pytest.fixture(scope="session")
def pubsub_session_server_factory(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ServerFactory]:
    """Starts servers that all tests of a process share; see ``reset()``."""
    yield from _servers(request, tmp_path_factory)


def _servers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ServerFactory]:
    from pubsub.testing.child import ChildServer

    command = _command(request.config)
    with ExitStack() as stack:

        def start(
            config: str | os.PathLike[str] | None = None,
            args: Sequence[str] = (),
            *,
            jetstream: bool = False,
            mqtt: bool = False,
        ) -> ChildServer:
            # a failure shows the line of the test, not these
            __tracebackhide__ = True
            directory = tmp_path_factory.mktemp("pubsub", numbered=True)
            server = ChildServer(directory, config, args, command, jetstream=jetstream, mqtt=mqtt)
            server._avoid_common_store()
            server.start()
            stack.callback(server.stop)
            return server

        yield start


@pytest.fixture(scope=_scope)
def pubsub_server(pubsub_server_factory: ServerFactory) -> ChildServer:
    """A server in a child process, with JetStream and monitoring, on free ports."""
    from pubsub.testing.child import ServerFailed

    try:
        return pubsub_server_factory(None, ["-m", "-1"], jetstream=True)
    except ServerFailed as error:
        # no line of the test is involved, so message and log are sufficient
        raise pytest.fail.Exception(str(error), pytrace=False) from None


@pytest.fixture
def pubsub_cluster_factory(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ClusterFactory]:
    """Starts clusters: ``pubsub_cluster_factory(config, size=5)``."""
    yield from _clusters(request, tmp_path_factory)


@pytest.fixture(scope="module")
def pubsub_module_cluster_factory(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ClusterFactory]:
    """Starts clusters that the tests of a module share; see ``reset()``."""
    yield from _clusters(request, tmp_path_factory)


@pytest.fixture(scope="session")
def pubsub_session_cluster_factory(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ClusterFactory]:
    """Starts clusters that all tests of a process share; see ``reset()``."""
    yield from _clusters(request, tmp_path_factory)


def _clusters(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ClusterFactory]:
    from pubsub.testing.cluster import ChildCluster

    command = _command(request.config)
    with ExitStack() as stack:

        def start(config: str | os.PathLike[str] | None = None, *, size: int = 3) -> ChildCluster:
            __tracebackhide__ = True
            directory = tmp_path_factory.mktemp("pubsub", numbered=True)
            cluster = ChildCluster(directory, config, size=size, command=command)
            stack.callback(cluster.stop)
            return cluster.start()

        yield start


@pytest.fixture
def pubsub_cluster(pubsub_cluster_factory: ClusterFactory) -> ChildCluster:
    """Three servers that replicate streams, which the test can kill, pause and partition."""
    from pubsub.testing.child import ServerFailed

    try:
        return pubsub_cluster_factory()
    except ServerFailed as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None


@pytest.fixture
def pubsub_inprocess() -> Iterator[InProcessServer]:
    """A server on the reactor of the tests, for test suites with pytest-twisted."""
    from pytest_twisted import blockon

    from pubsub.testing.inprocess import InProcessServer

    server = InProcessServer()
    blockon(server.start())
    try:
        yield server
    finally:
        blockon(server.stop())
