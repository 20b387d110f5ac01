"""Clients and nats-server understand the subjects that the feature flags of JetStream select."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from nats.aio.msg import Msg

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.nats_py import asynchronous, connected
from tests.interop.origins import active, ask, create, messages, publish
from tests.support.needs.programs import newer_server, program
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop

_CONFIG = """
jetstream { domain: hub, store_dir: "%s" }
feature_flags { js_ack_fc_v2: true, js_api_reply_v2: true, js_snapshot_sources: true }
"""
#: domain, and the hash of the account $G
_SCOPE = "hub.szMpdrwD"


def _command(name: str) -> tuple[Sequence[str], Sequence[str]]:
    """The command for a server, and its arguments."""
    if name == "nats-server":
        return [newer_server()], []
    if name == "native":
        native_backend()
    return OWN_COMMAND, ["--router", name]


@pytest.fixture(params=["native", "python", "nats-server"])
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ChildServer]:
    """A server with all flags."""
    command, arguments = _command(request.param)
    config = _CONFIG % (tmp_path / "js")
    with ChildServer(tmp_path, config, args=arguments, command=command) as running:
        yield running


@asynchronous
async def test_nats_py_acknowledges_messages(server: ChildServer) -> None:
    async with connected(server) as client:
        await create(client, "O", subjects=["o.>"])
        await publish(client, "o.a", 3)
        stream = client.jetstream()
        pull = await stream.pull_subscribe("o.>", durable="c")
        received = await pull.fetch(3, timeout=PATIENCE)
        assert [each.reply.rpartition(".c.")[0] for each in received] == [f"$JS.ACK.{_SCOPE}.O"] * 3
        assert [each.metadata.sequence.stream for each in received] == [1, 2, 3]
        assert received[0].metadata.domain == "hub"
        for each in received:
            await each.ack_sync(timeout=PATIENCE)
        assert (await ask(client, "CONSUMER.INFO.O.c"))["ack_floor"]["stream_seq"] == 3


@asynchronous
async def test_nats_py_answers_flow_control(server: ChildServer) -> None:
    """Without the answers, delivery would stop after two megabytes."""
    async with connected(server) as client:
        await create(client, "O", subjects=["o.>"])
        stream = client.jetstream()
        for _ in range(60):
            await stream.publish("o.a", bytes(100_000), timeout=PATIENCE)
        questions: list[Msg] = []

        async def record(message: Msg) -> None:
            questions.append(message)

        await client.subscribe("$JS.FC.>", cb=record)
        ordered = await stream.subscribe("o.>", ordered_consumer=True)
        for seq in range(1, 61):
            message = await ordered.next_msg(timeout=PATIENCE)
            assert message.metadata.sequence.stream == seq
        assert questions
        assert {each.subject.split(".O.")[0] for each in questions} == {f"$JS.FC.{_SCOPE}"}


def test_the_nats_command_acknowledges_messages(server: ChildServer) -> None:
    def run(*arguments: str) -> str:
        command = [program("NATS_CLI", "nats"), "--server", server.url, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=True)
        return done.stdout + done.stderr

    run("stream", "add", "O", "--subjects", "o.>", "--defaults")
    run("consumer", "add", "O", "c", "--pull", "--defaults")
    run("pub", "o.a", "one", "--jetstream")
    assert "Acknowledged message" in run("consumer", "next", "O", "c")
    assert json.loads(run("consumer", "info", "O", "c", "--json"))["num_ack_pending"] == 0


@asynchronous
async def test_sources_copy_and_keep_their_position(server: ChildServer) -> None:
    """The position outlives the copied messages, whatever ``js_snapshot_sources`` says."""
    async with connected(server) as client:
        requests: list[str] = []

        async def record(message: Msg) -> None:
            requests.append(message.reply)

        await client.subscribe("$JS.API.CONSUMER.CREATE.O.>", cb=record)
        await client.subscribe("$JS.API.CONSUMER.CREATE.O", cb=record)
        await create(client, "O", subjects=["o.>"])
        await create(client, "S", sources=[{"name": "O"}])
        await active(client, "S")
        await publish(client, "o.a", 5)
        await messages(client, "S", 5)
        assert {each.rpartition(".JS_SRC_")[0] for each in requests} == {f"$JSC.R.{_SCOPE}.O"}
        await ask(client, "STREAM.PURGE.S")
    server.restart()
    async with connected(server) as client:
        await publish(client, "o.a", 1)
        await messages(client, "S", 1)
        assert (await ask(client, "STREAM.INFO.S"))["sources"][0]["seq"] == 6


_ACCOUNTS = """
jetstream { store_dir: "%s" }
feature_flags { js_ack_fc_v2: true }
accounts {
  JS {
    jetstream: enabled
    users: [ { user: js, password: a } ]
    exports: [
      { stream: "deliver.O" }
      { service: "$JS.ACK._.{{account-hash()}}.O.*.>" }
    ]
  }
  A {
    users: [ { user: a, password: a } ]
    imports: [
      { stream: { account: JS, subject: "deliver.O" }, to: d }
      { service: { account: JS, subject: "$JS.ACK._.{{account-hash-import()}}.O.*.>" } }
    ]
  }
}
"""


@pytest.mark.parametrize("name", ["native", "python", "nats-server"])
def test_another_account_imports_the_acknowledgements(name: str, tmp_path: Path) -> None:
    @asynchronous
    async def play() -> None:
        async with (
            connected(running, user="js", password="a") as owner,
            connected(running, user="a", password="a") as reader,
        ):
            subscription = await reader.subscribe("d")
            await reader.flush(timeout=PATIENCE)
            await create(owner, "O", subjects=["o.>"])
            config = {"durable_name": "c", "deliver_subject": "deliver.O", "ack_policy": "explicit"}
            body = {"stream_name": "O", "config": config}
            await ask(owner, "CONSUMER.DURABLE.CREATE.O.c", body)
            await publish(owner, "o.a", 1)
            message = await subscription.next_msg(timeout=PATIENCE)
            assert message.reply.startswith("$JS.ACK._.9Nj4u4iY.O.c.1.1.1.")
            await reader.request(message.reply, b"+ACK", timeout=PATIENCE)
            assert (await ask(owner, "CONSUMER.INFO.O.c"))["ack_floor"]["stream_seq"] == 1

    command, arguments = _command(name)
    config = _ACCOUNTS % (tmp_path / "js")
    with ChildServer(tmp_path, config, args=arguments, command=command) as running:
        play()
