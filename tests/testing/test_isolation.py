"""The fixtures take a production configuration, and use none of its ports, files and peers."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import nats
import pytest

from pubsub.config.parser import parse
from pubsub.config.table import TABLE
from pubsub.config.tokens import plain
from pubsub.consensus import library
from pubsub.errors import ConfigError
from pubsub.testing.child import ChildServer, ServerFailed
from pubsub.testing.cluster import ChildCluster
from pubsub.testing.isolation import as_text, isolate, read_config
from tests.support.certs import Authority

COMMON = """
SECRET: 'a"b\\c'
listen: "PEER", server_name: production, monitor_port: PORT
pidfile: "ROOT/pid", logfile: "ROOT/log", ports_file_dir: "ROOT"
CERTS { cert_file: CERT, key_file: KEY }
tls: $CERTS
jetstream { store: "ROOT/store", unique_tag: az }
cluster { name: p, port: PORT, routes: ["nats://PEER"], tls: $CERTS
          authorization { user: r, password: r } }
gateway { name: p, port: PORT, gateways: [{name: q, url: "nats://PEER"}] }
Leaf { port: PORT, remotes: [{url: "nats://PEER", account: APP}] }
ws { listen: "PEER", no_tls: true }
mqtt { port: PORT, stream_replicas: 5 }
accounts { APP { jetstream: enabled, users: [{user: app, password: $SECRET}] }, SYS {} }
system_account: SYS
"""
OWN = """
include conf.d/common.conf
listen: ["PEER", "unix:ROOT/socket"]
http_gateway { port: PORT, no_tls: true }
streams { ORDERS { COPIES: 5, account: APP, num_replicas: $COPIES, placement { tags: [ssd] }
                   max_age: "1h", duplicate_window: $max_age, consumers { billing {} } } }
"""


@pytest.fixture
def production(tmp_path: Path) -> Iterator[Path]:
    """A configuration whose ports and peers are all one socket, which nothing may use."""
    root = tmp_path / "production"
    (root / "conf.d").mkdir(parents=True)
    issued = Authority(root).issue("server")
    with socket.create_server(("127.0.0.1", 0)) as peer:
        words = {"PEER": "127.0.0.1:PORT", "PORT": peer.getsockname()[1], "ROOT": root.as_posix()}
        words |= {"CERT,": f"{Path(issued.cert_file).name},", "KEY": Path(issued.key_file).name}
        for name, text in (("nats.conf", OWN), ("conf.d/common.conf", COMMON)):
            for word, value in words.items():
                text = text.replace(word, str(value))
            (root / name).write_text(text)
        before = {path: path.stat().st_mtime_ns for path in root.rglob("*")}
        yield root / "nats.conf"
        assert {path: path.stat().st_mtime_ns for path in root.rglob("*")} == before
        peer.setblocking(False)
        with pytest.raises(BlockingIOError):
            peer.accept()


async def replicas(url: str) -> int | None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    async with await nats.connect(url, user="app", password='a"b\\c', tls=context) as client:
        await client.jetstream().consumer_info("ORDERS", "billing")
        config = (await client.jetstream().stream_info("ORDERS")).config
    assert config.max_age == config.duplicate_window == 3600
    return config.num_replicas


def reachable(server: ChildServer) -> list[str]:
    urls = [server.url, server.http_url, server.websocket_url, server.mqtt_url, server.leafnode_url]
    for url in map(urlsplit, urls):
        assert url.hostname == "127.0.0.1"
        socket.create_connection((url.hostname, url.port)).close()
    return urls


def test_server_keeps_its_own_ports_through_reload_and_restart(
    production: Path, tmp_path: Path
) -> None:
    with ChildServer(tmp_path, production) as server:
        assert asyncio.run(replicas(server.url)) == 1
        urls = reachable(server), server.http_gateway_url
        server.reload(production.read_text() + "max_payload: 9999")
        server.restart()
        assert (reachable(server), server.http_gateway_url) == urls


@pytest.mark.skipif(library.missing() is not None, reason="needs the Raft library")
def test_cluster_has_the_streams_and_listeners(production: Path, tmp_path: Path) -> None:
    with ChildCluster(tmp_path, str(production)) as cluster:
        assert asyncio.run(replicas(cluster.urls[0])) == 3
        assert len({url for server in cluster.servers for url in reachable(server)}) == 15
        cluster.servers[0].reload(production)


@pytest.mark.skipif("NATS_SERVER" not in os.environ, reason="needs NATS_SERVER")
def test_nats_server_reads_the_result(
    production: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    command = [os.path.abspath(os.environ["NATS_SERVER"])]
    monkeypatch.chdir(production.parent)
    with ChildServer(tmp_path, "conf.d/common.conf", command=command) as server:
        assert {*server.listeners} == {"nats", "monitoring", "websocket", "mqtt", "leafnodes"}


@pytest.mark.parametrize("peers", ["leaf { remotes [{url: '%s'}] }", "cluster { routes ['%s'] }"])
def test_server_replaces_the_jetstream_of_its_peers(tmp_path: Path, peers: str) -> None:
    text = "server_name: edge, mqtt { port: -1 }, streams { S {} }\n"
    (tmp_path / "p.conf").write_text(text + peers % "nats://127.0.0.1:1")
    with ChildServer(tmp_path, tmp_path / "p.conf") as server:
        assert "mqtt" in server.listeners
    assert "S is created" in server.log
    assert "jetstream" not in isolated(text, tmp_path)


def test_start_waits_for_the_streams_of_a_text(tmp_path: Path) -> None:
    config = "streams {" + "".join(f"S{number} {{}}\n" for number in range(10)) + "}"
    with ChildServer(tmp_path, config, jetstream=True) as server:
        assert "S8 is created" in server.log


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("\nprot: 1", r"p\.conf:2:1.*prot"),
        ("include missing.conf", "missing.conf"),
        ("resolver: 'URL(http://127.0.0.1:1/)'", "account server"),
        ("jetstream { max_file: 1MB }, streams { S { max_bytes: 1GB } }", "lacks declared streams"),
    ],
)
def test_unusable_file_is_an_error(tmp_path: Path, text: str, reason: str) -> None:
    (tmp_path / "p.conf").write_text(text)
    with pytest.raises(ServerFailed, match=reason):
        ChildServer(tmp_path, tmp_path / "p.conf").start()


def test_file_is_never_overwritten(tmp_path: Path) -> None:
    (tmp_path / "server.conf").write_text("debug: true")
    with pytest.raises(ValueError, match="overwrite"):
        ChildServer(tmp_path, tmp_path / "server.conf")


def isolated(text: str, directory: Path) -> dict[str, Any]:
    config = read_config(directory / "p.conf", text)
    isolate(config, directory, 1, lambda _: 1)
    return config


def test_external_stores_are_replaced(tmp_path: Path) -> None:
    (tmp_path / "external").mkdir()
    (tmp_path / "external/A.jwt").write_text("token")
    text = """
    jetstream { backend: postgresql, backend_options { url: external }, archive { plugin: s3 } }
    resolver { type: full, dir: external }, parts: [{name: opentelemetry}, other]
    """
    config = isolated(text, tmp_path)
    assert (config["jetstream"], config["parts"]) == ({}, ["other"])
    assert config["resolver"]["dir"] == str(tmp_path / "jwt")
    assert (tmp_path / "jwt/A.jwt").read_text() == "token"


def test_store_of_a_plugin_stays_without_the_options_that_may_name_a_database(
    tmp_path: Path,
) -> None:
    text = "jetstream { backend: custom, backend_options { url: external } }"
    assert isolated(text, tmp_path)["jetstream"] == {"backend": "custom"}


@pytest.mark.parametrize(
    "row", [r for r in TABLE if r.kind.name in ("PORT", "ADDRESS")], ids=lambda r: r.path
)
def test_each_port_of_the_table_is_replaced(row: Any, tmp_path: Path) -> None:
    entry = f"{row.names[-1]}: 7777" + ", no_tls: true" * (row.parent == "http_gateway")
    text = f"{row.parent} {{ {entry} }}" if row.parent else entry
    assert "7777" not in as_text(isolated(text, tmp_path))


def test_values_survive_being_written() -> None:
    values = {'a"b': ["$x", 'é\n"\\', "", -1, 1e-7, 1e20, True, {}, []], "include": {"a b": "1"}}
    assert plain(parse(as_text(values))) == values


def test_variables_may_be_unset_only_in_replaced_options(tmp_path: Path) -> None:
    text = """NAME: $UNSET_NAME, server_name: $NAME, client_advertise: $UNSET_IP
        jetstream { store: $UNSET_DIR, max_mem: 1MB }
        cluster { name: c, port: 6222, advertise: $UNSET_IP, routes: [$UNSET_URL] }
    """
    config = read_config(tmp_path / "f", text)
    assert (config["server_name"], [*config["jetstream"].values()]) == ("test", [2**20])
    assert "UNSET" not in as_text(config)
    with pytest.raises(ConfigError, match=r"f:4:\d+: the variable \$UNSET_TOKEN is not set"):
        read_config(tmp_path / "f", text + "authorization { token: $UNSET_TOKEN }")
