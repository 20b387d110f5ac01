"""Idle connections with each kind of login, and the services that decide some of them."""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
import ssl
from collections import Counter
from contextlib import suppress
from typing import Any

from aiohttp import web
from nats.aio.client import Client
from nats.aio.msg import Msg

from tests.operations.deployment import (
    ACCOUNTS,
    CALLOUT_ISSUER,
    CROWD,
    PASSWORD,
    Deployment,
    token,
    user_jwt,
    user_key,
)
from tests.support.aio import until
from tests.support.patience import PATIENCE

#: By kind of login, the server. A kind is not spread, since a server's limits apply to all of it.
KINDS = {
    "password": "n1",
    "bcrypt": "n1",
    "callout": "n1",
    "nkey": "n2",
    "oidc": "n2",
    "certificate": "n3",
    "jwt": "leaf",
}
#: the users that the controls among the rows close; each has one connection
VICTIMS = {"removed": "n1", "changed": "n2", "doomed": "n1", "revoked": "leaf"}
#: below the OIDC example's limit for simultaneous requests
_AT_ONCE = 16


class Deciders:
    """An identity provider, and an auth callout service.

    :ivar asked: the number of requests about the crowd, by kind of login.
    :ivar down: both fail: the provider with status 503, the service by silence.
    """

    def __init__(self) -> None:
        self.asked: Counter[str] = Counter()
        self.down = False
        self._provider = web.ServerRunner(web.Server(self._introspect, access_log=None))

    async def start_provider(self) -> str:
        """Return its URL."""
        await self._provider.setup()
        await web.TCPSite(self._provider, "127.0.0.1", 0).start()
        return f"http://127.0.0.1:{self._provider.addresses[0][1]}/"

    async def close(self) -> None:
        await self._provider.cleanup()

    def _count(self, user: str) -> None:
        kind, _, number = user.partition("-")
        if number.isdigit():
            self.asked[kind] += 1

    async def _introspect(self, request: web.BaseRequest) -> web.Response:
        user = str((await request.post())["token"])
        self._count(user)
        return web.json_response({"active": True, "sub": user}, status=503 if self.down else 200)

    async def start_callout(self, client: Client) -> None:
        await client.subscribe("$SYS.REQ.USER.AUTH", cb=self._decide)
        await client.flush()

    async def _decide(self, message: Msg) -> None:
        request = json.loads(base64.urlsafe_b64decode(message.data.split(b".")[1] + b"=="))["nats"]
        user, key = request["connect_opts"].get("user", ""), request["user_nkey"]
        self._count(user)
        if self.down:
            return
        answer = {"error": "unknown user"}
        if user.startswith("callout-"):
            answer = {"jwt": user_jwt(key, CALLOUT_ISSUER, "GUESTS")}
        server = request["server_id"]["id"]
        signed = token("authorization_response", key, CALLOUT_ISSUER, server, **answer)
        await message.respond(signed.encode())


class Idle(asyncio.Protocol):
    """A connection that only listens to the subject ``crowd``.

    :ivar markers: how often it has received each payload.
    """

    def __init__(self) -> None:
        self.info: asyncio.Future[dict[str, Any]] = asyncio.Future()
        #: set by the first PONG, and by the end of the connection
        self.answered = asyncio.Event()
        self.markers: Counter[bytes] = Counter()
        self.errors: list[str] = []
        self.closed = False
        self.transport: Any = None
        self._rest = b""

    def data_received(self, data: bytes) -> None:
        *lines, self._rest = (self._rest + data).split(b"\r\n")
        for line in lines:
            if line.isdigit():
                self.markers[line] += 1
                if self.markers[line] > 1 or line == b"0":
                    self.errors.append("a duplicate, or a message that was only traced")
            elif line == b"PING":
                self.transport.write(b"PONG\r\n")
            elif line == b"PONG":
                self.answered.set()
            elif line.startswith(b"-ERR"):
                self.errors.append(line.decode())
            elif line.startswith(b"INFO") and not self.info.done():
                self.info.set_result(json.loads(line[5:]))

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed = True
        self.answered.set()


class Crowd:
    """The idle connections.

    :ivar groups: by kind of login or victim, the connections by their users.
    """

    def __init__(self, deployment: Deployment) -> None:
        self._deployment = deployment
        self._tls = deployment.tls()
        self._contexts: dict[object, ssl.SSLContext] = {}
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._markers = itertools.count(1)
        self.groups: dict[str, dict[str, Idle]] = {name: {} for name in KINDS | VICTIMS}

    def _login(self, group: str, user: str, nonce: str) -> dict[str, str]:
        if group in ("nkey", "jwt", "revoked"):
            key = user_key(user)
            signature = base64.urlsafe_b64encode(key.sign(nonce.encode())).decode().rstrip("=")
            if group == "nkey":
                return {"nkey": key.public_key, "sig": signature}
            return {"jwt": user_jwt(key.public_key, ACCOUNTS["APP"]), "sig": signature}
        special = {"certificate": {}, "oidc": {"auth_token": user}}
        return special.get(group, {"user": user, "pass": user if group == "bcrypt" else PASSWORD})

    def _certified(self, user: str, short_lived: bool) -> ssl.SSLContext:
        """A lasting certificate is used again, so that a row can pin it."""
        deployment = self._deployment
        if short_lived:
            return deployment.tls(deployment.issue(user, short_lived=True, client=True))
        if (key := (user, deployment.authority)) not in self._contexts:
            self._contexts[key] = deployment.tls(deployment.issue(user, client=True))
        return self._contexts[key]

    async def _connect(self, group: str, user: str, short_lived: bool = False) -> Idle:
        loop, server = asyncio.get_running_loop(), (KINDS | VICTIMS)[group]
        tls, port = self._tls, self._deployment.servers[server].port
        if group == "certificate":
            tls = self._certified(user, short_lived)
        plain, idle = await loop.create_connection(Idle, "127.0.0.1", port)
        try:
            login = self._login(group, user, (await idle.info).get("nonce", ""))
            idle.transport = await loop.start_tls(plain, idle, tls, server_hostname="localhost")
            fields = json.dumps({"verbose": False, "protocol": 1, **login})
            idle.transport.write(f"CONNECT {fields}\r\nSUB crowd 1\r\nPING\r\n".encode())
            await idle.answered.wait()
            assert not idle.closed, f"{user} cannot log in: {idle.errors}"
        except BaseException:
            plain.abort()
            raise
        return idle

    async def fill(self, *, is_first: bool = False) -> None:
        """Connect the users that have no connection.

        :param is_first: also connect the victims, and use certificates that expire soon.
        """

        async def connect(group: str, user: str) -> None:
            async with self._slots:
                connecting = self._connect(group, user, is_first)
                self.groups[group][user] = await asyncio.wait_for(connecting, PATIENCE)

        wanted = [(kind, f"{kind}-{number}") for number in range(CROWD) for kind in KINDS]
        wanted += [(name, name) for name in VICTIMS if is_first]
        await asyncio.gather(
            *(connect(*each) for each in wanted if each[1] not in self.groups[each[0]])
        )

    async def admit_newcomers(self) -> None:
        """Log in once more in each way."""
        logins = (self._connect(kind, f"{kind}-new") for kind in KINDS)
        for idle in await asyncio.wait_for(asyncio.gather(*logins), PATIENCE):
            idle.transport.abort()

    async def call(self, client: Client) -> None:
        """Publish a marker, which each open connection has to get."""
        marker = b"%d" % next(self._markers)
        listeners = [idle for group in self.groups.values() for idle in group.values()]
        await client.publish("crowd", marker)
        with suppress(AssertionError):
            await until(lambda: all(idle.closed or idle.markers[marker] for idle in listeners))
        wrong = [idle for idle in listeners if not idle.closed and not idle.markers[marker]]
        assert not wrong, f"{len(wrong)} idle clients have missed a message"

    def take_losses(self) -> dict[str, str]:
        """Describe and forget the connections that were closed or got an error, by group."""
        losses = {}
        for name, group in self.groups.items():
            lost = {user: idle for user, idle in group.items() if idle.closed or idle.errors}
            if lost:
                errors = sorted({error for idle in lost.values() for error in idle.errors})
                losses[name] = (
                    f"{len(lost)} of {len(group)} were disconnected or got errors {errors}"
                )
            for user in lost:
                group.pop(user).transport.abort()
        return losses

    def close(self) -> None:
        for group in self.groups.values():
            for idle in group.values():
                idle.transport.abort()
