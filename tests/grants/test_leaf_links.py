"""Restricted users can connect to a leaf node; the link itself has no grants."""

from __future__ import annotations

import json
import socket

import pytest

from tests.jetstream.ways.restricted import use_grants
from tests.jetstream.ways.topology import RESTRICTED, Way
from tests.oracle.servers import Server
from tests.support.patience import wait_for
from tests.support.ports import free_port

_USERS = [{"user": "A", "password": "p"}, RESTRICTED]


@pytest.mark.parametrize("domain", ["", "hub"])
def test_grants_apply_through_a_leaf_node_but_not_to_its_link(tmp_path, domain):
    configs = {}

    def server(name, **config):
        configs[name] = config
        config |= {"authorization": {"users": _USERS}, "http": "127.0.0.1:-1"}
        return Server(tmp_path / name, json.dumps(config, indent=1))

    port = free_port()
    jetstream = {"store_dir": str(tmp_path / "store")} | ({"domain": domain} if domain else {})
    remotes = [{"url": f"nats://A:p@127.0.0.1:{port}"}]
    default = {"default_js_domain": {"$G": domain}}
    listen = {"listen": f"127.0.0.1:{port}"}
    with (
        server("hub", jetstream=jetstream, leafnodes=listen, **({} if domain else default)) as hub,
        server("leaf", leafnodes={"remotes": remotes}, **default) as leaf,
    ):
        wait_for(lambda: leaf.page("leafz")["leafnodes"], "the link")
        use_grants({"e1": hub, "leaf": leaf}, Way("leaf", ["e1"]))
        assert [each.page("varz")["grant_denials"] for each in (leaf, hub)] == [1, 2]
        assert "Request of user 'restricted' in" in hub.log
        with (
            socket.create_connection(("127.0.0.1", port), 30) as link,
            link.makefile("rb") as lines,
        ):
            lines.readline()
            link.sendall(b'CONNECT {"user":"restricted","pass":"p","name":"other"}\r\n')
            assert lines.readline() == b"-ERR 'Authorization Violation'\r\n"
        users = [{**RESTRICTED, "user": "A"}]
        hub.reload(json.dumps(configs["hub"] | {"authorization": {"users": users}}, indent=1))
        wait_for(lambda: not hub.page("leafz")["leafnodes"], "the end of the link")
        assert "'A' has grants" in hub.log
