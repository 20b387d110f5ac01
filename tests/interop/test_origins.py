"""Mirrors and sources between this server and nats-servers, in both directions."""

from __future__ import annotations

import base64
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import nats
import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.docs.howtos import run
from tests.interop.origins import active, ask, create, messages, publish
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

pytestmark = pytest.mark.interop

_CONFIG = """
server_name: %(name)s
jetstream { domain: %(name)s, store_dir: "%(directory)s" }
leafnodes { %(leafnodes)s }
"""

Request = Callable[[str, Any], Any]


def _commands() -> Sequence[tuple[str, str]]:
    """The programs for the origin and for the copies; ``""`` is this server."""
    return [
        ("", ""),
        ("", "NATS_SERVER"),
        ("NATS_SERVER", ""),
        ("", "nats-server"),
        ("nats-server", ""),
    ]


def _command(name: str) -> Sequence[str]:
    if not name:
        return OWN_COMMAND
    return [program("NATS_SERVER" if name == "NATS_SERVER" else "", "nats-server")]


class Domain:
    """A server with a JetStream domain of its own."""

    def __init__(self, name: str, directory: Path, leafnodes: str, command: Sequence[str]) -> None:
        place = directory / name
        place.mkdir()
        values = {"name": name, "directory": place / "js", "leafnodes": leafnodes}
        self.name = name
        self.server = ChildServer(place, _CONFIG % values, command=command)


@pytest.fixture(params=_commands(), ids=lambda pair: "-".join(each or "ours" for each in pair))
def domains(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Domain, Domain]]:
    """The domain of the origin, and that of the copies, connected as leaf node and hub."""
    origin, copy = map(_command, request.param)
    port = free_port()
    hub = Domain("hub", tmp_path, f'listen: "127.0.0.1:{port}"', origin)
    remote = f'remotes: [ {{ url: "nats://127.0.0.1:{port}" }} ]'
    leaf = Domain("leaf", tmp_path, remote, copy)
    with ExitStack() as stack:
        stack.enter_context(hub.server)
        stack.enter_context(leaf.server)
        yield hub, leaf


def test_copies_of_a_stream_in_another_domain(domains: tuple[Domain, Domain]) -> None:
    hub, leaf = domains

    async def play() -> None:
        there, here = await nats.connect(hub.server.url), await nats.connect(leaf.server.url)
        await create(there, "O", subjects=["o.>"])
        await publish(there, "o.a", 20)
        await ask(there, "STREAM.MSG.DELETE.O", {"seq": 5})
        external = {"api": "$JS.hub.API", "deliver": ""}
        await create(here, "M", mirror={"name": "O", "external": external})
        source = {"name": "O", "external": external, "filter_subject": "o.b"}
        await create(here, "S", subjects=["s"], sources=[source])
        assert await messages(here, "M", 19) == await messages(there, "O", 19)
        await publish(there, "o.b", 5)
        assert await messages(here, "M", 24) == await messages(there, "O", 24)
        copies = await messages(here, "S", 5)
        assert [each["subject"] for each in copies] == ["o.b"] * 5
        info = await ask(here, "STREAM.INFO.M")
        assert info["mirror"]["lag"] == 0
        assert "error" not in info["mirror"]
        await there.close()
        await here.close()

    run(play)


_ACCOUNTS = """
jetstream { store_dir: "%s" }
accounts {
  ORIGIN {
    jetstream: enabled
    users: [ { user: origin, password: o } ]
    exports: [ { service: "$JS.API.CONSUMER.>" }, { service: "$JS.FC.>" }, { stream: "copies.>" } ]
  }
  COPY {
    jetstream: enabled
    users: [ { user: copy, password: c } ]
    imports: [
      { service: { account: ORIGIN, subject: "$JS.API.CONSUMER.>" }, to: "origin.API.CONSUMER.>" }
      { service: { account: ORIGIN, subject: "$JS.FC.>" } }
      { stream: { account: ORIGIN, subject: "copies.>" } }
    ]
  }
}
"""


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_copies_of_a_stream_in_another_account(tmp_path: Path, retention: str) -> None:
    async def play() -> None:
        there = await nats.connect(server.url, user="origin", password="o")
        here = await nats.connect(server.url, user="copy", password="c")
        await create(there, "O", subjects=["o.>"], retention=retention)
        await publish(there, "o.a", 10)
        external = {"api": "origin.API", "deliver": "copies.of"}
        await create(here, "M", mirror={"name": "O", "external": external})
        await messages(here, "M", 10)
        await publish(there, "o.a", 5)
        assert [each["seq"] for each in await messages(here, "M", 15)] == list(range(1, 16))
        if retention == "workqueue":
            await messages(there, "O", 0)
        await there.close()
        await here.close()

    config = _ACCOUNTS % (tmp_path / "js")
    with ChildServer(tmp_path, config) as server:
        run(play)


@pytest.mark.parametrize("retention", ["workqueue", "interest"])
def test_copies_take_the_messages_out_of_an_origin(
    domains: tuple[Domain, Domain], retention: str
) -> None:
    hub, leaf = domains

    async def play() -> None:
        there, here = await nats.connect(hub.server.url), await nats.connect(leaf.server.url)
        await create(there, "O", subjects=["o.>"], retention=retention)
        if retention == "interest":
            config = {"durable_name": "c", "ack_policy": "explicit", "filter_subject": "o.other"}
            body = {"stream_name": "O", "config": config}
            await ask(there, "CONSUMER.DURABLE.CREATE.O.c", body)
        else:
            await publish(there, "o.a", 5)
        external = {"api": "$JS.hub.API", "deliver": ""}
        await create(here, "S", sources=[{"name": "O", "external": external}])
        expected = 5 if retention == "workqueue" else 0
        await messages(here, "S", expected)
        await active(here, "S")
        await publish(there, "o.a", 20)
        copies = await messages(here, "S", expected + 20)
        assert [each["seq"] for each in copies] == list(range(1, expected + 21))
        await messages(there, "O", 0)
        await there.close()
        await here.close()

    run(play)


def test_a_given_consumer(domains: tuple[Domain, Domain]) -> None:
    hub, leaf = domains

    async def play() -> None:
        there, here = await nats.connect(hub.server.url), await nats.connect(leaf.server.url)
        await create(there, "O", subjects=["o.>"])
        config = {
            "durable_name": "c",
            "ack_policy": "flow_control",
            "deliver_subject": "copies",
            "max_ack_pending": 100,
        }
        body = {"stream_name": "O", "config": config}
        answer = await ask(there, "CONSUMER.DURABLE.CREATE.O.c", body)
        if "error" in answer:
            pytest.skip("this version has no ack policy flow_control: use a newer nats-server")
        await publish(there, "o.a", 250)
        source = {
            "name": "O",
            "external": {"api": "$JS.hub.API", "deliver": ""},
            "consumer": {"name": "c", "deliver_subject": "copies"},
        }
        answer = await ask(here, "STREAM.CREATE.M", {"name": "M", "mirror": source})
        if "consumer" not in answer["config"]["mirror"]:
            pytest.skip("this version has no given consumers: use a newer nats-server")
        assert await messages(here, "M", 250) == await messages(there, "O", 250)
        await there.close()
        await here.close()

    run(play)


@pytest.mark.slow
def test_an_origin_that_is_created_again(domains: tuple[Domain, Domain]) -> None:
    hub, leaf = domains

    async def play() -> None:
        there, here = await nats.connect(hub.server.url), await nats.connect(leaf.server.url)
        await create(there, "O", subjects=["o.>"])
        await publish(there, "o.a", 5)
        external = {"api": "$JS.hub.API", "deliver": ""}
        await create(here, "S", sources=[{"name": "O", "external": external}])
        copies = await messages(here, "S", 5)
        if len(base64.b64decode(copies[0]["hdrs"]).split()) < 8:
            pytest.skip(
                "this version does not know the identity of an origin: use a newer nats-server"
            )
        await ask(there, "STREAM.DELETE.O")
        await create(there, "O", subjects=["o.>"])
        await publish(there, "o.new", 3)
        copies = await messages(here, "S", 8)
        assert [each["subject"] for each in copies[5:]] == ["o.new"] * 3
        await there.close()
        await here.close()

    run(play)


def test_buckets_with_the_keys_of_other_buckets(domains: tuple[Domain, Domain]) -> None:
    """``nats kv add --mirror`` and ``--source``, as users call them."""
    hub, leaf = domains
    command = program("NATS_CLI", "nats")

    def run_tool(domain: Domain, *arguments: str) -> str:
        """Return the output of the command line tool."""
        result = subprocess.run(
            [command, "-s", domain.server.url, *arguments],
            capture_output=True,
            text=True,
            timeout=PATIENCE,
        )
        return result.stdout

    def kv(domain: Domain, *arguments: str) -> str:
        return run_tool(domain, "kv", *arguments)

    kv(hub, "add", "b")
    kv(hub, "put", "b", "k", "1")
    kv(leaf, "add", "m", "--mirror", "b", "--mirror-domain", "hub")
    kv(hub, "add", "s", "--source", "b")
    wait_for(lambda: kv(leaf, "get", "m", "k", "--raw").strip() == "1")
    if "subject_transforms" in run_tool(hub, "stream", "info", "KV_s", "--json"):
        # nats-server before 2.10 does not change the keys
        wait_for(lambda: kv(hub, "get", "s", "k", "--raw").strip() == "1")
    # the client sends changes to the origin
    kv(leaf, "put", "m", "k", "2")
    wait_for(lambda: kv(hub, "get", "b", "k", "--raw").strip() == "2")
    wait_for(lambda: kv(leaf, "get", "m", "k", "--raw").strip() == "2")
    assert kv(leaf, "ls", "m").split() == ["k"]
