"""An application on nats-py, nats.go, paho and HTTP that checks everything that it receives.

Each of its activities repeats a short round. Every message carries the number of its round, so a
gap or a duplicate shows at once. Nothing is retried, and no client reconnects.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import random
from asyncio.subprocess import Process
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, suppress
from http.client import HTTPSConnection
from subprocess import PIPE
from typing import Any

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.js import JetStreamContext, api
from nats.js.errors import NotFoundError
from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from tests.operations.deployment import HUB, PASSWORD, SERVERS, Deployment
from tests.support.aio import until
from tests.support.patience import PATIENCE

#: seconds after which an activity begins a round of its own accord
_PAUSE = 3.0
#: the same for plain messages, which are cheap, and would be lost in the shortest outage
_TICK = 0.1
#: seconds; no message is delivered again because the machine is busy
_ACK_WAIT = 3600
_FROM_HUB = api.ExternalStream(api="$JS.hub.API")

Activity = AsyncIterator[None]


async def connect(deployment: Deployment, server: str, user: str = "app", **options: Any) -> Client:
    """Connect with nats-py, in the way of login that the server has."""
    if server == "leaf":
        options["user_credentials"] = deployment.credentials(user.upper())
    elif server != "n3":
        options = {"user": user, "password": PASSWORD} | options
    options.setdefault("servers", deployment.servers[server].url)
    tls = deployment.tls(deployment.application if server == "n3" else None)
    return await nats.connect(tls=tls, allow_reconnect=False, **options)


def _expect(got: object, wanted: object) -> None:
    assert got == wanted, f"got {got!r:.200} for {wanted!r:.200}"


async def _echo(request: Msg) -> None:
    await request.respond(request.data)


async def _accept(message: Msg, number: int) -> None:
    _expect((int(message.data), message.metadata.num_delivered), (number, 1))
    await message.ack_sync(PATIENCE)


async def _tell(process: Process, line: bytes) -> None:
    process.stdin.write(line + b"\n")
    _expect(await process.stdout.readline(), b"ok\n")


class Application:
    """The clients and their activities.

    :param max_msgs: the limit of each stream, except for the buckets, which keep a few keys.
    :ivar stored: by stream, the last sequence that was acknowledged to nats-py.
    :ivar faults: everything that went wrong. An activity ends at its first fault.
    :ivar clients: the connections of nats-py, by server.
    """

    def __init__(self, deployment: Deployment, go_program: str, max_msgs: int = -1) -> None:
        self._deployment = deployment
        self._go_program = go_program
        self._max_msgs = max_msgs
        self.stored: dict[str, int] = {}
        self._stack = AsyncExitStack()
        self.faults: list[str] = []
        self.clients: dict[str, Client] = {}
        self._js: dict[str, JetStreamContext] = {}
        #: by activity, the numbers of rounds that were begun, finished and asked for
        self._begun: dict[str, int] = {}
        self._done: dict[str, int] = {}
        self._goal: dict[str, int] = {}
        self._alarms: dict[str, asyncio.Event] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._go_processes: list[Process] = []
        self._streams: list[str] = []
        self._paused = False

    async def connect(self) -> None:
        for server in SERVERS:
            self.clients[server] = await self._connect(server)
            self._js[server] = self.clients[server].jetstream(timeout=PATIENCE)
        url = f"wss://{self._deployment.address('n2', 'websocket')}"
        self.clients["websocket"] = await self._connect("n2", servers=url)
        for name, client in self.clients.items():
            await client.subscribe(f"echo.{name}", cb=_echo)

    def take_over(self, earlier: Application) -> None:
        """Continue with the streams and consumers of an application that was closed in a pause."""
        self._streams, self.stored = earlier._streams, earlier.stored

    async def start(self) -> None:
        if not self._streams:
            await self._create_streams()
        self._begin("plain messages", self._ticks(), _TICK)
        self._begin("nats.go on n2", self._go("n2", "hub"))
        self._begin("nats.go on leaf", self._go("leaf", "site"))
        own = self._requests, self._push, self._pull, self._absent, self._keys, self._objects
        for activity in *own, self._mirror, self._mqtt, self._http:
            self._begin(activity.__name__[1:], activity())
        await self.advance()

    async def close(self) -> None:
        # nats-py can swallow a cancellation
        while running := [task for task in self._tasks if task.cancel()]:
            await asyncio.wait(running, timeout=1)
        await self._stack.aclose()

    async def _connect(self, server: str, **options: Any) -> Client:
        async def failed(error: object = "disconnected") -> None:
            self.faults.append(f"nats-py on {server}: {error!r}")

        async def close() -> None:
            with suppress(OSError, nats.errors.Error):
                await client.close()

        callbacks = {"error_cb": failed, "disconnected_cb": failed}
        client = await connect(self._deployment, server, **callbacks, **options)
        self._stack.push_async_callback(close)
        return client

    async def await_paths(self) -> None:
        """Wait until each client reaches each other one, and JetStream has all its leaders."""

        async def is_ready() -> bool:
            try:
                for client, other in itertools.product(self.clients.values(), self.clients):
                    await client.request(f"echo.{other}", timeout=1)
                for server in HUB:
                    # sessions that are unavailable are only a warning
                    if b"mqtt" in (await self._deployment.read(server, "/healthz")).lower():
                        return False
                    for stream in self._streams:
                        reply = await self.clients[server].request(
                            f"$JS.API.STREAM.INFO.{stream}", timeout=1
                        )
                        if not json.loads(reply.data).get("cluster", {}).get("leader"):
                            return False
                await self.clients["leaf"].request("$JS.hub.API.INFO", timeout=1)
            except nats.errors.Error, OSError:
                return False
            return True

        await until(is_ready, "a path between all clients")

    async def _create_streams(self) -> None:
        hub, site = self._js["n1"], self._js["leaf"]
        names = "PUSH", "PULL", "ABSENT", "LOG", "GO"
        # those of an earlier application, which has ended with a fault
        for js, name in (
            (site, "COPY"),
            *((hub, each) for each in (*names, "KV_state", "OBJ_files")),
        ):
            with suppress(NotFoundError):
                await js.delete_stream(name)
        options = {"num_replicas": 3, "max_msgs": self._max_msgs}
        await asyncio.gather(
            *(hub.add_stream(name=n, subjects=[f"{n.lower()}.>"], **options) for n in names),
            hub.create_key_value(bucket="state", history=5, replicas=3),
            hub.create_object_store("files", replicas=3),
        )
        await self.add_mirror("COPY")
        self._streams = [*names, "KV_state", "OBJ_files"]

    async def add_mirror(self, name: str) -> JetStreamContext:
        """Mirror the hub's stream LOG on the leaf node."""
        site = self._js["leaf"]
        origin = api.StreamSource("LOG", external=_FROM_HUB)
        await site.add_stream(name=name, mirror=origin, max_msgs=self._max_msgs)
        return site

    # rounds

    def _begin(self, name: str, activity: Activity, pause: float = _PAUSE) -> None:
        self._begun[name] = self._done[name] = self._goal[name] = 0
        self._alarms[name] = asyncio.Event()
        self._tasks.append(asyncio.create_task(self._repeat(name, activity, pause)))

    async def _repeat(self, name: str, activity: Activity, pause: float) -> None:
        alarm, loop = self._alarms[name], asyncio.get_running_loop()
        while True:
            if self._done[name] >= self._goal[name]:
                alarm.clear()
                timer = loop.call_later(pause, alarm.set)
                await alarm.wait()
                timer.cancel()
            if self._paused and self._done[name] >= self._goal[name]:
                continue
            self._begun[name] += 1
            try:
                await anext(activity)
            except Exception as error:  # noqa: BLE001 - each error of a client is a result
                self.faults.append(f"{name}: {error!r}")
                return
            self._done[name] += 1

    def stir(self) -> None:
        """Let each activity begin another round as soon as it can."""
        self._paused = False
        for name, alarm in self._alarms.items():
            self._goal[name] = self._begun[name] + 1
            alarm.set()

    async def advance(self) -> None:
        """Wait until each activity has made a whole round from now on, or until a fault."""
        self.stir()
        await self._reach(self._goal)

    async def pause(self) -> None:
        """Finish the rounds, and begin no other until :meth:`stir`."""
        self._paused = True
        await self._reach(self._goal)
        await self._reach(self._begun)
        for process in self._go_processes:
            try:
                await _tell(process, b"pause")
            except AssertionError as error:
                self.faults.append(f"nats.go: {error!r}")

    async def _reach(self, goal: dict[str, int]) -> None:
        def late() -> list[str]:
            return [name for name in goal if self._done[name] < goal[name]]

        try:
            await until(lambda: self.faults or not late())
        except AssertionError:
            self.faults.append(f"no progress: {late()}")

    # activities

    async def _ticks(self) -> Activity:
        """Each client in turn publishes to all."""
        clients = list(self.clients.values())
        subscriptions = [await client.subscribe("tick") for client in clients]
        # A request follows the subscription on each link.
        for client in clients:
            for other in self.clients:
                await client.request(f"echo.{other}")
        for number, client in enumerate(itertools.cycle(clients)):
            await client.publish("tick", b"%d" % number)
            for subscription in subscriptions:
                _expect(int((await subscription.next_msg()).data), number)
            yield

    async def _requests(self) -> Activity:
        for number in itertools.count():
            for one, other in ("leaf", "n3"), ("n2", "leaf"), ("far", "n1"), ("websocket", "far"):
                reply = await self.clients[one].request(f"echo.{other}", b"%d" % number)
                _expect(int(reply.data), number)
            yield

    async def _store(self, server: str, stream: str, number: int) -> None:
        ack = await self._js[server].publish(f"{stream.lower()}.new", b"%d" % number)
        _expect((ack.stream, ack.seq, bool(ack.duplicate)), (stream, number, False))
        self.stored[stream] = number

    def _numbers(self, stream: str) -> Iterator[int]:
        return itertools.count(self.stored.get(stream, 0) + 1)

    async def _push(self) -> Activity:
        config = api.ConsumerConfig(ack_wait=_ACK_WAIT)
        subscription = await self._js["n3"].subscribe("push.>", durable="push", config=config)
        for number in self._numbers("PUSH"):
            await self._store("leaf", "PUSH", number)
            await _accept(await subscription.next_msg(PATIENCE), number)
            yield

    async def _pull(self) -> Activity:
        config = api.ConsumerConfig(ack_wait=_ACK_WAIT)
        subscription = await self._js["n2"].pull_subscribe("pull.>", "pull", config=config)
        for number in self._numbers("PULL"):
            fetching = asyncio.ensure_future(subscription.fetch(1, PATIENCE))
            try:
                await self._store("n3", "PULL", number)
                await _accept((await fetching)[0], number)
            finally:
                fetching.cancel()
            yield

    async def _absent(self) -> Activity:
        """Push consumers whose application is down keep their messages."""
        js, subjects = self._js["n1"], {"plain": "deliver.absent", "inbox": "_INBOX.absent"}
        for name, subject in subjects.items():
            await js.add_consumer("ABSENT", durable_name=name, deliver_subject=subject)
        for number in self._numbers("ABSENT"):
            await self._store("n1", "ABSENT", number)
            for name in subjects:
                info = await js.consumer_info("ABSENT", name)
                assert not info.delivered.consumer_seq, f"{name} has delivered to a stranger"
            yield

    async def _keys(self) -> Activity:
        bucket = await self._js["n2"].key_value("state")
        # The revision 0 creates the key.
        revision = await bucket.update("python", b"0", self.stored.get("KV_state", 0))
        watcher = await (await self._js["n3"].key_value("state")).watch("python")
        for number in itertools.count(1):
            # None marks the end of the initial values
            entry = await watcher.updates(PATIENCE) or await watcher.updates(PATIENCE)
            _expect(entry.revision, revision)
            revision = await bucket.update("python", b"%d" % number, revision)
            self.stored["KV_state"] = revision
            _expect((await bucket.get("python")).value, b"%d" % number)
            assert "python" in await bucket.keys()
            yield

    async def _objects(self) -> Activity:
        writer, reader = [await self._js[each].object_store("files") for each in ("n1", "n3")]
        for number in itertools.count():
            data = random.Random(number).randbytes(10_000)
            options = api.ObjectMetaOptions(max_chunk_size=4096)
            await writer.put("python", data, api.ObjectMeta(name="python", options=options))
            _expect((await reader.get("python")).data, data)
            yield

    async def _mirror(self) -> Activity:
        site, config = self._js["leaf"], api.ConsumerConfig(ack_wait=_ACK_WAIT)
        subscription = await site.subscribe("log.>", durable="copy", stream="COPY", config=config)
        for number in self._numbers("LOG"):
            await self._store("n2", "LOG", number)
            await _accept(await subscription.next_msg(PATIENCE), number)
            yield

    async def _device(self, server: str, protocol: int, events: asyncio.Queue[Any]) -> paho.Client:
        loop = asyncio.get_running_loop()
        device = paho.Client(
            paho.CallbackAPIVersion.VERSION2, server, protocol=protocol, reconnect_on_failure=False
        )

        def report(event: object) -> None:
            loop.call_soon_threadsafe(events.put_nowait, event)

        def close() -> None:
            device.disconnect()
            device.loop_stop()

        device.on_connect = lambda *arguments: report(str(arguments[3]))
        device.on_subscribe = lambda *_: report("subscribed")
        device.on_disconnect = lambda *_: report("disconnected")
        device.on_message = lambda _, __, got: report((int(got.payload), got.qos))
        device.tls_set_context(self._deployment.tls())
        device.username_pw_set("app", PASSWORD)
        device.connect_timeout = PATIENCE
        options = {}
        if protocol == paho.MQTTv5:
            # a new session that is stored
            options["properties"] = Properties(PacketTypes.CONNECT)
            options["properties"].SessionExpiryInterval = 3600
        port = self._deployment.port(server, "mqtt")
        await asyncio.to_thread(device.connect, "127.0.0.1", port, **options)
        device.loop_start()
        self._stack.push_async_callback(asyncio.to_thread, close)
        _expect(await events.get(), "Success")
        return device

    async def _mqtt(self) -> Activity:
        events: asyncio.Queue[Any] = asyncio.Queue()
        sensor = await self._device("n1", paho.MQTTv311, events)
        display = await self._device("n2", paho.MQTTv5, events)
        display.subscribe("sensors/#", 2)
        _expect(await events.get(), "subscribed")
        for number in itertools.count():
            # QoS 2 is last, so that no acknowledgement of QoS 1 is in flight during a pause
            for qos in 1, 2:
                sent = sensor.publish("sensors/door", str(number), qos)
                _expect(await events.get(), (number, qos))
                await asyncio.to_thread(sent.wait_for_publish, PATIENCE)
            yield

    async def _http(self) -> Activity:
        """Requests on one connection to the HTTP gateway."""
        address, tls = self._deployment.address("n1", "http_gateway"), self._deployment.tls()
        connection = HTTPSConnection(address, timeout=PATIENCE, context=tls)
        self._stack.callback(connection.close)
        headers = {"Authorization": "Bearer oidc-http"}

        def request(body: bytes) -> tuple[int, bytes]:
            connection.request("POST", "/v1/request/echo.n2?timeout=30", body, headers)
            response = connection.getresponse()
            return response.status, response.read()

        for number in itertools.count():
            _expect(await asyncio.to_thread(request, b"%d" % number), (200, b"%d" % number))
            yield

    async def _go(self, server: str, name: str) -> Activity:
        """The program makes a round for each line of its input: see ``rounds.go``."""
        deployment = self._deployment
        url = deployment.servers[server].url.replace("//", f"//app:{PASSWORD}@")
        login = [deployment.credentials("APP")] if server == "leaf" else []
        arguments = "rounds", url, name, deployment.clients_ca_file, *login
        process = await asyncio.create_subprocess_exec(
            self._go_program, *arguments, stdin=PIPE, stdout=PIPE, stderr=asyncio.subprocess.STDOUT
        )

        async def end() -> None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.communicate()

        self._stack.push_async_callback(end)
        self._go_processes.append(process)
        while True:
            await _tell(process, b"")
            yield
