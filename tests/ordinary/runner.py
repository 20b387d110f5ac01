"""Runs rows on one deployment, each beside a bystander."""

import json
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from pubsub.testing.child import ServerFailed
from pubsub.testing.logged import logged_exception
from tests.ordinary.deployments import LAYOUTS, Deployment
from tests.ordinary.scripts import SCRIPTS
from tests.ordinary.verdict import Figures
from tests.support.patience import WaitTimedOut

_ROOT = Path(__file__).parents[2]
#: Seconds after which a client counts as hung. The most patient one gives up before.
_LONGEST = 300
_CAUSE = "Publishers are slowed down by the client"


class Breakdown(Exception):
    """A client has ended without figures."""


def _job(row, deployment):
    places, servers = deployment.places, deployment.servers
    entries = [places[name] for name in row.entries]
    return {
        "count": 0,
        "size": 100,
        "rate": 0,
        "writers": 0,
        "pace": 5_000_000,
        **row.sizes,
        "name": row.name,
        "replicas": 3 if "n3" in places else 1,
        "home": places["n1"].url,
        "entries": [each.url for each in entries],
        "mqtt": [each.mqtt for each in entries],
        "domain": entries[0].domain,
        "http": entries[0].http,
        "monitoring": [servers[name].http_url for name in row.entries if name in servers],
        "slow": places[row.slow].url if row.slow else "",
        "authority": deployment.authority,
    }


def _figures_of(process):
    output, errors = process.communicate(timeout=_LONGEST)
    if process.returncode:
        raise Breakdown(errors.strip()[-500:] or f"a client ended with {process.returncode}")
    return json.loads(output)


def _client(stack, program, work, job):
    command = [sys.executable, "-m", "tests.ordinary.scripts"] if work in SCRIPTS else [program]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    process = subprocess.Popen([*command, work, json.dumps(job)], cwd=_ROOT, text=True, **pipes)
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def _measure(row, deployment, program):
    job = _job(row, deployment)
    if "haproxy" in row.entries:
        deployment.await_balance()
    logged = {name: len(server.log) for name, server in deployment.servers.items()}
    with ExitStack() as stack:
        bystander = _client(stack, program, "bystander", job)
        if not bystander.stdout.readline():
            raise Breakdown(f"the bystander: {bystander.stderr.read().strip()}")
        began = time.monotonic()
        work = _figures_of(_client(stack, program, row.client, job))
        seconds = time.monotonic() - began
        beside = _figures_of(bystander)
    for name, server in deployment.servers.items():
        if not server.running or logged_exception(server.log[logged[name] :]):
            raise Breakdown(f"{name} has died, or logged an exception")
    if row.is_paced:
        work["lag"] = work.pop("wait")
        if deployment.is_ours and _CAUSE not in deployment.servers["n1"].log[logged["n1"] :]:
            raise Breakdown("the log does not name the client that slows the feed")
    work["wait"] = max(work.get("wait", 0), beside["wait"])
    return Figures(**work, seconds=seconds, bystander_errors=beside["errors"])


def run(rows, directory, command, program, conditions, *, is_ours):
    """Yield the figures of each row. All have the same layout, and share its servers.

    :param program: the clients of ``load/``.
    """
    directory.mkdir(parents=True)
    try:
        with Deployment(directory, command, conditions, is_ours=is_ours) as deployment:
            try:
                LAYOUTS[rows[0].layout](deployment)
            except (ServerFailed, AssertionError, OSError) as error:
                yield from [Figures(breakdown=f"cannot start: {error}")] * len(rows)
                return
            for row in rows:
                try:
                    yield _measure(row, deployment, program)
                except (Breakdown, subprocess.TimeoutExpired, WaitTimedOut) as error:
                    yield Figures(breakdown=str(error))
    finally:
        # The stores take gigabytes, and only the logs explain a failure.
        for store in directory.glob("*/store"):
            shutil.rmtree(store, ignore_errors=True)
