"""A watcher falls megabytes behind, while a worker drains a stream."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack

from pubsub.wire.mqtt.fields import prefixed
from tests.operations.application import connect
from tests.operations.deployment import PASSWORD, Deployment
from tests.operations.runner import Runner
from tests.router.devices import packet
from tests.support.patience import PATIENCE

#: The watcher gets each job twice. That is more than its sockets hold, and less than
#: ``max_pending``.
_JOBS, _SIZE = 200, 50_000
#: the backlog at which a reader's consumers are held
_CONGESTED = 4 * 2**20


async def _watch(deployment: Deployment, server: str, protocol: str, stack: AsyncExitStack) -> None:
    """Subscribe to everything, and stop reading."""
    if protocol == "nats":
        client = await connect(deployment, server)
        stack.push_async_callback(client.close)
        await client.subscribe(">")
        await client.flush()
        transport = client._transport._io_writer.transport
        stack.callback(transport.resume_reading)
    else:
        port = deployment.port(server, "mqtt")
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=deployment.tls())
        transport = writer.transport
        stack.callback(lambda: writer.transport.abort())
        login = b"".join(map(prefixed, (b"explorer", b"app", PASSWORD.encode())))
        writer.write(packet(0x10, prefixed(b"MQTT") + b"\4\xc2\0\0" + login))
        assert await reader.readexactly(4) == b"\x20\2\0\0"
        writer.write(packet(0x82, b"\0\1" + prefixed(b"#") + b"\0"))
        await reader.readuntil(b"\x90\3\0\1\0")
    transport.pause_reading()


async def fall_behind(server: str, protocol: str, runner: Runner) -> None:
    """The worker and the application finish their work while the watcher is still behind.

    :param server: that of the watcher; ``""`` for the leader of the stream.
    """
    deployment = runner.deployment
    async with AsyncExitStack() as stack:
        worker = await stack.enter_async_context(await connect(deployment, "n1"))
        js = worker.jetstream(timeout=PATIENCE)
        info = await js.add_stream(name="BULK", subjects=["bulk"], storage="memory")
        stack.push_async_callback(js.delete_stream, "BULK")
        server = server or info.cluster.leader
        # A server that waits for the watcher must not pass by disconnecting it.
        patch = server, {"write_deadline": "1h"}
        deployment.patches.append(patch)
        stack.push_async_callback(deployment.reload, server)
        stack.callback(deployment.patches.remove, patch)
        await deployment.reload(server)
        await _watch(deployment, server, protocol, stack)
        for _ in range(_JOBS):
            await js.publish("bulk", bytes(_SIZE))
        jobs = await js.pull_subscribe("bulk", "worker")
        for number in range(1, _JOBS + 1):
            (job,) = await jobs.fetch(1, PATIENCE)
            assert job.metadata.sequence.stream == number
            await job.ack()
        await runner.check()
        page = await deployment.page(server, "/connz?sort=pending&limit=1")
        assert page["connections"][0]["pending_bytes"] > _CONGESTED, "the watcher is not behind"
