"""A device as a leaf node of a hub, and the messages that cross the connection.

    python examples/leafnode/run.py                 # the hub is this server
    python examples/leafnode/run.py nats-server     # the hub is a nats-server

It starts both servers, whose clients (nats-py) exchange messages. Then it stops the hub, shows that
the device continues to work, starts the hub again, and shows that the link is restored.
"""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
from pathlib import Path

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg

HERE = Path(__file__).parent
OURS = [sys.executable, "-m", "pubsub"]


def start(command: list[str], config: str) -> subprocess.Popen[bytes]:
    """Start a server process."""
    arguments = [*command, "-c", str(HERE / config)]
    return subprocess.Popen(arguments, stderr=subprocess.DEVNULL)


async def nothing(error: Exception) -> None:
    """Ignore errors: the hub is stopped and started intentionally."""


async def connect(port: int, user: str = "") -> Client:
    """Connect a client; wait until the server is ready."""
    credentials = {"user": user, "password": user} if user else {}
    return await nats.connect(
        f"nats://127.0.0.1:{port}",
        max_reconnect_attempts=-1,
        reconnect_time_wait=0.2,
        error_cb=nothing,
        **credentials,
    )


async def send_request(client: Client, subject: str, text: bytes) -> bytes:
    """Send requests until there is an answer: the servers need time to connect."""
    while True:
        try:
            return (await client.request(subject, text, timeout=0.5)).data
        except nats.errors.NoRespondersError, nats.errors.TimeoutError:
            await asyncio.sleep(0.1)


async def exchange_messages(hub: list[str]) -> None:
    """Run the demonstration."""
    servers = [start(hub, "hub.conf"), start(OURS, "device.conf")]
    try:
        device, operator = await connect(4223), await connect(4222, "operator")

        async def command(message: Msg) -> None:
            await message.respond(b"done: " + message.data)

        async def measured(message: Msg) -> None:
            print(f"the hub received {message.subject}: {message.data.decode()}")

        await device.subscribe("commands.>", cb=command)
        await operator.subscribe("measurements.>", cb=measured)
        print(
            "request from the hub:",
            (await send_request(operator, "commands.open", b"valve 7")).decode(),
        )
        await device.publish("measurements.raw.1", b"stays on the device")
        await device.publish("measurements.temperature", b"21.5")
        await asyncio.sleep(0.5)

        servers[0].terminate()
        servers[0].wait(timeout=60)
        print("the hub was stopped")
        print(
            "request on the device:",
            (await send_request(device, "commands.open", b"valve 8")).decode(),
        )
        servers[0] = start(hub, "hub.conf")
        print(
            "request from the hub:",
            (await send_request(operator, "commands.open", b"valve 9")).decode(),
        )
        await device.close()
        await operator.close()
    finally:
        for server in servers:
            server.terminate()
        for server in servers:
            server.wait(timeout=60)


if __name__ == "__main__":
    # without this a SIGTERM would leave the servers running
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    asyncio.run(asyncio.wait_for(exchange_messages(sys.argv[1:] or OURS), timeout=100))
