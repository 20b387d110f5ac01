"""A plugin for the pytest of nats.py: its server is one of three, and its streams have three
replicas whose leader is another server.

It runs beside the package ``tests`` of nats.py, so it imports nothing of this project.
"""

import asyncio
import copy
import json
import shutil
import time
import urllib.request
from contextlib import suppress

import pytest

ROUTES = [f"nats://127.0.0.1:{port}" for port in (6222, 6223, 6224)]
ENTRY = "n0"


def _program(directory, number):
    """Write a program that starts the ``nats-server`` on PATH as a member of the cluster."""
    program = directory / f"n{number}"
    flags = f"-n n{number} --cluster_name C --cluster {ROUTES[number]} --routes {','.join(ROUTES)}"
    program.write_text(f'#!/bin/sh\nexec {shutil.which("nats-server")} "$@" {flags}\n')
    program.chmod(0o755)
    return str(program)


def _wait_for_three(servers):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with suppress(OSError, KeyError):
            pages = [f"http://127.0.0.1:{each.http_port}/jsz" for each in servers]
            groups = [json.load(urllib.request.urlopen(page))["meta_cluster"] for page in pages]
            others = [each for group in groups for each in group.get("replicas") or ()]
            if all(group["leader"] for group in groups) and sum(e["current"] for e in others) >= 2:
                return
        time.sleep(0.05)
    raise TimeoutError("the servers form no cluster")


@pytest.fixture(autouse=True)
def three_servers(monkeypatch, tmp_path):
    from tests.utils import NATSD

    start, others = NATSD.start, []

    def start_three(entry):
        for number in () if others else (1, 2):
            other = copy.copy(entry)
            other.port, other.http_port = entry.port + number, entry.http_port + number
            other.bin_name = _program(tmp_path, number)
            other.store_dir = tmp_path / f"store{number}"
            others.append(other)
            start(other)
        is_first, entry.bin_name = entry.proc is None, _program(tmp_path, 0)
        process = start(entry)
        if is_first:
            _wait_for_three([entry, *others])
        return process

    monkeypatch.setattr(NATSD, "start", start_three)
    yield
    for other in others:
        other.proc.kill()
        other.proc.wait()


@pytest.fixture(autouse=True)
def three_replicas(monkeypatch):
    from nats.js.manager import JetStreamManager

    ask = JetStreamManager._api_request

    async def ask_for_three(manager, subject, body=b"", timeout=5):
        if ".STREAM.CREATE." in subject or ".STREAM.UPDATE." in subject:
            body = json.dumps(json.loads(body) | {"num_replicas": 3}).encode()
        answer = info = await ask(manager, subject, body, timeout)
        while ".STREAM.CREATE." in subject and info["cluster"].get("leader") in (ENTRY, None):
            await ask(manager, subject.replace(".CREATE.", ".LEADER.STEPDOWN."))
            await asyncio.sleep(0.2)
            info = await ask(manager, subject.replace(".CREATE.", ".INFO."))
        if "state" in answer:
            assert answer["config"]["num_replicas"] == 3
            # the tests expect what they have asked for
            answer["config"]["num_replicas"] = 1
        return answer

    monkeypatch.setattr(JetStreamManager, "_api_request", ask_for_three)
