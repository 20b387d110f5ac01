"""The servers of the table, with their certificates, keys and configurations.

``n1``, ``n2`` and ``n3`` are a cluster with configured users; ``n3`` takes its users from
certificates. ``leaf`` is in operator mode, with a JetStream domain of its own, and has two links:
one for the application's account, and a spare one. ``far`` is behind a gateway. All use TLS.
"""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
import os
import shutil
import signal
import socket
import ssl
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import ProxyHandler, Request, build_opener

import bcrypt

from pubsub.credentials.nkeys import KeyPair
from pubsub.monitor.ports import REQUEST_SECONDS
from pubsub.testing.child import OWN_COMMAND
from tests.support.aio import until
from tests.support.certs import Authority, Issued
from tests.support.credentials.tokens import encode, format_credentials
from tests.support.patience import PATIENCE
from tests.support.servers import Processes

HUB = ("n1", "n2", "n3")
SERVERS = (*HUB, "leaf", "far")
#: the number of users of each kind, and of their connections
CROWD = 101
PASSWORD = "secret"
DAY = 86_400
#: Seconds for which the first certificates of links and of the crowd are valid. The links must be
#: up by then, and the rows before the second renewal take about as long.
SHORT_LIFE = PATIENCE
HTTP_LOGIN = {"Authorization": "Basic " + base64.b64encode(f"ops:{PASSWORD}".encode()).decode()}
CROWD_EXPORT = {"stream": "crowd"}

OPERATOR, CALLOUT_ISSUER = KeyPair.generate("O"), KeyPair.generate("A")
ACCOUNTS = {name: KeyPair.generate("A") for name in ("SYS", "APP", "SPARE", "OTHER")}
_EXAMPLE = Path(__file__).parents[2] / "examples" / "oidc_authenticator"
_UNLIMITED = {"subs": -1, "data": -1, "payload": -1}
#: A resolver keeps the JWT that was issued last, so each gets a second of its own.
_SECONDS = itertools.count(int(time.time()) - DAY)

Config = Mapping[str, Any]


class Named(dict[str, Any]):
    """A list in a configuration. Its entries have names here, so that a patch can change one."""


def merged(config: Config, patch: Config) -> Config:
    """Return the configuration with the values of the patch; ``None`` removes one."""
    result = type(config)(config)
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict) and isinstance(result.get(key), dict):
            result[key] = merged(result[key], value)
        else:
            result[key] = value
    return result


@cache
def user_key(_name: str) -> KeyPair:
    return KeyPair.generate("U")


@cache
def hashed(password: str) -> str:
    return bcrypt.hashpw(password.encode(), bcrypt.gensalt(5, b"2a")).decode()


def token(kind: str, subject: str, signer: KeyPair, audience: str = "", **nats: Any) -> str:
    claims = {"sub": subject, "nats": {"type": kind, "version": 2, **nats}}
    return encode(claims | ({"aud": audience} if audience else {}), signer, next(_SECONDS))


def user_jwt(key: str, signer: KeyPair, audience: str = "") -> str:
    return token("user", key, signer, audience, **_UNLIMITED)


def operator_jwt(**nats: Any) -> str:
    system = ACCOUNTS["SYS"].public_key
    return token("operator", OPERATOR.public_key, OPERATOR, system_account=system, **nats)


def account_jwt(name: str, connections: int = -1, **nats: Any) -> str:
    limits = {**_UNLIMITED, "conn": connections, "leaf": -1, "imports": -1, "exports": -1}
    if name != "SYS":
        limits |= {"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1}
    limits["wildcards"] = True
    return token("account", ACCOUNTS[name].public_key, OPERATOR, limits=limits, **nats)


def users(*names: str) -> Named:
    return Named({name: {"user": name, "password": PASSWORD} for name in names})


def _crowd(kind: str) -> list[str]:
    return [f"{kind}-{number}" for number in (*range(CROWD), "new")]


def _accounts(server: str) -> Config:
    if server == "n3":
        own = Named({name: {"user": f"CN={name}"} for name in ("app", *_crowd("certificate"))})
    else:
        own = users("app", "removed", "changed", *_crowd("password"))
        for name in _crowd("bcrypt"):
            own[name] = {"user": name, "password": hashed(name)}
        for name in _crowd("nkey"):
            own[name] = {"nkey": user_key(name).public_key}
    imports = [{"stream": {"account": "APP", "subject": "crowd"}}]
    return {
        "APP": {
            "jetstream": {"max_streams": 100},
            "users": Named(own | users("site")),
            "exports": [CROWD_EXPORT],
        },
        # the account of the callout's users
        "GUESTS": {"imports": imports},
        "SPARE": {"users": users("spare")},
        "DOOMED": {"users": users("doomed"), "imports": imports},
        "AUTH": {"users": users("auth")},
        "SYS": {"users": users("sys")},
    }


class Deployment:
    """The running servers.

    :param command: the server's program.
    :ivar patches: the changes to the first configurations, each with its server, in order.
    :ivar authority: issues all certificates but that of the application, and can be rotated.
    :ivar pins: the hashes of the keys of all certificates.
    """

    def __init__(self, directory: Path, command: Sequence[str], provider_url: str) -> None:
        self.directory = directory
        self._command = command
        self._provider_url = provider_url
        self._processes = Processes(directory)
        self.servers = self._processes.servers
        self.port, self.address = self._processes.port, self._processes.address
        self.patches: list[tuple[str, Config]] = []
        self.pins: list[str] = []
        self.authority = Authority(directory, "old")
        self.next_authority = Authority(directory, "new")
        self._of_application = Authority(directory, "application")
        self.application = self._of_application.issue("app", client=True)
        self.pins.append(self.application.spki_sha256)
        self.ca_file = str(directory / "trusted.pem")
        self.trust(self.authority)
        #: clients know of the next authority from the start
        self.clients_ca_file = self._bundle("roots.pem", self.authority, self.next_authority)
        self._operator = operator_jwt()
        self._preload = {ACCOUNTS[name].public_key: account_jwt(name) for name in ACCOUNTS}
        del self._preload[ACCOUNTS["OTHER"].public_key]
        self._first: dict[str, Config] = {}
        self.syslog_url = ""
        #: when the short-lived certificates have expired, in epoch seconds
        self.expiry = 0.0

    # certificates and credentials

    def _bundle(self, name: str, *authorities: Authority) -> str:
        path = self.directory / name
        path.write_bytes(b"".join(Path(each.cert_file).read_bytes() for each in authorities))
        return str(path)

    def trust(self, *authorities: Authority) -> None:
        """Replace the servers' ``ca_file``."""
        self._bundle("trusted.pem", self._of_application, *authorities)

    def issue(self, name: str, *, short_lived: bool = False, **usage: bool) -> Issued:
        """Issue a certificate, which replaces the files of an earlier one with that name."""
        life = SHORT_LIFE / DAY if short_lived else 1
        issued = self.authority.issue(name, days=(-1, life), **usage)
        self.pins.append(issued.spki_sha256)
        if short_lived:
            self.expiry = issued.not_after + 1
        return issued

    def renew(self, server: str, *, short_lived: bool = False) -> None:
        self.issue(f"{server}-clients")
        self.issue(f"{server}-links", short_lived=short_lived, both=True)

    def files(self, name: str) -> dict[str, str]:
        return {f"{kind}_file": f"{self.directory}/{name}-{kind}.pem" for kind in ("cert", "key")}

    def tls(self, certificate: Issued | None = None) -> ssl.SSLContext:
        """Return the context of a client."""
        context = ssl.create_default_context(cafile=self.clients_ca_file)
        if certificate is not None:
            context.load_cert_chain(certificate.cert_file, certificate.key_file)
        return context

    def credentials(self, account: str) -> str:
        """Return the file of a user of the leaf node."""
        path, key = self.directory / f"{account}.creds", user_key(account)
        if not path.exists():
            text = format_credentials(user_jwt(key.public_key, ACCOUNTS[account]), key.seed)
            path.write_text(text)
        return str(path)

    # configurations

    def _tls(self, name: str) -> Config:
        return {**self.files(name), "ca_file": self.ca_file, "timeout": PATIENCE}

    def _listener(self, server: str, kind: str, peers: str) -> Config:
        return {"listen": self.address(server, kind), "tls": self._tls(f"{server}-{peers}")}

    def _common(self, server: str) -> Config:
        return {
            "server_name": server,
            "http": self.address(server, "http"),
            "http_users": users("ops"),
            "http_debug": True,
            "log_file": f"{self.directory}/{server}/current.log",
            "tls": self._tls(f"{server}-clients"),
            "authorization": {"timeout": PATIENCE},
        }

    def _gateway(self, server: str, own: str, other: str, *members: str) -> Config:
        urls = [f"nats://localhost:{self.port(each, 'gateway')}" for each in members]
        remote = {"name": other, "urls": urls, "tls": self._tls(f"{server}-links")}
        listener = self._listener(server, "gateway", "links")
        return {"name": own, "gateways": Named(other=remote), **listener}

    def _member(self, server: str) -> Config:
        callout = {"issuer": CALLOUT_ISSUER.public_key, "account": "AUTH"}
        callout["auth_users"] = ["auth", "site", "spare"]
        return {
            "system_account": "SYS",
            "accounts": _accounts(server),
            "authorization": {
                "plugin": "oidc",
                "options": self.oidc_options(),
                "auth_callout": {**callout, "allowed_accounts": ["GUESTS"]},
            },
            "tls": {"verify_and_map": server == "n3"},
            "jetstream": {
                "store_dir": f"{self.directory}/{server}",
                "domain": "hub",
            },
            "cluster": {
                "name": "hub",
                "routes": self.routes(),
                "authorization": {"user": "route", "password": PASSWORD, "timeout": PATIENCE},
                **self._listener(server, "cluster", "links"),
            },
            "gateway": self._gateway(server, "hub", "far", "far"),
            "leafnodes": merged(
                self._listener(server, "leafnodes", "links"),
                # without other addresses, the links always end at n1
                {
                    "tls": {"verify": True},
                    "authorization": {"timeout": PATIENCE},
                    "no_advertise": True,
                },
            ),
            **{
                kind: self._listener(server, kind, "clients")
                for kind in ("websocket", "mqtt", "http_gateway")
            },
        }

    def oidc_options(self) -> Config:
        login = {"url": self._provider_url, "client_id": "nats", "client_secret": PASSWORD}
        return {**login, "timeout": PATIENCE / 2, "account": "APP", "scope_prefix": ""}

    def routes(self, login: str = f"route:{PASSWORD}") -> list[str]:
        return [f"nats://{login}@localhost:{self.port(each, 'cluster')}" for each in HUB]

    def leaf_url(self, user: str) -> str:
        return f"tls://{user}:{PASSWORD}@{self.address('n1', 'leafnodes')}"

    def _leaf(self) -> Config:
        remotes = {
            account: {
                "urls": [self.leaf_url(user)],
                "account": ACCOUNTS[account].public_key,
                "tls": self._tls("leaf-links"),
                "first_info_timeout": f"{PATIENCE:g}s",
            }
            for account, user in (("APP", "site"), ("SPARE", "spare"))
        }
        return {
            "operator": self._operator,
            "resolver": {"type": "full", "dir": f"{self.directory}/leaf/jwts"},
            "resolver_preload": self._preload,
            "jetstream": {"store_dir": f"{self.directory}/leaf", "domain": "site"},
            "leafnodes": {"remotes": Named(remotes)},
        }

    def _far(self) -> Config:
        accounts = {"APP": {"users": users("app")}, "SYS": {"users": users("sys")}}
        gateway = self._gateway("far", "far", "hub", *HUB)
        return {"accounts": accounts, "system_account": "SYS", "gateway": gateway}

    def config(self, server: str) -> Config:
        """Return the current configuration. A function in it stands for its result."""
        if server not in self._first:
            own = {"leaf": self._leaf, "far": self._far}.get(server, lambda: self._member(server))
            self._first[server] = merged(self._common(server), own())
        config = self._first[server]
        for name, patch in self.patches:
            config = merged(config, patch) if name == server else config
        return config

    def _plain(self, value: Any, server: str) -> Any:
        if callable(value):
            value = value(self, server)
        if isinstance(value, Named):
            value = list(value.values())
        if isinstance(value, list):
            return [self._plain(each, server) for each in value]
        if isinstance(value, dict):
            return {key: self._plain(each, server) for key, each in value.items()}
        return value

    def _text(self, server: str) -> str:
        return json.dumps(self._plain(self.config(server), server), indent=1)

    # processes

    async def start(self, stack: ExitStack, *, short_lived: bool = True) -> None:
        syslog = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        syslog.bind(("127.0.0.1", 0))
        self.syslog_url = f"udp://127.0.0.1:{syslog.getsockname()[1]}"
        # a copy, since Twisted writes a cache beside a plugin
        path = [str(shutil.copytree(_EXAMPLE, self.directory / "plugin"))]
        if tuple(self._command) == OWN_COMMAND:
            path += [entry or os.getcwd() for entry in sys.path]
        command = ["env", f"PYTHONPATH={os.pathsep.join(path)}", *self._command]
        stack.enter_context(self._processes)
        for name in SERVERS:
            self._processes.add(name, self._text(name), command=command)
        for name in SERVERS:
            self.renew(name, short_lived=short_lived)
        await asyncio.to_thread(self._processes.start_together)

    def log(self, server: str) -> str:
        """Return the contents of all log files, the rotated ones too."""
        paths = sorted(self.servers[server].directory.glob("*.log"))
        return "".join(path.read_text(errors="replace") for path in paths)

    async def reload(self, *servers: str) -> None:
        """Write the current configurations, and reload these servers at the same time."""
        await asyncio.gather(*map(self._reload, servers))

    async def _reload(self, server: str) -> None:
        child, refusal = self.servers[server], "Failed to reload"
        before = (await self.page(server, "/varz"))["config_load_time"]
        refusals = self.log(server).count(refusal)
        (child.directory / "server.conf").write_text(self._text(server))
        os.kill(child.pid, signal.SIGHUP)

        async def is_done() -> bool:
            if (await self.page(server, "/varz"))["config_load_time"] != before:
                return True
            lines = [line for line in self.log(server).splitlines() if refusal in line]
            assert len(lines) == refusals, f"{server}: {lines[refusals:]}"
            return False

        await until(is_done, f"the reload of {server}")

    def open(self, server: str, path: str, method: str = "GET", **headers: str) -> Any:
        """Send a request to the monitoring port; raise HTTPError for the status of an error."""
        url = f"http://{self.address(server, 'http')}{path}"
        request = Request(url, headers=HTTP_LOGIN | headers, method=method)
        opener, began = build_opener(ProxyHandler({})), time.monotonic()
        try:
            return opener.open(request, timeout=PATIENCE)
        except URLError as error:
            # If this process stalls between connecting and sending, the server rightly hangs up.
            is_late = time.monotonic() - began >= REQUEST_SECONDS
            if not (is_late and isinstance(error.reason, ConnectionError)):
                raise
        return opener.open(request, timeout=PATIENCE)

    async def read(self, server: str, path: str, **headers: str) -> bytes:
        def read() -> bytes:
            with self.open(server, path, **headers) as response:
                return response.read()

        return await asyncio.to_thread(read)

    async def page(self, server: str, path: str) -> Any:
        return json.loads(await self.read(server, path))

    async def links(self) -> dict[str, set[tuple[str, int]]]:
        """Return the connections between servers, by kind."""
        *routez, gatewayz, leafz = await asyncio.gather(
            *(self.page(name, "/routez") for name in HUB),
            self.page("far", "/gatewayz"),
            self.page("leaf", "/leafz"),
        )
        gateways = [*gatewayz["outbound_gateways"].values()]
        gateways += gatewayz["inbound_gateways"].get("hub", [])
        found = {
            "routes": {
                (name, route["rid"])
                for name, page in zip(HUB, routez, strict=True)
                for route in page["routes"]
            },
            "gateways": {("far", each["connection"]["cid"]) for each in gateways},
        }
        for kind, account in ("leaf link", "APP"), ("spare link", "SPARE"):
            key = ACCOUNTS[account].public_key
            found[kind] = {
                ("leaf", each["id"]) for each in leafz["leafs"] if each["account"] == key
            }
        return found

    def link_counts(self) -> dict[str, int]:
        """Return the numbers of :meth:`links` when all are up."""
        cluster = self.config("n1")["cluster"]
        # the system account has a route of its own
        per_peer = cluster.get("pool_size", 3) + len(cluster.get("accounts", ())) + 1
        routes = len(HUB) * (len(HUB) - 1) * per_peer
        return {"routes": routes, "gateways": len(HUB) + 1, "leaf link": 1, "spare link": 1}
