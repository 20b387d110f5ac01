"""The nats command with this server.

The program is searched for in the environment variable NATS_CLI and on PATH (``go install
github.com/nats-io/natscli/nats@latest``).
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.nats_cli import Commands
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop


@pytest.fixture
def cli(server: ChildServer, tmp_path: Path) -> Iterator[Commands]:
    """The nats command for the server."""
    commands = Commands(server, tmp_path)
    yield commands
    commands.close()


def test_nats_pub_and_sub(cli: Commands) -> None:
    subscriber = cli.start("sub", "cli.>", "--count", "2", until="Subscribing on")
    # the command prints the line before the server has processed the subscription
    cli.run("rtt")
    cli.run("pub", "cli.a", "hello")
    cli.run("pub", "cli.b", "world", "--header", "Key:value")
    output, _ = subscriber.communicate(timeout=PATIENCE)
    assert re.search(r'Received on "cli\.a"\s+hello', output)
    assert re.search(r'Received on "cli\.b"\s+Key: value\s+world', output)


def test_nats_request_and_reply(cli: Commands) -> None:
    cli.start("reply", "cli.help", "the answer", until="Listening on")
    cli.run("rtt")
    assert "the answer" in cli.run("request", "cli.help", "please")


def test_nats_request_without_a_responder_says_so(cli: Commands) -> None:
    assert "No responders" in cli.run("request", "cli.nobody", "please")


def test_nats_rtt(cli: Commands, server: ChildServer) -> None:
    assert f"nats://127.0.0.1:{server.port}" in cli.run("rtt", "3")


def test_nats_server_check_connection(cli: Commands) -> None:
    output = cli.run("server", "check", "connection")
    assert output.startswith("OK Connection OK:connected to nats://127.0.0.1:")
    assert "OK:round trip took" in output


def test_nats_account_info(cli: Commands, server: ChildServer) -> None:
    output = cli.run("account", "info")
    assert re.search(r"Client ID:\s+\d+", output)
    assert re.search(r"Headers Supported:\s+true", output)
    assert re.search(r"Maximum Payload:\s+1\.0 MiB", output)


def test_nats_bench(cli: Commands) -> None:
    arguments = ("--msgs", "2000", "--size", "64", "--clients", "2", "--no-progress")
    output = cli.run("bench", "pub", "cli.bench", *arguments)
    assert "msgs/sec" in output
