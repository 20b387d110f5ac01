"""The nats command prints the same about streams, consumers, buckets and objects as with
nats-server.

The program is searched for in the environment variable NATS_CLI and on PATH; NATS_SERVER names the
nats-server.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from difflib import unified_diff
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.needs.programs import program
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE

pytestmark = [pytest.mark.interop, pytest.mark.slow]

#: maximum seconds for all commands with one server
_LONGEST = 300.0

_COMMANDS = """
stream add ORDERS --subjects orders.> --defaults
stream add BAD --subjects orders.new --defaults
stream add BAD --subjects b..c --defaults
stream add BAD --subjects b --defaults --replicas 3
stream add BAD --subjects b --defaults --max-age 1s --dupe-window 5s
stream add LIMITED --subjects lim.* --defaults --max-msgs 5 --max-age 1h --max-msg-size 100 \
    --max-msgs-per-subject 3 --discard new --discard-per-subject --storage memory
stream add WORK --subjects work.* --defaults --retention work
pub orders.new "hello {{.Count}}" --count 10 --jetstream
pub orders.old headers --header a:b --jetstream
pub orders.old once --header Nats-Msg-Id:1 --jetstream
pub orders.old once --header Nats-Msg-Id:1 --jetstream
pub orders.old text --header Nats-Expected-Last-Sequence:3 --jetstream
pub orders.old text --header Nats-Expected-Last-Msg-Id:3 --jetstream
pub lim.a text --count 4 --jetstream
pub work.a text --count 5 --jetstream
stream ls
stream report
stream info ORDERS
stream info LIMITED
stream info NONE
stream state ORDERS
stream subjects ORDERS
stream get ORDERS 3
stream get ORDERS 300
stream get ORDERS --last-for orders.old
stream rmm ORDERS 4 -f
stream rmm ORDERS 4 -f
stream purge ORDERS --subject orders.old --keep 1 -f
stream purge ORDERS --seq 6 -f
stream edit ORDERS --max-msgs 100 -f
stream edit ORDERS --subjects orders.>,work.x -f
stream edit ORDERS --retention work -f
stream copy ORDERS COPY --subjects copy
stream find --subject orders.*
stream cluster step-down ORDERS
consumer add ORDERS pull --pull --defaults
consumer add ORDERS last --pull --defaults --deliver last
consumer add ORDERS subject --pull --defaults --deliver subject
consumer add ORDERS old --pull --defaults --filter orders.old --max-pending 2 --max-deliver 2
consumer add ORDERS push --target deliver --deliver-group g --defaults --heartbeat 1s
consumer add ORDERS pinned --pull --defaults --pinned-groups a --pinned-ttl 30s
consumer add ORDERS paused --pull --defaults --pause 1h
consumer add WORK one --pull --defaults --filter work.a
consumer add WORK two --pull --defaults --filter work.*
consumer info ORDERS old
consumer info ORDERS pinned
consumer next ORDERS pull
consumer next ORDERS pull --no-ack
consumer next ORDERS pull --count 2 --raw
consumer next ORDERS subject --count 2
consumer next ORDERS none --timeout 1s
consumer next WORK one --count 3
consumer info ORDERS pull
consumer info ORDERS subject
consumer report ORDERS
consumer edit ORDERS pull --max-pending 10 -f
consumer edit ORDERS pull --filter orders.old -f
consumer reset ORDERS pull -f
consumer reset ORDERS pull --sequence 6 -f
consumer resume ORDERS paused -f
consumer rm ORDERS pull -f
consumer rm ORDERS pull -f
stream info WORK
stream seal LIMITED -f
stream purge LIMITED -f
stream rm LIMITED -f
kv add B --history 3 --description words --ttl 1h
kv put B k v1
kv put B k v2
kv put B "bad key" x
kv get B k
kv get B k --revision 1
kv get B none
kv create B k v3
kv update B k v3 1
kv update B k v3 2
kv history B k
kv del B k -f
kv get B k
kv purge B k -f
kv ls B
kv info B
kv compact B -f
kv del B -f
object add O --description files
object put O readme --no-progress -f
object put O readme --no-progress -f
object info O readme
object ls O
object get O readme --output copy --no-progress -f
object get O none --output copy --no-progress -f
object seal O -f
object put O readme --no-progress -f
object del O -f
stream add TOGETHER --subjects together.> --defaults --allow-batch --allow-fast
pub together.a --atomic --send-on newline
pub orders.new --atomic --send-on newline
stream info TOGETHER
stream add COUNT --subjects count.> --defaults --allow-counter --allow-direct
counter increment count.a 5
counter decrement count.a 7
counter increment count.b x
counter get count.a
counter view count.a
counter list COUNT
stream add LATER --subjects later.> --defaults --allow-schedules
pub later.a text --schedule-cron "0 0 0 1 1 *" --schedule-dest later.b
pub later.a text --schedule-every 1ms --schedule-dest later.b
pub later.c text --schedule-at 2126-01-01T00:00:00Z --schedule-dest later.b
pub orders.new text --schedule-every 1h --schedule-dest orders.old
stream info LATER
--user sys --password sys server account purge A -f
stream ls
"""

_CONFIG = """
accounts {
  A { jetstream: enabled, users: [{ user: a, password: a }] }
  SYS { users: [{ user: sys, password: sys }] }
}
system_account: SYS
no_auth_user: a
"""

#: what differs from run to run
_VARIABLE = (
    (r"nats://127\.0\.0\.1:\d+", "URL"),
    (r"\bN[A-Z2-7]{55}\b", "ID"),
    (r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)?Z?", "TIME"),
    (r"\b\d\d:\d\d:\d\d\b", "TIME"),
    (r"\b(\d+m)?[\d.]+(ms|µs|ns|s)\b", "DURATION"),
    (r"/\S*/copy\b", "PATH"),
    (r"batch ID: \w+", "BATCH"),
    # the widths of columns depend on the values; go-cmp chooses the kind of space at random
    (r"[ \u00a0─]+", " "),
)


def _observed(directory: Path, command: Sequence[str], args: Sequence[str]) -> list[str]:
    """Run the commands with a server; return the lines of each command and its output."""
    directory.mkdir()
    (directory / "readme").write_text("Read me!\n")
    nats = program("NATS_CLI", "nats")
    environment = {
        **{name: value for name, value in os.environ.items() if not name.startswith("NATS_")},
        "HOME": str(directory),
        "XDG_CONFIG_HOME": str(directory),
        "NO_COLOR": "1",
    }
    found = []
    with ChildServer(directory, _CONFIG, args, command=command, jetstream=True) as server:
        for line in _COMMANDS.strip().splitlines():
            done = subprocess.run(
                [nats, "--server", server.url, "--timeout", "10s", *shlex.split(line)],
                cwd=directory, env=environment, timeout=PATIENCE, text=True,
                input="one\ntwo\n" if "--atomic" in line else "",
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            )  # fmt: skip
            output = f"{done.stdout}\nends with {done.returncode}"
            for pattern, text in _VARIABLE:
                output = re.sub(pattern, text, output)
            found += ["", f"nats {line}", *output.splitlines()]
    return found


@pytest.mark.time_limit(_LONGEST)
def test_output_is_the_same_as_with_nats_server(followed_server: str, tmp_path: Path) -> None:
    native_backend()
    with ThreadPoolExecutor() as threads:
        ours = threads.submit(_observed, tmp_path / "ours", OWN_COMMAND, ["--router", "native"])
        theirs = threads.submit(_observed, tmp_path / "theirs", [followed_server], [])
        difference = unified_diff(theirs.result(), ours.result(), "nats-server", "ours", n=8)
        report = "\n".join(difference)
    assert not report, report
