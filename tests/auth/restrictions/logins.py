"""A server with all ports for each kind of login, and a user and an account in it for each row."""

from __future__ import annotations

import json
import socket
import ssl
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import Any

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.auth.oidc import logins as oidc
from tests.auth.restrictions.rows import STORAGE, Row
from tests.auth.restrictions.ways import CLIENT, WAYS, Credentials, Way, connect
from tests.support.certs import Authority
from tests.support.credentials.nsc import (
    ACCOUNT_LIMITS,
    USER_LIMITS,
    Key,
    Operator,
    read_token,
    token,
)
from tests.support.ports import free_port

_PERMISSIONS = {"pub", "sub", "resp"}
_LISTED = {"allowed_connection_types", "proxy_required"}
_CLAIMED = {*_PERMISSIONS, *_LISTED, *USER_LIMITS, "src", "times", "times_location", "exp", "nbf"}
_LIMITS = {"subs": "max_subs", "payload": "max_pay", "conn": "max_conn", "leaf": "max_leafs"}
_STORAGE = {
    **{name: name for name in (*STORAGE, "max_bytes_required")},
    "mem_storage": "max_mem",
    "disk_storage": "max_file",
    "consumer": "max_consumers",
}
_WITNESS = {"pub": {"allow": [">"]}}


class Site(ExitStack):
    """A server that listens on all ports.

    :param mapped: the blocks with ``verify_and_map``. If there are any, all ports have TLS.
    """

    def __init__(self, directory: Path, command: Sequence[str], mapped: Sequence[str] = ()) -> None:
        super().__init__()
        self.directory, self.command, self.mapped = directory, command, mapped
        self.is_own = command == OWN_COMMAND
        self.ports = {way.port: free_port() for way in WAYS}
        self.authority = Authority(directory)
        self.leaf_authorization: dict[str, Any] = {"timeout": 60}
        self.tls = cache(self._tls)
        self.more_options = ""

    def _tls(self, name: str) -> ssl.SSLContext:
        issued = self.authority.issue(name, client=True)
        context = ssl.create_default_context(cafile=self.authority.cert_file)
        context.load_cert_chain(issued.cert_file, issued.key_file)
        return context

    def start(self, config: str, browsers: Sequence[str] = ("ann", "eve")) -> None:
        """:param browsers: the certificates that the dashboard accepts."""
        issued = self.authority.issue("server")
        lines = [config, "server_name: hub", f'jetstream {{ store_dir: "{self.directory}"']
        lines += ["max_mem: 64G, max_file: 64G }", self.more_options]
        for block in ("client", "websocket", "mqtt", "leafnodes", *["http_gateway"] * self.is_own):
            more = "no_tls: true" * (block in ("websocket", "http_gateway"))
            if self.mapped:
                more = f"""tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}"
                    ca_file: "{self.authority.cert_file}", timeout: 60
                    {"verify_and_map" if block in self.mapped else "verify"}: true
                    {"handshake_first: true" * (block in ("client", "leafnodes"))} }}"""
            if block == "leafnodes":
                more += "\ncompression: off\n" + _text({"authorization": self.leaf_authorization})
            listen = f'listen: "127.0.0.1:{self.ports[block]}"'
            lines.append(more if block == "client" else f"{block} {{ {listen}\n{more} }}")
        lines.append(f'http{"s" * bool(self.mapped)}: "127.0.0.1:{self.ports["monitor"]}"')
        if self.mapped and self.is_own:
            lines.append(_text({"http_users": [{"certificate": f"CN={n}"} for n in browsers]}))
        self.server = ChildServer(self.directory, "\n".join(lines), (), self.command)
        self.ports["client"] = self.enter_context(self.server).port

    def connect(self, way: Way, credentials: Credentials, stack: ExitStack | None = None) -> Any:
        return connect(way, self.ports[way.port], credentials, stack or self)

    def serve_callout(self, login: Credentials, issuer: Key, decide: Callable[[Any], Any]) -> None:
        """Answer in a thread; ``decide`` returns ``jwt`` or ``error`` for a request."""
        service = self.connect(CLIENT, login)
        service.subscribe("$SYS.REQ.USER.AUTH")
        service.socket.settimeout(None)

        def serve() -> None:
            with suppress(ConnectionError):
                while True:
                    message = service.next_message()
                    request = read_token(message.payload.decode())["nats"]
                    about = {"sub": request["user_nkey"], "aud": request["server_id"]["id"]}
                    answer = signed("authorization_response", decide(request), issuer, about)
                    service.publish(message.reply, answer)

        (thread := threading.Thread(target=serve, daemon=True)).start()
        self.callback(thread.join)
        self.callback(service.socket.shutdown, socket.SHUT_RDWR)


def signed(kind: str, options: Mapping[str, Any], signer: Key, about: Mapping[str, Any]) -> str:
    nats = {"type": kind, "version": 2, **options}
    times = {name: nats.pop(name) for name in ("exp", "nbf") if name in nats}
    return token({**about, **times, "nats": nats}, signer)


def bearer(signer: Key, options: Mapping[str, Any], key: str = "") -> Credentials:
    nats = {**USER_LIMITS, "bearer_token": True, **options}
    return Credentials({"jwt": signed("user", nats, signer, {"sub": key or Key("U").public})})


def password(name: str) -> Credentials:
    return Credentials({"user": name, "pass": "x"})


def _permissions(given: Mapping[str, Any]) -> dict[str, Any]:
    found = {name: given[name] for name in ("pub", "sub") if name in given}
    if responses := given.get("resp"):
        found["allow_responses"] = {**responses, "ttl": f"{responses.get('ttl', 0)}ns"}
    return found


def _text(config: Mapping[str, Any]) -> str:
    lines = (f"{name}: {json.dumps(value, indent=1)}" for name, value in config.items())
    return "\n".join(lines)


class Password:
    """Users in the configuration. Row N has the user ``uN`` and the witness ``wN`` in ``AN``."""

    user_options = _PERMISSIONS | _LISTED
    account_options = {*_LIMITS, *_STORAGE, "default_permissions", "mappings", "exports", "imports"}
    mapped: Sequence[str] = ()

    def __init__(self, site: Site, rows: Mapping[int, Row]) -> None:
        self.site, self.rows = site, rows
        self.key = cache(lambda name: Key("A" if name[0].isupper() else "U"))

    @classmethod
    def has(cls, row: Row) -> bool:
        """Whether this kind of login can express a row."""
        # larger limits are errors in a configuration
        if not issubclass(cls, Jwt) and any(abs(row.account.get(n, 0)) >= 2**31 for n in _LIMITS):
            return False
        return {*row.user} <= cls.user_options and {*row.account} <= cls.account_options

    def reaches(self, way: Way) -> bool:
        return True

    def listed(self, name: str) -> dict[str, Any]:
        return {**password(name).fields}

    def unrestricted(self, name: str, account: str) -> Credentials:
        return password(name)

    def restricted(self, number: int) -> Credentials:
        return self.unrestricted(f"u{number}", f"A{number}")

    def _user(self, name: str, given: Mapping[str, Any]) -> dict[str, Any]:
        user = self.listed(name) | {each: given[each] for each in _LISTED & {*given}}
        return user | ({"permissions": found} if (found := _permissions(given)) else {})

    def accounts(self, *, with_users: bool = True) -> dict[str, Any]:
        other = {"users": [self.listed("n")], "exports": [{"stream": "t.*"}], "imports": []}
        accounts = {"N": other}
        for number, (_, _, user, given) in self.rows.items():
            users = [self._user(f"w{number}", _WITNESS), self._user(f"u{number}", user)]
            account = accounts[f"A{number}"] = {
                "users": users[: 1 + with_users],
                "limits": {_LIMITS[each]: given[each] for each in given if each in _LIMITS},
                "jetstream": {_STORAGE[each]: given[each] for each in given if each in _STORAGE},
                "mappings": {s: to[0]["subject"] for s, to in given.get("mappings", {}).items()},
            }
            if "default_permissions" in given:
                account["default_permissions"] = _permissions(given["default_permissions"])
            if subject := given.get("imports"):
                account["imports"] = [{"stream": {"account": "N", "subject": subject}}]
            if subject := given.get("exports"):
                account["exports"] = [{"stream": subject}]
                other["imports"].append({"stream": {"account": f"A{number}", "subject": subject}})
        return accounts

    def start(self) -> None:
        config = _text({"accounts": self.accounts(), "authorization": {"timeout": 60}})
        self.site.start(config, browsers=[f"u{number}" for number in self.rows])


class Nkey(Password):
    def reaches(self, way: Way) -> bool:
        """The others have no nonce."""
        return way.block not in ("mqtt", "http_gateway")

    def listed(self, name: str) -> dict[str, Any]:
        return {"nkey": self.key(name).public}

    def unrestricted(self, name: str, account: str) -> Credentials:
        return Credentials(self.listed(name), self.key(name))


class Certificate(Password):
    mapped = tuple(dict.fromkeys(way.block for way in WAYS))

    def listed(self, name: str) -> dict[str, Any]:
        return {"user": f"CN={name}"}

    def unrestricted(self, name: str, account: str) -> Credentials:
        return Credentials({}, tls=self.site.tls(name))


class LeafUser(Password):
    """The users of ``leafnodes { authorization }``."""

    user_options = {"proxy_required"}

    def reaches(self, way: Way) -> bool:
        return way.is_leaf

    def start(self) -> None:
        self.site.leaf_authorization["users"] = [
            {**self.listed(f"u{number}"), "account": f"A{number}", **row.user}
            for number, row in self.rows.items()
        ]
        config = {"accounts": self.accounts(with_users=False), "authorization": {"timeout": 60}}
        self.site.start(_text(config))


class NoAuthUser(Password):
    """There is only one such user, so a reload moves it to the account of each row."""

    def listed(self, name: str) -> dict[str, Any]:
        return super().listed("guest" if name.startswith("u") else name)

    def _write(self, number: int) -> None:
        accounts = NoAuthUser(self.site, {number: self.rows[number]}).accounts()
        accounts["$SYS"] = {"users": [self.listed("admin")]}
        (self.site.directory / "row.conf").write_text(_text({"accounts": accounts}))

    def start(self) -> None:
        self._write(min(self.rows))
        self.site.start("include row.conf\nno_auth_user: guest\nauthorization { timeout: 60 }")

    def restricted(self, number: int) -> Credentials:
        self._write(number)
        with ExitStack() as stack:
            admin = self.site.connect(CLIENT, password("admin"), stack)
            server = admin.request("$SYS.REQ.SERVER.PING.IDZ")["id"]
            assert "error" not in admin.request(f"$SYS.REQ.SERVER.{server}.RELOAD")
        return Credentials({})


class Callout(Password):
    user_options = _CLAIMED

    def start(self) -> None:
        known = ["n", *(f"w{number}" for number in self.rows)]
        callout = {"issuer": self.key("N").public, "account": "N", "auth_users": known}
        config = {"authorization": {"timeout": 60, "auth_callout": callout}}
        self.site.start(_text({"accounts": self.accounts(with_users=False), **config}))
        self.site.serve_callout(password("n"), self.key("N"), self._decide)

    def _decide(self, request: Any) -> dict[str, str]:
        number = int(request["connect_opts"]["user"][1:])
        about = {"sub": request["user_nkey"], "aud": f"A{number}", "name": f"u{number}"}
        return {"jwt": signed("user", USER_LIMITS | self.rows[number].user, self.key("N"), about)}


class Plugin(Password):
    """``plugin.py``, which the server finds if its directory is in ``sys.path``."""

    user_options = _PERMISSIONS | {"subs", "payload", "exp"}

    def start(self) -> None:
        (package := self.site.directory / "rows-1.dist-info").mkdir()
        (package / "METADATA").write_text("Metadata-Version: 2.1\nName: rows\nVersion: 1\n")
        (package / "entry_points.txt").write_text(
            "[pubsub.authenticators]\nrows = tests.auth.restrictions.plugin:RowsPlugin\n"
        )
        users = {f"u{number}": json.dumps(row.user) for number, row in self.rows.items()}
        config = {"authorization": {"timeout": 60, "plugin": "rows", "options": users}}
        self.site.start(_text({"accounts": self.accounts(with_users=False), **config}))


class Oidc(Password):
    """Each row has an issuer. Its users have no default permissions, so the lists say "all"."""

    user_options = _PERMISSIONS | {"exp", "nbf"}
    account_options = Password.account_options - {"default_permissions"}

    def reaches(self, way: Way) -> bool:
        return not way.is_leaf

    def restricted(self, number: int) -> Credentials:
        times = {k: v for k, v in self.rows[number].user.items() if v and k in ("exp", "nbf")}
        return Credentials({"auth_token": oidc.token(iss=f"i{number}", **times)})

    def start(self) -> None:
        (keys := self.site.directory / "keys.json").write_text(
            json.dumps({"keys": [oidc.public()]})
        )
        issuers = []
        for number, row in self.rows.items():
            lists = _permissions(row.user)
            for name in ("sub",) if "allow_responses" in lists else ("pub", "sub"):
                given = lists.get(name, {})
                lists[name] = {**given, "allow": given.get("allow") or [">"]}
            issuer = {"issuer": f"i{number}", "audience": "shop", "jwks_file": str(keys)}
            issuers.append({**issuer, "account": f"A{number}", "permissions": lists})
        config = {"authorization": {"timeout": 60, "oidc": issuers}}
        self.site.start(_text({"accounts": self.accounts(with_users=False), **config}))


class Jwt(Password):
    user_options = _CLAIMED | {"bearer_token"}
    account_options = Password.account_options | {
        *("data", "disallow_bearer", "revocations", "exp", "nbf")
    }

    def unrestricted(self, name: str, account: str) -> Credentials:
        return bearer(self.key(account), _WITNESS)

    def restricted(self, number: int) -> Credentials:
        return Credentials({"jwt": self.user_jwt(number, Key("U").public)})

    def user_jwt(self, number: int, key: str) -> str:
        return bearer(self.key(f"A{number}"), self.rows[number].user, key).fields["jwt"]

    def claims(self) -> dict[str, dict[str, Any]]:
        accounts = {"N": {"exports": [{"type": "stream", "subject": "t.*"}]}}
        for number, row in self.rows.items():
            account = accounts[name := f"A{number}"] = {**row.account}
            if subject := account.get("imports"):
                account["imports"] = self._imports("N", subject)
            if subject := account.get("exports"):
                account["exports"] = [{"type": "stream", "subject": subject}]
                accounts["N"]["imports"] = self._imports(name, subject)
        return accounts

    def _imports(self, account: str, subject: str) -> list[dict[str, str]]:
        return [{"type": "stream", "subject": subject, "account": self.key(account).public}]

    def start(self, more: str = "") -> None:
        operator, tokens = Operator(), []
        for name, claims in self.claims().items():
            given = {*_LIMITS, *_STORAGE, "data", "disallow_bearer"} & {*claims}
            claims["limits"] = {**ACCOUNT_LIMITS, "mem_storage": -1, "disk_storage": -1}
            claims["limits"] |= {each: claims.pop(each) for each in given}
            tokens.append(signed("account", claims, operator.key, {"sub": self.key(name).public}))
        self.site.start(f"{operator.config(*tokens)}authorization {{ timeout: 60 }}\n{more}")


class ScopedJwt(Jwt):
    """The options of the user are in the template of a signing key."""

    user_options = Jwt.user_options - {"exp", "nbf"}

    def claims(self) -> dict[str, dict[str, Any]]:
        accounts = super().claims()
        for number, row in self.rows.items():
            template = {**USER_LIMITS, "bearer_token": True, **row.user}
            scope = {"kind": "user_scope", "key": self.key("S").public, "template": template}
            accounts[f"A{number}"]["signing_keys"] = [scope]
        return accounts

    def user_jwt(self, number: int, key: str) -> str:
        nats = {"issuer_account": self.key(f"A{number}").public}
        return signed("user", nats, self.key("S"), {"sub": key})


class OperatorCallout(Jwt):
    """The ``default_sentinel`` leads to the service, which insists on seeing it."""

    user_options = _CLAIMED
    account_options = Jwt.account_options - {"disallow_bearer"}

    def claims(self) -> dict[str, dict[str, Any]]:
        callout = {"auth_users": [self.key("service").public], "allowed_accounts": ["*"]}
        return {**super().claims(), "C": {"authorization": callout}}

    def start(self) -> None:
        self._sentinel = bearer(self.key("C"), {"tags": ["door"]}).fields["jwt"]
        super().start(f"default_sentinel: {self._sentinel}")
        login = bearer(self.key("C"), {}, self.key("service").public)
        self.site.serve_callout(login, self.key("C"), self._decide)

    def restricted(self, number: int) -> Credentials:
        return password(f"u{number}")

    def _decide(self, request: Any) -> dict[str, str]:
        sent = request["connect_opts"]
        if (sent.get("jwt"), request["client_info"].get("tags")) != (self._sentinel, ["door"]):
            return {"error": "no sentinel"}
        return {"jwt": self.user_jwt(int(sent["user"][1:]), request["user_nkey"])}


class ScopedCallout(OperatorCallout, ScopedJwt):
    user_options = _CLAIMED & ScopedJwt.user_options
    #: those are as for ``OperatorCallout``
    account_options = frozenset()


LOGINS = (
    *(Password, Nkey, Certificate, LeafUser, NoAuthUser, Callout, Plugin, Oidc),
    *(Jwt, ScopedJwt, OperatorCallout, ScopedCallout),
)
