"""Pages and requests of a server in operator mode, with TLS, have the fields of nats-server's."""

from __future__ import annotations

import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.monitored_system import PlainClient, read_page
from tests.support.certs import Authority
from tests.support.client import Client
from tests.support.credentials.nsc import Key, Operator, user_token
from tests.support.json_differences import Allowed, Names, assert_alike
from tests.support.patience import wait_for
from tests.support.ports import free_port

pytestmark = pytest.mark.interop

_CONFIG = """
server_name: x
http: "127.0.0.1:-1"
max_control_line: 64KB
write_timeout: close
resolver_pinned_accounts: [ %(pinned)s ]
%(tls)s
cluster { name: C, listen: "127.0.0.1:%(route)d", %(tls)s }
gateway {
  name: C, listen: "127.0.0.1:%(gateway)d", %(tls)s
  advertise: "example:7", connect_retries: 3, reject_unknown_cluster: true
}
leafnodes { listen: "127.0.0.1:%(leafnode)d", %(tls)s }
"""

_PAGES = """
varz connz?auth=1 connz?auth=1&state=closed&subs=detail accountz accstatz?unused=1 leafz routez
gatewayz jsz?accounts=1 healthz
"""
_OF_ACCOUNT = "accountz?acc=%s connz?auth=1&acc=%s subsz?subs=1&acc=%s&test=news.x"
_REQUESTS = "INFO CONNZ STATZ CONNS"

#: what is the same in both, but has values of its own
_VARIABLE = """
    *.cid *.seq *.id *.mem *.cpu *.version *.ver *.config_digest *.subscriptions *.in_bytes
    *.out_bytes *.out_client_bytes *.num_* *.cache_hit_rate *_fanout *.http_req_stats.*
    *.tls_cipher_suite *.pending_bytes *.total *.authorized_user *.connections*.jwt
"""

_ALLOWED = (
    Allowed("*", "*.go", "the runtime is another one"),
    Allowed("varz", "*.gomaxprocs", "one thread does the work"),
    Allowed(
        "connz*closed*", "*?Client refused nats].jwt", "the JWT of a refused client is not kept"
    ),
    Allowed("*", "*.decoded_jwt.*", "nats-server adds empty fields to the JSON of the JWT"),
)


class _Client(PlainClient):
    """A client with a JWT."""

    def __init__(self, port: int, authority: Authority, name: str, account: Key) -> None:
        Client.__init__(self, port)
        self.secure(ssl.create_default_context(cafile=authority.cert_file))
        user = Key("U")
        jwt, sig = user_token(user, account, tags=["t"]), user.sign_nonce(self.info["nonce"])
        self.log_in(jwt=jwt, sig=sig, name=name)


class _Scene:
    """The keys and files that both servers use."""

    def __init__(self, directory: Path) -> None:
        self.operator, self.account, self.other = Operator(), Key("A"), Key("A")
        exports = [
            {"name": "n", "subject": "news.>", "type": "stream"},
            {"name": "s", "subject": "svc.*", "type": "service", "token_req": True},
        ]
        accounts = self.operator.config(
            self.operator.account(self.account, "A", tags=["red"], exports=exports),
            self.operator.account(self.other, "B"),
        )
        self.authority = Authority(directory)
        issued = self.authority.issue("server")
        tls = (
            f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}",'
            f' ca_file: "{self.authority.cert_file}", timeout: 3 }}'
        )
        self._values = {"tls": tls, "pinned": self.account.public}
        self._accounts = accounts

    def observe(self, directory: Path, command: Sequence[str]) -> Mapping[str, Any]:
        """Return the pages and answers of a server."""
        directory.mkdir()
        ports = {name: free_port() for name in ("route", "gateway", "leafnode")}
        config = f"{self._accounts}{_CONFIG % {**self._values, **ports}}"
        with ChildServer(directory, config, command=command) as server:
            clients = [_Client(server.port, self.authority, "a", self.account)]
            clients[0].sync("SUB news.> 1")
            with pytest.raises((AssertionError, OSError)):
                _Client(server.port, self.authority, "refused", self.other)
            closed = _Client(server.port, self.authority, "closed", self.account)
            closed.sync("SUB news.> 1")
            closed.close()
            wait_for(lambda: _page(server, "connz?state=closed")["total"] == 2, "its end")
            key = self.account.public
            found = {page: _page(server, page) for page in _PAGES.split()}
            found |= {page: _page(server, page % key) for page in _OF_ACCOUNT.split()}
            clients.append(_Client(server.port, self.authority, "sys", self.operator.system))
            subjects = [f"$SYS.REQ.ACCOUNT.{key}.{what}" for what in _REQUESTS.split()]
            answers = clients[1].request([(subject, "") for subject in subjects])
            found |= dict(zip(subjects, answers, strict=True))
            for client in clients:
                client.close()
            used = {port: name for name, port in ports.items()}
            used |= {server.port: "client", int(server.http_url.rpartition(":")[2]): "http"}
        names = Names({found["varz"]["server_id"]: "x"}, used)
        return {what: names.replaced(answer) for what, answer in found.items()}


def _page(server: ChildServer, page: str) -> Any:
    code, body = read_page(server, page)
    assert code == 200, body
    return body


@pytest.mark.slow
def test_pages_in_operator_mode(followed_server: str, tmp_path: Path) -> None:
    scene = _Scene(tmp_path)
    ours = scene.observe(tmp_path / "ours", OWN_COMMAND)
    theirs = scene.observe(tmp_path / "theirs", [followed_server])
    assert_alike(ours, theirs, [_VARIABLE], _ALLOWED)
