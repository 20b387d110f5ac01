"""Starts a supercluster of two clusters of two servers, and demonstrates it with nats-py.

    python examples/supercluster/run.py

It starts the servers, subscribes in the west and publishes in the east. It sends requests to a
service in both clusters, stops the service in the east, and kills a server that has a gateway.
"""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import nats

HERE = Path(__file__).parent
#: name of each server, and of its cluster
SERVERS = {"e1": "east", "e2": "east", "w1": "west", "w2": "west"}


def free_ports(count: int) -> list[int]:
    """Return free ports."""
    probes = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [probe.getsockname()[1] for probe in probes]
    for probe in probes:
        probe.close()
    return ports


def start(
    directory: Path, name: str, ports: dict[str, tuple[int, int, int]]
) -> subprocess.Popen[bytes]:
    """Start a server as a process.

    :param ports: for clients, routes and gateways, of all servers.
    """
    client_port, route_port, gateway_port = ports[name]
    # the other server of the same cluster
    sibling = next(
        each for each, cluster in SERVERS.items() if cluster == SERVERS[name] and each != name
    )
    variables = {
        "NAME": name,
        "CLUSTER": SERVERS[name],
        "CLIENT_PORT": client_port,
        "ROUTE_PORT": route_port,
        "GATEWAY_PORT": gateway_port,
        "EAST": f"nats://gateway_user:another-secret@127.0.0.1:{ports['e1'][2]}",
        "WEST": f"nats://gateway_user:another-secret@127.0.0.1:{ports['w1'][2]}",
    }
    command = [sys.executable, "-m", "pubsub", "-c", str(HERE / "server.conf")]
    command += ["--routes", f"nats-route://route_user:a-secret@127.0.0.1:{ports[sibling][1]}"]
    log = (directory / f"{name}.log").open("wb")
    environment = os.environ | {key: str(value) for key, value in variables.items()}
    return subprocess.Popen(command, stdout=log, stderr=log, env=environment)


async def nothing(error: Exception) -> None:
    """Ignore errors: a server is killed intentionally."""


async def connected(port: int) -> nats.NATS:
    """Connect a client to the server at a port, as soon as it is ready."""
    for _ in range(200):
        try:
            return await nats.connect(f"nats://127.0.0.1:{port}", error_cb=nothing)
        except OSError:
            await asyncio.sleep(0.05)
    raise SystemExit(f"nothing listens on port {port}")


async def get_across(publisher: nats.NATS, listener: nats.NATS, text: str) -> str:
    """Publish until the message arrives: the servers need time to connect."""
    subscription = await listener.subscribe("greetings.*")
    await listener.flush()
    while True:
        await publisher.publish("greetings.world", text.encode())
        try:
            message = await subscription.next_msg(0.2)
        except nats.errors.TimeoutError:
            continue
        await subscription.unsubscribe()
        return message.data.decode()


async def serve(client: nats.NATS, where: str) -> nats.aio.subscription.Subscription:
    """Start an instance of a service."""

    async def answer(message: nats.aio.msg.Msg) -> None:
        await message.respond(where.encode())

    subscription = await client.subscribe("service", "workers", cb=answer)
    await client.flush()
    return subscription


async def asked_until(client: nats.NATS, where: str) -> None:
    """Send requests until the instance in this cluster answers."""
    while True:
        try:
            if (await client.request("service", b"", timeout=1)).data.decode() == where:
                return
        except nats.errors.NoRespondersError, nats.errors.TimeoutError:
            pass
        await asyncio.sleep(0.05)


async def show(ports: dict[str, int], servers: dict[str, subprocess.Popen[bytes]]) -> None:
    """Run the demonstration."""
    clients = {name: await connected(port) for name, port in ports.items()}
    e1, e2, w1, w2 = clients.values()
    print("published in the east, received in the west:", await get_across(e2, w2, "hello"))
    print("published in the west, received in the east:", await get_across(w1, e1, "hi"))

    await serve(w2, "west")
    await asked_until(e1, "west")
    eastern = await serve(e2, "east")
    await asked_until(e1, "east")
    answers = {(await e1.request("service", b"", timeout=5)).data for _ in range(50)}
    print(
        "request in the east, with the service in both clusters: answer from",
        *map(bytes.decode, answers),
    )
    await eastern.unsubscribe()
    await asked_until(e1, "west")
    print("without it in the east: answer from west")

    servers["w1"].send_signal(signal.SIGKILL)
    await get_across(e1, w2, "still there?")
    await asked_until(e1, "west")
    print("a server of the west was killed: the others work as before")
    for client in (e1, e2, w2):
        await client.close()


def main() -> None:
    """Start the servers, run the demonstration, stop the servers."""
    free = iter(free_ports(3 * len(SERVERS)))
    ports = {name: (next(free), next(free), next(free)) for name in SERVERS}
    with tempfile.TemporaryDirectory() as directory:
        servers = {name: start(Path(directory), name, ports) for name in SERVERS}
        client_ports = {name: each[0] for name, each in ports.items()}
        # without this a SIGTERM would leave the servers running
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
        try:
            asyncio.run(asyncio.wait_for(show(client_ports, servers), timeout=100))
        finally:
            for server in servers.values():
                server.terminate()
            for server in servers.values():
                server.wait(timeout=60)


if __name__ == "__main__":
    os.environ.setdefault("PYTHONUNBUFFERED", "1")
    main()
