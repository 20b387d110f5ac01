"""An operator's nats commands print the same with a cluster of these servers as with one of
nats-server.

The program is searched for in the environment variable NATS_CLI and on PATH; NATS_SERVER names the
nats-server.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from difflib import unified_diff
from pathlib import Path
from typing import Any

import pytest

from tests.jetstream.processes.clients import Site
from tests.support.needs.engine import needs_engine
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE, WaitTimedOut, wait_for

pytestmark = [pytest.mark.interop, pytest.mark.slow, needs_engine]

#: maximum seconds for all commands with one cluster
_LONGEST = 300.0
_NAMES = "n1", "n2", "n3", "n4"

# ``{leader}`` and ``{follower}`` are those of ORDERS, and ``{spare}`` does not have it. A line that
# begins with ``!`` is a method of the operator; one with ``?`` has only to succeed. The lines of
# the system account's reports are sorted.
_STREAMS = """
stream add ORDERS --subjects orders.> --defaults --replicas 3
stream add ONE --subjects one --defaults --max-bytes 1MB
stream add BAD --subjects b --defaults --replicas 5
stream add BAD --subjects b --defaults --replicas 3 --tag none
stream add BAD --subjects b --defaults --cluster none
pub orders.new "hello {{.Count}}" --count 10 --jetstream
pub one text --jetstream
consumer add ORDERS pull --pull --defaults --wait 1h
consumer add ORDERS other --pull --defaults --wait 1h
consumer add ORDERS third --pull --defaults --wait 1h
consumer next ORDERS pull --count 2
consumer next ORDERS other --no-ack
!rest ORDERS
stream info ORDERS
stream info ONE
stream ls
stream report
consumer info ORDERS pull
consumer report ORDERS
!count ORDERS ONE
account info
stream cluster step-down ORDERS --preferred {leader}
stream cluster step-down ORDERS --preferred {spare}
stream cluster step-down ORDERS --preferred {follower}
stream cluster step-down ONE
consumer cluster step-down ORDERS pull
?stream cluster balance
?consumer cluster balance ORDERS
!rest ORDERS
consumer cluster evacuate ORDERS pull {follower} -f
stream cluster cancel-move ORDERS -f
stream cluster peer-remove ORDERS {spare} -f
stream cluster peer-remove ORDERS {follower} -f
!rest ORDERS
?stream cluster evacuate ORDERS {leader} -f
!rest ORDERS
consumer next ORDERS pull
?stream edit ONE --replicas 3 -f
!rest ONE
stream info ONE
?stream edit ONE --replicas 1 -f
!rest ONE
stream info ONE
?stream edit ONE --tag n4 -f
!rest ONE
stream info ONE
?stream backup ORDERS backup --no-progress
stream rm ORDERS -f
?stream restore backup --no-progress
!rest ORDERS
stream info ORDERS
consumer next ORDERS pull
kv add B --history 3 --replicas 3
kv put B k v1
kv update B k v2 1
kv update B k v3 1
kv history B k
kv ls B
kv info B
object add O --replicas 3
object put O readme --no-progress -f
object get O readme --output copy --no-progress -f
object ls O
"""

_SERVERS = """
stream add ORDERS --subjects orders.> --defaults --replicas 3
pub orders.new "hello {{.Count}}" --count 10 --jetstream
consumer add ORDERS pull --pull --defaults
consumer add ORDERS other --pull --defaults
consumer next ORDERS pull --count 2
consumer next ORDERS other
!rest ORDERS
{sys} server report jetstream 4
{sys} server stream-check
{sys} server consumer-check
{sys} server report health 4
{sys} server check meta --expect 4 --seen-critical 10s --lag-critical 100
server check stream --stream ORDERS --peer-expect 3
{sys} server cluster step-down -f
!lame_duck {leader}
pub orders.new text --jetstream
!start
!rest ORDERS
!kill {follower}
{sys} server cluster peer-remove {down} -f
!rest ORDERS
stream info ORDERS
consumer next ORDERS pull
"""

_CONFIG = """
accounts {
  A { jetstream: enabled, users: [{ user: a, password: p }] }
  SYS { users: [{ user: sys, password: p }] }
}
system_account: SYS
no_auth_user: a
"""

#: what differs from run to run
_VARIABLE = (
    (r"nats://127\.0\.0\.1:\d+", "URL"),
    (r"\bN[A-Z2-7]{55}\b", "ID"),
    # a consumer shows the group of its stream here, and has its leader
    (r"\b[SC]-R\d([FM])-\w{8}", r"\1-GROUP"),
    (r" / INTERSECT", ""),
    (r"\bn\d\b\*?", "SERVER"),
    (r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)?Z?", "TIME"),
    (r"\b\d\d:\d\d:\d\d\b", "TIME"),
    (r"\b(\d+m)?[\d.]+(ms|µs|ns|s)\b", "DURATION"),
    (r"/\S*/copy\b", "PATH"),
    (r"(Client ID: |127.0.0.1:)\d+", r"\1NUMBER"),
    # nats-server answers before all replicas have a new stream
    (r"outdated, (not seen|seen DURATION ago)", "current, seen DURATION ago"),
    (r", \d+ operations? behind", ""),
    # a new leader does not know these times here
    (r" Last (delivery|Ack): DURATION ago", ""),
    (r"(API Requests|API Errors|Total Requests|Errors): [\d,]+", r"\1: NUMBER"),
    # the widths of columns depend on the values
    (r"[ \u00a0─]+", " "),
    # the requests that a server has answered, and the id of the meta leader
    (r"(B │) \d+ (│ 0 │)", r"\1 NUMBER \2"),
    (r"SERVER │ \w{8} (│ (yes )?│ true)", r"SERVER │ ID \1"),
    # a follower does not know whether another one is current
    (r"current=(true |false)", "current"),
)


class _Operator:
    """Four servers, and the nats command."""

    def __init__(self, directory: Path, stack: ExitStack, kind: str) -> None:
        directory.mkdir()
        (directory / "readme").write_text("Read me!\n")
        self._site = site = stack.enter_context(Site(directory))
        self._down = ""
        for name in _NAMES:
            top = f"{site.jetstream(name)}server_tags: [{name}]\n{_CONFIG}"
            site.join(name, kind, *_NAMES, top=top)
        site.await_jetstream()

    def _followers(self, name: str) -> int:
        meta = self._site.page(name, "jsz").get("meta_cluster", {})
        return sum(each["current"] for each in meta.get("replicas", ()))

    @property
    def _entrance(self) -> str:
        return next(name for name in _NAMES if name != self._down)

    def _info(self, stream: str) -> Any:
        return self._site.client(name=self._entrance).insist(f"STREAM.INFO.{stream}")

    def rest(self, stream: str) -> None:
        """Wait until all replicas of a stream and of its consumers are current."""
        client = self._site.client(name=self._entrance)

        def is_at_rest() -> bool:
            info = client.insist(f"STREAM.INFO.{stream}")
            consumers = client.insist(f"CONSUMER.LIST.{stream}")["consumers"]
            return len(consumers) == info["state"]["consumer_count"] and all(
                "desired" not in cluster
                and "leader" in cluster
                and [each["current"] for each in cluster.get("replicas", ())]
                == [True] * (info["config"]["num_replicas"] - 1)
                and all(each["name"] != self._down for each in cluster.get("replicas", ()))
                for cluster in (each["cluster"] for each in (info, *consumers))
            )

        wait_for(is_at_rest, f"the replicas of {stream}")

    def count(self, *streams: str) -> None:
        """Wait until the account's usage includes all replicas: servers report theirs late."""
        client = self._site.client(name=self._entrance)
        infos = map(self._info, streams)
        size = sum(each["state"]["bytes"] * each["config"]["num_replicas"] for each in infos)
        wait_for(lambda: client.insist("INFO")["storage"] == size, "the usage of the account")

    def lame_duck(self, name: str) -> None:
        """Stop a server gently; it has to hand its leadership over."""
        self._down, server = name, self._site.servers[name]
        # without a client, it would end at once
        self._site.client(name=name)
        os.kill(server.pid, signal.SIGUSR2)
        wait_for(lambda: self._info("ORDERS")["cluster"].get("leader", name) != name, "a leader")
        assert server.running
        server.stop()

    def kill(self, name: str) -> None:
        """End a server at once."""
        self._down = name
        self._site.servers[name].kill()
        wait_for(lambda: self._followers_without(name), "a meta leader")

    def _followers_without(self, down: str) -> bool:
        return any(self._followers(name) == 2 for name in _NAMES if name != down)

    def start(self) -> None:
        """Start the server that is down."""
        self._site.servers[self._down].start()
        wait_for(lambda: not self._site.health(self._down), "its health")
        self._down = ""

    def _filled(self, line: str) -> str:
        names = {"sys": "--user sys --password p", "down": self._down}
        if re.search("{(leader|follower|spare)}", line):
            cluster = self._info("ORDERS")["cluster"]
            members = [cluster["leader"], *(each["name"] for each in cluster["replicas"])]
            (spare,) = {*_NAMES} - {*members}
            names.update(leader=members[0], follower=members[1], spare=spare)
        return re.sub(r"{(\w+)}", lambda found: names[found[1]], line)

    def run(self, line: str) -> list[str]:
        """Run a line; return it and its output."""
        words = shlex.split(self._filled(line).lstrip("!?"))
        if line.startswith("!"):
            getattr(self, words[0])(*words[1:])
            return []
        home = str(self._site.directory)
        environment = {name: value for name, value in os.environ.items() if "NATS_" not in name}
        environment.update(HOME=home, XDG_CONFIG_HOME=home, NO_COLOR="1")
        url = self._site.servers[self._entrance].url
        done = subprocess.run(
            [program("NATS_CLI", "nats"), "--server", url, "--timeout", "10s", *words],
            cwd=home, env=environment, timeout=PATIENCE, text=True, input="",
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        output = "" if line.startswith("?") and not done.returncode else done.stdout
        for pattern, text in _VARIABLE:
            output = re.sub(pattern, text, output)
        lines = sorted(output.splitlines()) if "{sys}" in line else output.splitlines()
        return ["", f"nats {line}", *lines, f"ends with {done.returncode}"]


def _observed(directory: Path, kind: str, lines: str) -> list[str]:
    with ExitStack() as stack:
        operator = _Operator(directory / kind, stack, kind)
        return [shown for line in lines.strip().splitlines() for shown in operator.run(line)]


@pytest.mark.time_limit(_LONGEST)
@pytest.mark.usefixtures("followed_server")
@pytest.mark.parametrize("lines", [_STREAMS, _SERVERS], ids=["streams", "servers"])
def test_output_is_the_same_as_with_nats_server(tmp_path: Path, lines: str) -> None:
    with ThreadPoolExecutor() as threads:
        ours = threads.submit(_observed, tmp_path, "native", lines)
        try:
            theirs = _observed(tmp_path, "newer", lines)
        except WaitTimedOut:
            # In a busy cluster of nats-server, a restore sometimes stalls before its first chunk.
            (again := tmp_path / "again").mkdir()
            theirs = _observed(again, "newer", lines)
        difference = unified_diff(theirs, ours.result(), "nats-server", "ours", n=8)
        report = "\n".join(difference)
    assert not report, report
