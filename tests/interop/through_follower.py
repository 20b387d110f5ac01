"""A plugin for the pytest of nats.py: its server is one of three, and its streams have three
replicas whose leader is another server.

It runs beside the package ``tests`` of nats.py, so it imports nothing of this project.
"""

import asyncio
import gc
import json
import shutil
import time
import urllib.request
from contextlib import suppress
from functools import partialmethod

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


def _page(server, path):
    with urllib.request.urlopen(f"http://127.0.0.1:{server.http_port}/{path}") as answer:
        return json.load(answer)


def _soon(condition, seconds):
    """Whether a condition holds in time."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(OSError, KeyError):
            if condition():
                return True
        time.sleep(0.05)
    return False


class Cluster:
    """Three servers. Starting them takes longer than most tests, so these share them."""

    def __init__(self, directory):
        self._directory = directory
        self._servers = []
        self._started = None

    def entry(self, config):
        """The first server of a cluster without streams and clients."""
        from tests.utils import NATSD

        if self._servers and self._servers[0].config_file == config:
            return self._servers[0]
        self.stop()
        for number in range(3):
            ports = {"port": 4222 + number, "http_port": 8222 + number}
            server = NATSD(**ports, with_jetstream=True, config_file=config)
            server.bin_name = _program(self._directory, number)
            server.start()
            self._servers.append(server)
        self._started = self._servers[0].proc
        assert _soon(self._is_formed, 60), "the servers form no cluster"
        return self._servers[0]

    def _is_formed(self):
        groups = [_page(each, "jsz")["meta_cluster"] for each in self._servers]
        others = [each for group in groups for each in group.get("replicas") or ()]
        return all(group["leader"] for group in groups) and sum(e["current"] for e in others) >= 2

    def clean(self):
        """Delete all streams; or stop, if a test has killed its server or left a client."""
        entry = self._servers[0]
        gc.collect()
        is_intact = entry.proc is self._started and entry.proc.poll() is None
        if is_intact and _soon(lambda: not _page(entry, "connz")["num_connections"], 0.5):
            asyncio.run(_delete_streams())
        else:
            self.stop()

    def stop(self):
        while self._servers:
            server = self._servers.pop()
            server.stop()
            shutil.rmtree(server.store_dir, ignore_errors=True)


async def _delete_streams():
    import nats

    client = await nats.connect()
    streams = client.jetstream(timeout=30)
    while infos := await streams.streams_info():
        await asyncio.gather(*(streams.delete_stream(each.config.name) for each in infos))
    await client.close()


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    shared = Cluster(tmp_path_factory.mktemp("programs"))
    yield shared
    shared.stop()


@pytest.fixture(autouse=True)
def three_servers(cluster, monkeypatch):
    from tests import utils

    def set_up(case, config):
        case.server_pool, case.loop = [cluster.entry(config)], asyncio.new_event_loop()

    def tear_down(case):
        case.loop.close()
        cluster.clean()

    for kind, config in (
        (utils.SingleJetStreamServerTestCase, None),
        (utils.SingleJetStreamServerLimitsTestCase, utils.get_config_file("conf/js-limits.conf")),
    ):
        monkeypatch.setattr(kind, "setUp", partialmethod(set_up, config))
        monkeypatch.setattr(kind, "tearDown", tear_down)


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
        # tests compare answers, and this member has the time since each replica was heard
        answer.pop("cluster", None)
        if "state" in answer:
            assert answer["config"]["num_replicas"] == 3
            # the tests expect what they have asked for
            answer["config"]["num_replicas"] = 1
        return answer

    monkeypatch.setattr(JetStreamManager, "_api_request", ask_for_three)
