"""Unchanged clients work within their grants, and servers without grants do nothing for them."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, aclosing
from pathlib import Path
from subprocess import PIPE, STDOUT

import nats
import pytest
from nats.js.errors import APIError

from pubsub.testing.child import OWN_COMMAND, ChildServer
from pubsub.testing.cluster import ChildCluster
from tests.interop.programs import (  # noqa: F401
    _environment,
    go_program,
    node,
)
from tests.mqtt.device import Nats
from tests.releases.earlier import previous  # noqa: F401
from tests.support.needs.engine import needs_engine
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port
from tests.support.servers import Processes

pytestmark = [pytest.mark.interop, pytest.mark.slow]

USERS = """authorization {
  timeout: 60
  default_permissions {
    streams { ORDERS { read: "orders.{{name()}}.>" }, JOBS { consume: "{{name()}}" } }
    buckets { carts { write: "{{name()}}.>" } }
    objects { files: write }
    publish: ["orders.{{name()}}.new", "jobs.{{name()}}"]
  }
  users: [
    { user: admin, password: secret, permissions {} }
    { user: py, password: secret }, { user: go, password: secret }
    { user: js, password: secret }, { user: cli, password: secret }
  ]
}
"""
STREAMS = ("ORDERS", "JOBS", "KV_carts", "OBJ_files")
ROUNDS = ("first", "reelected", "reconnected")

#: does a round for each of :data:`ROUNDS`, and yields the name of its server
Rounds = AsyncIterator[str]


async def python_rounds(urls: list[str]) -> Rounds:
    login = {"user": "py", "password": "secret", "dont_randomize": True}
    async with await nats.connect(urls, **login, reconnect_time_wait=0.1) as client:
        js = client.jetstream(timeout=PATIENCE)
        carts, files = await js.key_value("carts"), await js.object_store("files")
        watch = await carts.watch("*.watched")
        assert await watch.updates(PATIENCE) is None
        ordered = await js.subscribe("orders.>", ordered_consumer=True, idle_heartbeat=1)
        own = await js.pull_subscribe("orders.py.>", "py")
        shared = await js.pull_subscribe_bind("py", "JOBS")
        for name in ROUNDS:
            key, value = f"py.{name}", name.encode()
            revision = await carts.create(key, value)
            await carts.update(key, value, revision)
            assert (await carts.get(key)).value == (await carts.get(key, revision)).value == value
            await carts.delete(key)
            assert len(await carts.history(key)) == 3
            await carts.purge(key)
            await carts.put("py.watched", value)
            assert (await watch.updates(PATIENCE)).value == value
            assert await carts.keys() == ["py.watched"]
            with pytest.raises(APIError, match="missing grant"):
                await carts.get("other.watched")
            with pytest.raises(APIError, match="missing grant"):
                await carts.put("other.watched", value)

            # large enough for flow control
            await files.put("py", value * 300_000)
            assert (await files.get("py")).data == value * 300_000
            assert "py" in [each.name for each in await files.list()]
            await files.delete("py")

            await js.publish("orders.py.new", value)
            await js.publish("jobs.py", value)
            assert (await ordered.next_msg(PATIENCE)).data == value
            for consumer in (own, shared):
                (message,) = await consumer.fetch(1, PATIENCE)
                assert message.data == value
                await message.ack_sync(PATIENCE)
            yield client._server_info["server_name"]


async def program_rounds(*command: str) -> Rounds:
    child = await asyncio.create_subprocess_exec(
        *command, env=_environment(), stdin=PIPE, stdout=PIPE
    )
    try:
        for name in ROUNDS:
            child.stdin.write(f"{name}\n".encode())
            line = await child.stdout.readline()
            assert line, f"{command} has failed in the round {name}"
            yield line.decode().strip()
    finally:
        if not child.stdout.at_eof():
            child.kill()
        await child.communicate(b"")


async def cli_round(url: str, value: str, directory: Path) -> None:
    async def run(line: str, code: int = 0) -> str:
        child = await asyncio.create_subprocess_exec(
            program("NATS_CLI", "nats"), "-s", url, "--user=cli", "--password=secret",
            f"--timeout={PATIENCE}s", *line.split(),
            stdout=PIPE, stderr=STDOUT, cwd=directory, env={"HOME": str(directory)},
        )  # fmt: skip
        output = (await child.communicate())[0].decode()
        assert child.returncode == code, (line, output)
        assert "SECRET" not in output
        return output.strip()

    await run(f"kv put carts cli.key {value}")
    assert await run("kv get carts cli.key --raw") == value
    assert await run("kv ls carts") == "cli.key"
    assert value in await run("kv history carts cli.key")
    await run("kv purge carts cli.key -f")
    assert "missing grant" in await run("kv get carts other.watched", 1)
    (directory / "cli").write_text(value)
    await run("object put files cli -f")
    await run("object get files cli -f -O copy")
    assert (directory / "copy").read_text() == value
    await run("object del files cli -f")
    if value == ROUNDS[0]:
        await run("consumer add ORDERS cli --pull --defaults")
    for stream, subject in (("ORDERS", "orders.cli.new"), ("JOBS", "jobs.cli")):
        await run(f"pub {subject} {value} --jetstream")
        assert await run(f"consumer next {stream} cli --raw") == value
    assert (await run("sub --stream ORDERS --last --count 1 --raw")).endswith(f"\n{value}")


async def change_leaders(cluster: ChildCluster, admin: nats.NATS, name: str) -> None:
    request = json.dumps({"placement": {"preferred": name}}).encode()
    for stream in STREAMS:
        while (await asyncio.to_thread(cluster.leader, stream)).name != name:
            await admin.request(f"$JS.API.STREAM.LEADER.STEPDOWN.{stream}", request, PATIENCE)
    await asyncio.to_thread(cluster.wait_until_ready)


async def use_cluster(cluster: ChildCluster, clients: list[Rounds], directory: Path) -> None:
    async with AsyncExitStack() as stack:
        admin = await nats.connect(cluster.urls[2], user="admin", password="secret")
        for each in (admin, *map(aclosing, clients)):
            await stack.enter_async_context(each)
        js = admin.jetstream(timeout=PATIENCE)
        await js.add_stream(name="ORDERS", subjects=["orders.>"], num_replicas=3)
        await js.add_stream(name="JOBS", subjects=["jobs.*"], num_replicas=3, retention="workqueue")
        carts = await js.create_key_value(bucket="carts", history=5, replicas=3, direct=True)
        await js.create_object_store("files", replicas=3)
        for user in ("py", "go", "js", "cli"):
            await js.add_consumer("JOBS", durable_name=user, filter_subject=f"jobs.{user}")
        for name, url, leader in zip(ROUNDS, cluster.urls, ("n1", "n2", ""), strict=True):
            if leader:
                await change_leaders(cluster, admin, leader)
            else:
                await asyncio.to_thread(cluster.servers[0].stop)
            await carts.put("other.watched", b"SECRET")
            await js.publish("orders.other.new", b"SECRET")
            await cli_round(url, name, directory)
            for client in clients:
                assert await anext(client) in (["n1"] if leader else ["n2", "n3"])
        assert (await js.stream_info("JOBS")).state.messages == 0


@needs_engine
@pytest.mark.time_limit(400)
def test_clients_work_across_a_leader_change_and_a_reconnect(go_program, node, tmp_path):  # noqa: F811
    with ChildCluster(tmp_path, USERS) as cluster:
        urls = ",".join(cluster.urls)
        clients = [
            python_rounds(cluster.urls),
            program_rounds(go_program, "grants", urls),
            program_rounds(node[0], str(Path(node[1]).with_name("grants.js")), urls),
        ]
        asyncio.run(asyncio.wait_for(use_cluster(cluster, clients, tmp_path), 4 * PATIENCE))


#: All are within the grants, but only the stream's server can know that.
REQUESTS = {
    "STREAM.INFO.KV_carts": {"subjects_filter": ">"},
    "STREAM.MSG.GET.KV_carts": {"seq": 1},
    "DIRECT.GET.KV_carts": {"seq": 1},
    "CONSUMER.CREATE.KV_carts.c": {"stream_name": "KV_carts", "config": {"durable_name": "c"}},
    "CONSUMER.MSG.NEXT.KV_carts.c": {"batch": 1},
    "STREAM.PURGE.KV_carts": {"filter": "$KV.carts.py.1"},
}


@pytest.mark.parametrize(
    ("holder", "release"), [("nats-server", ""), ("0.3.0", "41a81a87"), ("control", "")]
)
def test_server_without_grants_carries_out_no_request(holder, release, request, tmp_path_factory):
    command = request.getfixturevalue("previous") if release else OWN_COMMAND
    if holder == "nats-server":
        command = [program("NATS_SERVER", "nats-server")]
    with ExitStack() as stack:
        port = free_port()
        config = f'leafnodes {{ listen: "127.0.0.1:{port}" }}'
        config += "\njetstream { domain: hub }"
        hub = ChildServer(tmp_path_factory.mktemp("hub"), config, command=command, jetstream=True)
        admin = stack.enter_context(Nats(stack.enter_context(hub).port))
        bucket = {"name": "KV_carts", "subjects": ["$KV.carts.>"], "allow_direct": True}
        assert "error" not in admin.request("$JS.API.STREAM.CREATE.KV_carts", bucket)
        assert admin.request("$KV.carts.py.1", {"own": 1})["seq"] == 1
        config = f'leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:{port}" }}] }}\n'
        config += 'default_js_domain { "$G": hub }\n'
        leaf = stack.enter_context(ChildServer(tmp_path_factory.mktemp("leaf"), config + USERS))
        other, user = (stack.enter_context(Nats(leaf.port, u)) for u in ("admin", "py"))

        def state():
            return other.request("$JS.API.STREAM.INFO.KV_carts").get("state")

        wait_for(state, "the leaf node connection")
        before = state()
        if holder == "control":
            for subject, body in REQUESTS.items():
                answer = user.request(f"$JS.API.{subject}", body)
                assert answer, subject
                assert "error" not in answer
            assert (state()["messages"], state()["consumer_count"]) == (0, 1)
            return
        for subject, body in REQUESTS.items():
            answer = user.request(f"$JS.API.{subject}", body)
            if subject.startswith(("DIRECT", "CONSUMER.MSG")):
                assert not answer
            else:
                assert "does not serve users with grants" in answer["error"]["description"]
        assert state() == before


@needs_engine
@pytest.mark.parametrize("release", ["41a81a87"])
def test_cluster_of_an_old_release_carries_out_no_request(release, previous, tmp_path):  # noqa: F811
    """The new server is suspended, and its users' requests must not reach the others unchecked."""
    members = {"old": (previous, ""), "other": (previous, ""), "new": (OWN_COMMAND, USERS)}
    with Processes(tmp_path) as site:
        for name, (command, users) in members.items():
            server = site.start(name, command, users, site.cluster(name, members), jetstream=True)
        wait_for(lambda: "too old for a rolling upgrade" in server.log)
        admin = site.enter_context(Nats(site.servers["old"].port))
        user = site.enter_context(Nats(server.port, "py"))
        bucket = {"name": "KV_carts", "subjects": ["$KV.carts.>"], "allow_direct": True}
        wait_for(lambda: "config" in admin.request("$JS.API.STREAM.CREATE.KV_carts", bucket))
        wait_for(lambda: user.request("$KV.carts.py.1", {"own": 1}))
        for subject, body in REQUESTS.items():
            answer = user.request(f"$JS.API.{subject}", body)
            assert not answer or answer["error"]["err_code"] == 10008, subject
        state = admin.request("$JS.API.STREAM.INFO.KV_carts")["state"]
        assert (state["messages"], state["consumer_count"]) == (1, 0)
