"""Documented commands that need more than a session of their page: a browser, a registry, a
password, a machine without other servers, or much time.

Each has a test of its own, so that the rest of its page is tested even when that test is skipped.
tests/docs/commands.py:OWN_TEST assigns the commands to the tests.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.docs.commands import documented
from tests.docs.pages import BLOCKS, EXAMPLES
from tests.support.needs.router import native_backend
from tests.support.paths import ROOT
from tests.support.patience import PATIENCE
from tests.support.terminal import Terminal, need

READY = "Server is ready"


#: prints the page at an address; it tries again, since a server may still be starting
BROWSER = """#!/bin/sh
curl --silent --show-error --fail --location --header 'Accept: text/html' \\
    --retry 50 --retry-delay 1 --retry-connrefused --output page.html "$1" >&2 &&
    echo "the browser has loaded $1" >&2
"""


def _with_browser(directory: Path) -> Terminal:
    """Return a terminal whose browser saves the page as ``page.html``."""
    need("curl", "apt-get install curl")
    browser = directory / "bin" / "xdg-open"
    browser.parent.mkdir()
    browser.write_text(BROWSER, encoding="utf-8")
    browser.chmod(0o755)
    terminal = Terminal(directory, BROWSER=str(browser), PPROF_TMPDIR=str(directory))
    terminal.run('PATH="$PWD/bin:$PATH"')
    return terminal


@documented
def test_browser_opens_the_dashboard(command: str, tmp_path: Path) -> None:
    """tests/monitor/dashboard/test_in_chromium.py runs the scripts of the page."""
    with _with_browser(tmp_path) as terminal:
        terminal.run(command)
    assert "– NATS</title>" in (tmp_path / "page.html").read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.time_limit(420)
@documented
def test_pprof_shows_a_profile_in_the_browser(command: str, tmp_path: Path) -> None:
    need("go", "https://go.dev/doc/install")
    with _with_browser(tmp_path) as terminal:
        terminal.write("server.conf", "prof_port: 6060")
        terminal.type("pubsub-server -c server.conf &")
        terminal.see(READY)
        terminal.type(f"{command} &")
        # go compiles pprof at its first use
        terminal.see("Serving web UI", takes=240)
        terminal.see("the browser has loaded")
    assert "Type: cpu" in (tmp_path / "page.html").read_text(encoding="utf-8")


@pytest.mark.slow
@documented
def test_npm_has_the_committed_plotting_library(command: str, tmp_path: Path) -> None:
    """The directory is empty at first, and has no link to the checkout."""
    need("npm", "apt-get install npm")
    library = "pubsub/monitor/dashboard/static/uplot"
    (tmp_path / library).mkdir(parents=True)
    settings = {"npm_config_cache": str(tmp_path / "cache"), "npm_config_fetch_retries": "0"}
    # not in a Terminal, which has no network
    done = subprocess.run(
        ["sh", "-ec", command], cwd=tmp_path, env={**os.environ, **settings},
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE, check=False,
    )  # fmt: skip
    if offline := re.search(r"ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ENETUNREACH", done.stderr):
        pytest.skip(f"npm cannot reach its registry ({offline[0]}): set npm_config_registry")
    assert done.returncode == 0, done.stderr
    fetched, committed = (
        {path.name: path.read_bytes() for path in (root / library).iterdir()}
        for root in (tmp_path, ROOT)
    )
    assert fetched == committed


#: runs a command at a pseudo-terminal, and types a password when the command asks for it
TYPIST = """
import os, pty, sys
command, password = sys.argv[1:]
shown = b""
def read(terminal):
    global shown
    data = os.read(terminal, 4096)
    shown += data
    if data and shown.endswith(b"password for user 'ops':"):
        os.write(terminal, f"{password}\\n".encode())
    return data
sys.exit(os.waitstatus_to_exitcode(pty.spawn(["sh", "-c", command], read)))
"""


@pytest.mark.slow
@pytest.mark.time_limit(180)
@documented
def test_curl_asks_for_the_password_and_gets_the_debug_page(command: str, tmp_path: Path) -> None:
    """The hash in the configuration is replaced, because the page does not tell its password."""
    need("curl", "apt-get install curl")
    (config,) = [
        block.text
        for block in BLOCKS
        if str(block).startswith("docs/reference/monitoring.rst") and "http_debug" in block.text
    ]
    with Terminal(tmp_path) as terminal:
        terminal.write("server.conf", re.sub(r'"\$2b\$.*?"', "$HASH", config))
        terminal.write("typist.py", TYPIST)
        terminal.run("HASH=$(echo hush | pubsub-passwd)")
        terminal.type("""HASH="'$HASH'" pubsub-server -c server.conf &""")
        terminal.see(READY)
        terminal.run(f"python typist.py {shlex.quote(command)} hush < /dev/null", takes=65)
        for member in ("stalls", "cpu", "memory"):
            terminal.see(f'"{member}":')


@documented
def test_signal_reloads_the_only_server(command: str, tmp_path: Path) -> None:
    shutil.copy(EXAMPLES / "server.conf", tmp_path)
    outside = os.readlink("/proc/self/ns/pid")
    with Terminal(tmp_path, True) as terminal:
        # the command searches /proc, which must not show the other servers of the machine
        terminal.run(f"""INSIDE=$(readlink /proc/1/ns/pid); test "$INSIDE" != '{outside}'""")
        terminal.type("PASSWORD=secret pubsub-server -c server.conf &")
        terminal.see(READY)
        terminal.run("sed -i 's/max_payload: 1MB/max_payload: 2MB/' server.conf")
        terminal.run(command)
        terminal.see("Reloaded: max_payload = 2097152")


#: a part of a command: a text that the command prints when it has done its work
RESULTS = {"bench.micro": "| churn", "bench --quick": "saved as "}


def _benchmark(command: str, directory: Path) -> None:
    """Run a command in a copy of ``bench``, since some save results and compile a program there."""
    shutil.copytree(
        ROOT / "bench", directory / "bench", ignore=shutil.ignore_patterns("build", "__pycache__")
    )
    (result,) = [text for part, text in RESULTS.items() if part in command]
    with Terminal(directory) as terminal:
        terminal.run(command.replace(" /tmp/", " ./"), takes=120)
        terminal.see(result)


@pytest.mark.slow
@pytest.mark.time_limit(240)
@documented
def test_short_benchmark_prints_its_results(command: str, tmp_path: Path) -> None:
    """The figures are not checked. Paths in /tmp are made relative."""
    native_backend()
    for program in ("make", "cc"):
        need(program, "apt-get install build-essential")
    _benchmark(command, tmp_path)
