"""Scenarios with the image and the Compose file."""

from __future__ import annotations

import json
import re
import shlex

from tests.containers.downloads import ROOT
from tests.containers.ledger import Ledger
from tests.containers.manual import COMPOSE, Terminal, block
from tests.containers.progress import say, wait_for
from tests.containers.web import get, log_in

#: The configuration parser would misread it without quotes.
PASSWORD = "12 #a,b"
PORTS = (4222, 4223, 4224)


def inspect(terminal: Terminal, container: str, field: str) -> str:
    return terminal.run(f"docker inspect -f '{{{{.{field}}}}}' {container}")


def wait_until_healthy(terminal: Terminal, container: str) -> None:
    def is_healthy() -> bool:
        state = json.loads(terminal.run(f"docker inspect -f '{{{{json .State}}}}' {container}"))
        assert state["Status"] != "exited", state
        return state["Health"]["Status"] == "healthy"

    wait_for(is_healthy, container)


def start_compose(terminal: Terminal) -> None:
    terminal.follow("start Compose", {"change-me": shlex.quote(PASSWORD)})


def _stop(terminal: Terminal, container: str) -> None:
    terminal.run(f"docker stop {container}")
    assert inspect(terminal, container, "State.ExitCode") == "0"


def image(terminal: Terminal) -> None:
    """One container keeps its streams in a volume, where the tools work with a read-only root."""
    run = block("build and run").splitlines()[1].replace("docker run", "docker run -d")
    ledger = Ledger(["nats://127.0.0.1:4222"], replicas=1)
    for _ in range(2):
        container = terminal.run(run)
        wait_until_healthy(terminal, container)
        ledger.work()
        assert "container needs http_users" in log_in(8222, "")
        _stop(terminal, container)
    strict = "docker run --read-only -v pubsub-data:/data"
    # In the root directory, no place for temporary files is left.
    terminal.run(
        f"{strict} -e PASSWORD=a -v $PWD/examples/deploy/compose.conf:/server.conf:ro "
        "-w / --entrypoint sh pubsub -ec 'test $(id -u) = 999; test ! -w /tmp; "
        "pubsub-server -t -c /server.conf; for verb in list verify repair; do "
        "pubsub-admin $verb /data; done'"
    )
    # The health check passes without a monitoring port, and relative paths are in the volume.
    container = terminal.run(f"{strict} -d pubsub -p 4333 -js -sd relative --router native")
    wait_until_healthy(terminal, container)
    exists = f"docker exec {container} test -d /data/relative/pubsub"
    wait_for(lambda: terminal.node.succeeds(exists), "the store")
    _stop(terminal, container)


def early_stop(terminal: Terminal) -> None:
    """A signal that arrives before Python can handle it still stops the container."""
    # Python imports this before the server's code, and so waits there until it is told to go on.
    terminal.node.write(
        "/tmp/slow/sitecustomize.py",
        "import os, time\nprint('waiting', flush=True)\n"
        "while not os.path.exists('/tmp/go'): time.sleep(0.05)\n",
    )

    def signal_early(options: str, name: str) -> str:
        run = "docker run -d --no-healthcheck -v /tmp/slow:/slow -e PYTHONPATH=/slow"
        container = terminal.run(f"{run} {options} pubsub -js -sd /data")
        wait_for(lambda: "waiting" in terminal.run(f"docker logs {container}"), "Python")
        terminal.run(f"docker kill -s {name} {container}")
        terminal.run(f"docker exec -d {container} touch /tmp/go")
        return container

    for name in "TERM", "INT", "USR2":
        assert terminal.run(f"docker wait {signal_early('', name)}") == "0"
    # The control: without the image's entry point, the signal is lost.
    container = signal_early("--entrypoint pubsub-server", "TERM")
    wait_for(lambda: "Server is ready" in terminal.run(f"docker logs {container}"), "the server")


def compose(terminal: Terminal) -> None:
    """Three servers restart, survive a kill, and get a system user, and lose nothing."""
    start_compose(terminal)
    (dashboard,) = re.findall(r"``(http://localhost\S*)``", (ROOT / COMPOSE).read_text())
    status, text = get(dashboard, PASSWORD, accept="text/html")
    assert (status, "dashboard/" in text) == (200, True), text
    assert [log_in(port + 4000, PASSWORD) for port in PORTS] == ["PONG"] * 3
    assert log_in(8222, "wrong").startswith("401")
    with Ledger([f"nats://127.0.0.1:{port}" for port in PORTS]).running() as ledger:
        _restart(terminal)
        ledger.advance()
        say("  killing a server")
        # After `docker kill`, the restart policy would not apply.
        terminal.run(f"kill -KILL {inspect(terminal, 'pubsub-pubsub-1-1', 'State.Pid')}")
        wait_for(lambda: inspect(terminal, "pubsub-pubsub-1-1", "RestartCount") == "1", "Docker")
        wait_until_healthy(terminal, "pubsub-pubsub-1-1")
        ledger.advance()
        status, text = terminal.attempt(
            "docker compose -f compose.yaml -f compose-system-user.yaml config"
        )
        assert status
        assert "set a password for the system user" in text, text
        terminal.follow("write .env")
        _restart(terminal)
        servers = terminal.follow("list Compose")
        assert all(f"pubsub-{number}" in servers for number in (1, 2, 3)), servers
        assert terminal.attempt("nats --user admin --password wrong server list")[0]


def _restart(terminal: Terminal) -> None:
    """The manual's loop ends without an error if a server fails, so this checks its effect."""
    before = set(terminal.run("docker compose ps -q").split())
    terminal.follow("restart Compose")
    after = set(terminal.run("docker compose ps -q").split())
    assert len(after - before) == 3
    assert {inspect(terminal, each, "State.Health.Status") for each in after} == {"healthy"}
