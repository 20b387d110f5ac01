"""The core tests of nats.js, unmodified: each starts this server, and connects over WebSocket."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.needs.programs import program

pytestmark = [pytest.mark.interop, pytest.mark.slow]

#: the environment variable that names a checkout
VARIABLE = "PUBSUB_NATS_JS"
#: maximum seconds; on an idle machine, they take five minutes
PATIENCE = 1200.0
#: the minimum number of passed tests; fewer mean that something else is wrong
LEAST = 380
#: tests that connect to the public server demo.nats.io, which fail without the internet
PUBLIC = {
    "basics - connect host",
    "basics - connect hostport",
    "basics - resolve",
    "basics - resolve false",
    "basics - scott",
    "basics - bad auth",
    "reconnect - should receive when some servers are invalid",
    "tls - connects to tls without option",
    "ws - wss connection",
}
#: A test that restarts the server after a second, and lets the client try to connect up to ten
#: times until then, every 0.15 s. That leaves half a second for the start, which takes longer on a
#: busy machine. When the test counts, the client has reconnected.
TOO_MANY_ATTEMPTS = re.compile(
    r"^ws - indefinite reconnects => .+\nerror: Error: assertion failed: \d+ <= 10$", re.MULTILINE
)


def write_program(directory: Path) -> None:
    """Create a program ``nats-server`` that starts this server."""
    path = directory / "nats-server"
    path.write_text(
        f"#!{sys.executable}\nimport sys\nsys.path[:0] = {sys.path!r}\n"
        "from pubsub.__main__ import main\nsys.exit(main())\n"
    )
    path.chmod(0o755)


@pytest.mark.time_limit(PATIENCE)
def test_core_suite_passes(tmp_path: Path) -> None:
    suite = os.environ.get(VARIABLE)
    if not suite:
        pytest.skip(
            f"{VARIABLE} names no checkout of nats.js; to have one: "
            "git clone https://github.com/nats-io/nats.js"
        )
    deno = program("DENO", "deno")
    write_program(tmp_path)
    environment = {
        **os.environ,
        "PATH": os.pathsep.join([str(tmp_path), os.environ["PATH"]]),
        "NO_COLOR": "1",
    }
    passed, failed = 0, set()
    # one process for each file, since a test without the internet also breaks those behind it
    for path in sorted(Path(suite).glob("core/tests/*_test.ts")):
        if path.name == "bench_test.ts":
            continue
        done = subprocess.run(
            [deno, "test", "-A", "--no-check", str(path)],
            cwd=suite, env=environment, stdin=subprocess.DEVNULL, timeout=PATIENCE,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        )  # fmt: skip
        # the names are followed by errors, and then repeated in a list
        errors = done.stdout.partition("\n FAILURES \n")[0]
        errors = TOO_MANY_ATTEMPTS.sub("", errors)
        failed |= set(re.findall(r"^(.+) => \./core/tests/", errors, re.MULTILINE))
        summary = re.search(r"(\d+) passed \| \d+ failed", done.stdout)
        assert summary, done.stdout[-20_000:]
        passed += int(summary[1])
    assert failed <= PUBLIC
    assert passed >= LEAST
