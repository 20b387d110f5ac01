"""Uploads and bursts on real servers with a small limit of memory."""

from __future__ import annotations

import os
import shlex
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial

import pytest

from bench.procfs import sample
from bench.replicas.cluster import running_cluster
from bench.requester import Requester
from bench.servers import RunningServer, our_servers
from pubsub.testing.child import OWN_COMMAND
from tests.support.needs.engine import needs_engine
from tests.support.needs.router import native_backend

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]

_MIB = 1 << 20
_LIMIT = "memory_limit: 256MB"
#: as the clients of the object store send them
_CHUNK = 128 * 1024


@pytest.fixture
def server():
    native_backend()
    return our_servers(shlex.join(OWN_COMMAND), [])[0]


def _upload(member: RunningServer, mib: int, subject: str = "S") -> None:
    """Send all chunks without waiting; each must be acknowledged."""
    api, chunk, count = Requester(member), os.urandom(_CHUNK), mib * _MIB // _CHUNK
    with closing(api):
        # an inbox of its own, since several run at once
        inbox = f"_INBOX.{threading.get_ident()}"
        api.client.send(f"SUB {inbox} 2\r\n".encode())
        for _ in range(count):
            api.client.send(f"PUB {subject} {inbox} {_CHUNK}\r\n".encode() + chunk + b"\r\n")
        for _ in range(count):
            assert "seq" in api.answer()


def _signal(members: list[RunningServer], number: int) -> None:
    for each in members:
        os.kill(each.pid, number)


@pytest.mark.parametrize("streams", ["SSSS", "ABCD"])
def test_four_uploads_of_200_mib_fit_into_256(server, tmp_path, streams: str) -> None:
    with ExitStack() as stack:
        store = f'jetstream {{ store_dir: "{tmp_path}", max_file_store: 1GB }}'
        member = RunningServer(server, tmp_path, more=f"{_LIMIT}\n{store}")
        stack.callback(member.kill)
        member.wait_ready()
        api = stack.enter_context(closing(Requester(member)))
        for name in streams:
            api.request(f"STREAM.CREATE.{name}", name=name)
        with ThreadPoolExecutor(4) as pool:
            assert len([*pool.map(partial(_upload, member, 200), streams)]) == 4
        for name in {*streams}:
            api.request(f"STREAM.DELETE.{name}")
        # a quarter of the limit remains for keys and ids
        assert sample(member.pid).hwm < 192 * _MIB


@needs_engine
def test_a_burst_of_64_mb_is_not_refused_through_a_follower_or_a_stall(server, tmp_path) -> None:
    # no election during the stall, even on a busy machine
    with running_cluster(server, tmp_path, 'election_timeout: "4s"', more=_LIMIT) as cluster:
        cluster.request("STREAM.CREATE.S", name="S", num_replicas=3)
        leader = cluster.leader("S", 3)
        followers = [each for each in cluster.members if each is not leader]

        _upload(followers[0], 64)
        for entry, stalled in (leader, followers), (followers[0], [leader]):
            _signal(stalled, signal.SIGSTOP)
            (timer := threading.Timer(1, _signal, [stalled, signal.SIGCONT])).start()
            try:
                _upload(entry, 64)
            finally:
                timer.join()
        assert max(sample(each.pid).hwm for each in cluster.members) < 256 * _MIB
