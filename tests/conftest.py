"""Fixtures and checks for all tests: logged failures, time limits, free ports, Hypothesis
profiles."""

from __future__ import annotations

import gc
import os
import platform
import sys
import tempfile
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from functools import cache
from importlib import metadata
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from twisted.logger import LogEvent, LogLevel, formatEvent, globalLogPublisher
from twisted.python.failure import Failure

# Bytecode must be written: otherwise each process that a test starts would compile the modules
# again, and each worker of xdist the tests, which takes longer than most tests.
sys.dont_write_bytecode = False
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)

# Needed to import `tests.…` and `bench.…`. Appended, so that an installed pubsub takes precedence
# over this checkout.
sys.path.append(str(Path(__file__).parent.parent))

# A failed assertion shows its values in helpers, too. Suites that are programs word their findings
# themselves.
pytest.register_assert_rewrite(
    *(
        f"tests.{each.name}"
        for each in Path(__file__).parent.iterdir()
        if each.is_dir() and not (each / "__main__.py").exists()
    )
)


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Load the plugins that have options. This is the first hook, so it also begins to imitate."""
    from tests.macos.imitation import imitate_if_asked

    imitate_if_asked()
    pluginmanager.import_plugin("tests.support.tiers")
    pluginmanager.import_plugin("tests.support.failures")
    pluginmanager.import_plugin("tests.support.hints")
    pluginmanager.import_plugin("tests.support.schedule")


def pytest_configure(config: pytest.Config) -> None:
    """Load the time limit, so that no test can block the run."""
    config.pluginmanager.import_plugin("tests.support.timelimit")
    config.pluginmanager.import_plugin("tests.support.resources")
    # pytest looks up the version of Twisted before each test, which takes longer than many tests
    config.add_cleanup(_remember_versions())


def _remember_versions() -> Callable[[], None]:
    patch = pytest.MonkeyPatch()
    patch.setattr(metadata, "version", cache(metadata.version))
    return patch.undo


settings.register_profile(
    "default", max_examples=50, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
# the same examples in each run, so that a failed build can be reproduced
settings.register_profile("ci", settings.get_profile("default"), derandomize=True, print_blob=True)
settings.register_profile("thorough", settings.get_profile("default"), max_examples=5000)
settings.load_profile(
    os.environ.get("HYPOTHESIS_PROFILE", "ci" if os.environ.get("CI") else "default")
)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> int | None:
    """Run three tests on two processors with ``-n auto``, since many wait for other processes.

    In the tier ``rest``, more of them wait, for elections and timeouts: it runs four.
    """
    from tests.support.processors import usable_processors

    if os.environ.get("PYTEST_XDIST_AUTO_NUM_WORKERS"):
        return None
    return usable_processors() * (4 if config.option.tier == ["rest"] else 3) // 2


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hide the collected tests from the garbage collector.

    They are 600,000 objects that live until the end. Each full collection would need a quarter of a
    second for them.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        if platform.python_implementation() == "CPython":
            gc.freeze()
            # Each test ends with a collection. Those in between would take a twelfth of the time.
            gc.set_threshold(50_000, 10, 100)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one process of xdist import a file at a time, so that the others find its bytecode.

    In a new checkout, each of them would spend most of a minute on rewriting the same assertions.
    """
    is_worker = hasattr(collector.config, "workerinput")
    if isinstance(collector, pytest.Module) and is_worker and sys.platform != "win32":
        import fcntl

        with collector.path.open("rb") as file:
            # NFS locks only files that are open for writing
            with suppress(OSError):
                fcntl.flock(file, fcntl.LOCK_EX)
            return (yield)
    return (yield)


#: Maximum length of a parameter in a test's name; a longer one is a key, a hash or a token.
LONGEST_NAME = 40


class LoggedFailures:
    """The failures and critical events logged during one test."""

    def __init__(self) -> None:
        self._events: list[LogEvent] = []

    def __call__(self, event: LogEvent) -> None:
        """Observe the log (ILogObserver)."""
        if "log_failure" in event or event.get("log_level") is LogLevel.critical:
            self._events.append(event)

    def flush(self, *types: type[BaseException]) -> list[LogEvent]:
        """Remove and return the expected events logged so far, of these exception types or all."""
        flushed, kept = [], []
        for event in self._events:
            failure = event.get("log_failure")
            wanted = not types or (failure is not None and failure.check(*types))
            (flushed if wanted else kept).append(event)
        self._events = kept
        return flushed


def _describe(event: LogEvent) -> str:
    failure = event.get("log_failure")
    detail = failure.getTraceback() if isinstance(failure, Failure) else ""
    return f"{event.get('log_namespace', '?')}: {formatEvent(event)}\n{detail}"


@pytest.fixture(autouse=True)
def logged_failures() -> Iterator[LoggedFailures]:
    """Fail a test that logs a failure; one that expects it calls ``flush``.

    trial does this, but pytest-twisted does not. Without it, a test would pass in spite of an
    exception in a callback of the reactor or an unhandled error in a Deferred.
    """
    observed = LoggedFailures()
    globalLogPublisher.addObserver(observed)
    try:
        yield observed
        # A Deferred reports an unhandled error when it is collected. The young generations contain
        # the objects of this test; a full collection would take longer than most tests.
        if platform.python_implementation() == "CPython":
            gc.collect(1)
    finally:
        globalLogPublisher.removeObserver(observed)
        if disks := sys.modules.get("tests.support.disk"):
            disks.free_discarded()
        # The collection above resets the count that starts automatic ones, so Python itself may
        # never collect the oldest generation. A simulated cluster leaves 7 MB there.
        if platform.python_implementation() == "CPython" and gc.get_count()[2] > 200:
            gc.collect()
            # Twisted's log buffer and unclosed links of the compiled router keep whole servers
            # alive, and each later collection would traverse them again.
            gc.freeze()
    left = observed.flush()
    if left:
        pytest.fail("logged during this test:\n" + "\n".join(map(_describe, left)), pytrace=False)


@pytest.fixture(scope="session", autouse=True)
def blocking_report(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Let servers in other processes report to :func:`unblocked_reactor`."""
    from tests.support import blocking

    os.environ[blocking.REPORT] = str(tmp_path_factory.mktemp("blocking") / "calls")


@pytest.fixture(autouse=True)
def unblocked_reactor() -> Iterator[None]:
    """Fail a test in which a running server has waited for a disk in the reactor's thread."""
    from tests.support import blocking

    yield
    if calls := blocking.take():
        pytest.fail(calls, pytrace=False)


@pytest.fixture(scope="session", autouse=True)
def patient_clients() -> None:
    """Increase the timeouts of nats-py."""
    from tests.support.patience import make_nats_py_patient

    make_nats_py_patient()


@pytest.fixture(scope="module", autouse=True)
def patient_clusters(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let a ``ChildCluster`` ask its servers for all their streams less often while it waits,
    except in its own tests."""
    from tests.support.patience import LONGEST_PAUSE

    with pytest.MonkeyPatch.context() as patch:
        if request.path.parent.name != "testing":
            patch.setattr("pubsub.testing.cluster._INTERVAL", LONGEST_PAUSE)
        yield


@pytest.fixture(scope="session", autouse=True)
def own_temporary_root(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep a pytest that a test starts away from the directories of earlier runs.

    It would delete the oldest ones at its end, which takes minutes after a run of all tests.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTEST_DEBUG_TEMPROOT", str(tmp_path_factory.mktemp("t")))
        yield


@pytest.fixture(scope="session", autouse=True)
def own_default_store() -> Iterator[None]:
    """Keep servers without ``store_dir`` from using or moving the developer's own store.

    The name is short, since programs create Unix sockets there. ``tempfile`` has cached the earlier
    directory, so the lock files of all test processes stay in one place.
    """
    own = tempfile.TemporaryDirectory(prefix="", ignore_cleanup_errors=True)
    with own as directory, pytest.MonkeyPatch.context() as patch:
        # as /tmp is, for programs that run as another user
        os.chmod(directory, 0o1777)
        patch.setenv("TMPDIR", directory)
        yield


@pytest.fixture
def free_port() -> Callable[[], int]:
    """A function that returns a free TCP port of 127.0.0.1, for tests that need the port before it
    is open."""
    from tests.support import ports

    return ports.free_port


def pytest_make_parametrize_id(config: pytest.Config, val: object, argname: str) -> str | None:
    """Replace keys, hashes and tokens in the names of tests: each process generates new ones, but
    xdist needs the same names in all processes."""
    if isinstance(val, str | bytes) and len(val) > LONGEST_NAME:
        return argname
    return None
