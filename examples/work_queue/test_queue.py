"""Tests both workers with the production configuration. Needs pytest-asyncio."""

import asyncio
from collections import Counter
from pathlib import Path

import nats
import pytest
import with_faststream
import with_taskiq
from nats.js.errors import APIError

CONFIG = Path(__file__).with_name("server.conf")
pytestmark = [
    pytest.mark.asyncio,
    pytest.mark.parametrize("worker", [with_faststream.worker, with_taskiq.worker]),
]


async def check_queue(worker, url, incident):
    attempts, done, failed = Counter(), set(), asyncio.Event()

    async def resize(picture):
        attempts[picture] += 1
        if picture == "corrupt" or (picture == "flaky" and attempts[picture] == 1):
            failed.set()
            raise ValueError(picture)
        done.add(picture)

    async with await nats.connect(url) as client, worker([url], resize) as submit:
        for picture in ("good", "flaky", "corrupt"):
            await submit(picture)
        await failed.wait()
        await asyncio.to_thread(incident)
        js = client.jetstream()
        while (await js.stream_info("JOBS")).state.messages:
            await asyncio.sleep(0.2)

        assert done == {"good", "flaky"}
        assert (await js.stream_info("FAILED")).state.messages == 1
        assert b"corrupt" in (await js.get_last_msg("FAILED", "failed.jobs")).data
        with pytest.raises(APIError, match="protected"):
            await js.delete_stream("JOBS")


async def test_each_job_ends_done_or_as_a_dead_letter(pubsub_server_factory, worker):
    server = pubsub_server_factory(CONFIG)
    await asyncio.wait_for(check_queue(worker, server.url, lambda: None), timeout=60)


async def test_no_job_is_lost_in_a_failover(pubsub_cluster_factory, worker):
    cluster = pubsub_cluster_factory(CONFIG)
    leader = cluster.leader("JOBS")
    other = next(server for server in cluster.servers if server is not leader)

    def fail_over():
        leader.kill()
        assert leader not in (cluster.leader("JOBS"), cluster.leader("FAILED"))

    await asyncio.wait_for(check_queue(worker, other.url, fail_over), timeout=120)
