"""nats.go and nats-py notice no rolling restart, although they retry nothing."""

from __future__ import annotations

import asyncio
import json
import subprocess
from itertools import count
from random import Random

import nats
import pytest
from nats.js import api

from tests.interop.programs import go_program  # noqa: F401
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE

pytestmark = [pytest.mark.interop, pytest.mark.slow, needs_engine]

STREAMS = ("LOG", "KV_state", "OBJ_files")


async def workloads(client, name):
    js, subject = client.jetstream(timeout=PATIENCE), f"log.{name}"
    state, files = await js.key_value("state"), await js.object_store("files")
    consumer = await js.pull_subscribe(subject, name, config=api.ConsumerConfig(ack_wait=3600))
    watch = await state.watch(name)
    assert await watch.updates(PATIENCE) is None

    async def messages(turn):
        sent, acks, got = [b"%d.%d" % (turn, each) for each in range(20)], [], []
        for plain, asked in zip(sent[::2], sent[1::2], strict=True):
            await client.publish(subject, plain)
            acks.append(await js.publish_async(subject, asked))
            await asyncio.sleep(0.002)
        await asyncio.wait_for(asyncio.gather(*acks), PATIENCE)
        while len(got) < len(sent):
            got += await consumer.fetch(len(sent) - len(got), PATIENCE)
        assert [each.data for each in got] == sent
        await asyncio.gather(*(each.ack_sync(PATIENCE) for each in got))

    async def keys(turn):
        revision = await state.put(name, b"%d" % turn)
        assert (await state.get(name)).revision == revision
        assert (await watch.updates(PATIENCE)).revision == revision

    async def objects(turn):
        data, options = Random(turn).randbytes(20_000), api.ObjectMetaOptions(max_chunk_size=2048)
        await files.put(name, data, api.ObjectMeta(name=name, options=options))
        assert (await files.get(name)).data == data

    return messages, keys, objects


async def restart(cluster, client, victim, gently):
    for stream in STREAMS:
        # another follower takes over if the preferred one is behind
        while await asyncio.to_thread(cluster.leader, stream) is not victim:
            body = json.dumps({"placement": {"preferred": victim.name}}).encode()
            await client.request(f"$JS.API.STREAM.LEADER.STEPDOWN.{stream}", body, PATIENCE)
    stop = [victim.lame_duck, victim.wait] if gently else [victim.stop]
    for step in *stop, victim.start, cluster.wait_until_ready:
        await asyncio.to_thread(step)


async def restart_under_load(cluster, url, victim, gently):
    async def repeat(work):
        for turn in count():
            await work(turn)
            if restarted.done():
                return
            await asyncio.sleep(0.01)

    async with await nats.connect(url, allow_reconnect=False) as client:
        works = await workloads(client, f"py-{victim.name}")
        restarted = asyncio.create_task(restart(cluster, client, victim, gently))
        await asyncio.gather(restarted, *map(repeat, works))


async def create(url):
    async with await nats.connect(url) as client:
        js = client.jetstream(timeout=PATIENCE)
        await js.add_stream(name="LOG", subjects=["log.*"], num_replicas=3)
        await js.create_key_value(bucket="state", replicas=3, direct=True)
        await js.create_object_store("files", config=api.ObjectStoreConfig(replicas=3))


def test_clients_of_the_servers_that_stay_up(pubsub_cluster, go_program):  # noqa: F811
    servers = pubsub_cluster.servers
    asyncio.run(create(servers[0].url))
    for number, victim in enumerate(servers):
        command = [go_program, "load", servers[number - 1].url, f"go-{victim.name}"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as go:
            try:
                assert go.stdout.readline() == b"running\n"
                url = servers[number - 2].url
                asyncio.run(restart_under_load(pubsub_cluster, url, victim, gently=number == 1))
                assert go.communicate(timeout=PATIENCE)[0] == b"ok\n"
            finally:
                go.kill()
    assert [each.name for each in servers if "its handover" in each.log] == []
