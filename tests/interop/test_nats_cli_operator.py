"""The commands with which operators look at a server: those of the nats command, and nats-top."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.nats_cli import Commands
from tests.support.needs.programs import program
from tests.support.pages import page
from tests.support.patience import PATIENCE

pytestmark = [pytest.mark.interop, pytest.mark.slow]

_CONFIG = """
server_name: one
jetstream { store_dir: "%s" }
accounts {
  SYS { users: [ { user: sys, password: p } ] }
  SHOP { jetstream: enabled, users: [ { user: shop, password: p } ] }
}
system_account: SYS
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ChildServer]:
    folder = tmp_path_factory.mktemp("server")
    with ChildServer(folder, _CONFIG % (folder / "streams"), ["-m", "-1"]) as server:
        commands = Commands(server, folder, "shop")
        commands.run("stream", "add", "ORDERS", "--subjects", "orders.>", "--defaults")
        commands.run("pub", "orders.new", "tea")
        commands.start("sub", "orders.>", until="Subscribing on")
        yield server
        commands.close()


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ("server list", "one"),
        ("server info", "one"),
        ("server ping", "one"),
        ("server report connections", "SHOP"),
        ("server report accounts", "SHOP"),
        ("server report jetstream", "one"),
        ("server report health", "one"),
        ("server report cpu", "one"),
        ("server report mem", "one"),
        ("server report routes", "Cluster Report"),
        ("server report gateways", "Super Cluster Report"),
        ("server report leafnodes", "Leafnode Report"),
        ("server account info SHOP", "SHOP"),
        ("server check connection", "OK"),
        ("server check server --name one", "OK"),
        ("server request variables", '"server_name"'),
        ("server request connections", '"connections"'),
        ("server request subscriptions", '"num_subscriptions"'),
        ("server request routes", '"routes"'),
        ("server request gateways", '"outbound_gateways"'),
        ("server request leafnodes", '"leafs"'),
        ("server request accounts", "SHOP"),
        ("server request jetstream", '"streams"'),
        ("server request jetstream-health", '"status"'),
    ],
)
def test_operator_command(server: ChildServer, tmp_path: Path, command: str, shown: str) -> None:
    assert shown in Commands(server, tmp_path, "sys").run(*command.split())


def test_server_reloads_and_writes_a_profile(server: ChildServer, tmp_path: Path) -> None:
    commands = Commands(server, tmp_path, "sys")
    server_id = page(server, "varz")["server_id"]
    commands.run("server", "config", "reload", server_id, "--force")
    commands.run("server", "request", "profile", "goroutine", str(tmp_path))
    assert [path for path in tmp_path.iterdir() if "goroutine" in path.name]


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ("account info", "SHOP"),
        ("account report connections", "SHOP"),
        ("account report statistics", "Server Statistics"),
        ("trace orders.new", "ORDERS"),
        ("server check stream --stream ORDERS", "OK"),
        ("server check jetstream", "OK"),
        ("latency --duration 1s --server-b {url}", "Pub Server RTT"),
    ],
)
def test_user_command(server: ChildServer, tmp_path: Path, command: str, shown: str) -> None:
    commands = Commands(server, tmp_path, "shop")
    assert shown in commands.run(*command.format(url=commands.url).split())


def test_nats_top_shows_the_connections(server: ChildServer) -> None:
    port = server.http_url.rpartition(":")[2]
    done = subprocess.run(
        [program("NATS_TOP", "nats-top"), "-s", server.host, "-m", port, "-o", "-", "-r", "1"],
        capture_output=True,
        text=True,
        timeout=PATIENCE,
    )
    assert done.returncode == 0, done.stderr
    assert "Server: one" in done.stdout
    assert "Connections Polled:" in done.stdout
