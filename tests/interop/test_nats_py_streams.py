"""The tests of nats.py and its newer packages for JetStream, key-value and object stores, run with
this server.

The newer packages run in the ``.venv`` of the checkout. To run all::

    git clone https://github.com/nats-io/nats.py ../nats.py
    git -C ../nats.py checkout 06b6778
    python3 -m venv ../nats.py/.venv
    ../nats.py/.venv/bin/pip install pytest pytest-asyncio nkeys
    export PUBSUB_NATS_PY=../nats.py
    .venv/bin/python -m pytest -m slow tests/interop/test_nats_py_streams.py

With another commit, other tests may fail, such as those of new features.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.interop.nats_py_suites import VARIABLE, taken_ports, write_program
from tests.support.needs.router import native_backend

pytestmark = [pytest.mark.interop, pytest.mark.slow]

#: maximum seconds for one suite; each test starts a server
PATIENCE = 1800.0


class Suite(NamedTuple):
    """Some tests of a package."""

    directory: str
    tests: str
    #: the minimum number of successful tests; fewer mean that most were not found
    least: int
    #: the tests that may fail, because they fail with nats-server 2.15.3, too
    broken: set[str]
    #: excluded tests, which fail now and then
    unstable: tuple[str, ...] = ()
    is_new: bool = True
    #: whether ``through_follower.py`` gives it a cluster
    is_replicated: bool = False


SUITES = (
    Suite(
        ".",
        "nats/tests/test_js.py",
        125,
        {"test_fetch_cancelled_errors_raised"},
        (
            # creates 300 streams in 5 s: too many for a slow disk if each is synced, as by
            # nats-server with ``sync_interval: always``
            "test_jsm_stream_management_with_offset",
            # closes a client while it reconnects, which fails if the client has unsent data, with
            # nats-server, too
            "test_ordered_consumer_larger_streams",
        ),
        is_new=False,
    ),
    Suite(
        "nats-jetstream",
        "tests",
        300,
        {
            "test_consumer_reset_to_ack_floor",
            "test_get_message_with_multi_value_header",
            "test_stream_get_message_with_multi_value_header",
        },
    ),
    Suite("nats-key-value", "tests", 60, {"test_keys_filtered"}),
)
#: Three replicas count three times and cannot have ``persist_mode``, in nats-server, too.
_ONLY_SINGLE = {"test_account_limits", "test_stream_persist_mode"}
SUITES += (SUITES[0]._replace(is_replicated=True, broken=SUITES[0].broken | _ONLY_SINGLE),)


def _run(suite: Suite, python: Path, checkout: Path, home: Path, chosen: str) -> str:
    """Run the chosen tests, and return pytest's output."""
    names = ("nats", "nats-core", "nats-server", "nats-jetstream", "nats-key-value")
    sources = [str(checkout / name / "src") for name in names]
    environment = {
        **os.environ,
        "PATH": os.pathsep.join([str(home), os.environ["PATH"]]),
        "PYTHONPATH": os.pathsep.join([*sources, str(checkout / "nats"), str(home)]),
        "HOME": str(home),
        "PYTEST_ADDOPTS": "-p through_follower" if suite.is_replicated else "",
        # enables tests that are skipped for old servers
        "NATS_SERVER_VERSION": "main",
        # otherwise, pytest shortens the messages of failures
        "CI": "1",
    }
    return subprocess.run(
        [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-rfE", "-k", chosen, suite.tests],
        cwd=checkout / suite.directory, env=environment, stdin=subprocess.DEVNULL,
        timeout=PATIENCE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    ).stdout  # fmt: skip


def _failures(output: str) -> set[str]:
    """The names of the failed tests."""
    return set(re.findall(r"^(?:FAILED|ERROR) \S*::(\w+)", output, re.MULTILINE))


@pytest.mark.time_limit(PATIENCE)
@pytest.mark.parametrize("suite", SUITES, ids=lambda s: s.directory + " R3" * s.is_replicated)
def test_suite_passes(suite: Suite, tmp_path: Path) -> None:
    native_backend()
    if not os.environ.get(VARIABLE):
        pytest.skip(f"set {VARIABLE} to a checkout of nats.py, as this file's docstring describes")
    checkout = Path(os.environ[VARIABLE]).absolute()
    python = checkout / ".venv/bin/python" if suite.is_new else Path(sys.executable)
    if not python.exists():
        pytest.skip(f"{python} does not exist: create it as this file's docstring describes")
    if not suite.is_new and taken_ports():
        pytest.skip(f"stop the programs on the ports that nats.py's tests need: {taken_ports()}")
    write_program(tmp_path, "native")
    shutil.copy(Path(__file__).with_name("through_follower.py"), tmp_path)
    chosen = " and ".join(f"not {name}" for name in suite.unstable)
    output = _run(suite, python, checkout, tmp_path, chosen)
    passed = re.search(r"(\d+) passed", output)
    assert passed, output
    assert int(passed[1]) >= suite.least, output[-20_000:]
    unexpected = _failures(output) - suite.broken
    if unexpected:
        # most tests may take 5 s, which can be too short while the machine does other work
        output = _run(suite, python, checkout, tmp_path, " or ".join(unexpected))
        assert re.search(r"\d+ passed", output), output
        assert _failures(output) <= suite.broken, output[-20_000:]
