"""Streams take no user past its permissions, on whichever server or port it connects."""

from __future__ import annotations

import asyncio
import json
import sys
from contextlib import closing

import nats
import pytest
import pytest_twisted

from tests.http_gateway.conftest import lab  # noqa: F401 (a fixture)
from tests.jetstream.clustered.topologies import _edit, _start
from tests.mqtt.device import Device, LastWill, text
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE, until
from tests.support.ports import free_port
from tests.support.reactor_peer import Peer

USERS = """authorization { users: [
  { user: admin, password: secret }
  { user: few, password: secret, permissions {
      publish { deny: ["S.>", "$KV.closed.>"] }, subscribe { deny: "S.secret" } } }
  { user: listed, password: secret, permissions {
      publish: [ask, "jobs.>", "$JS.>", "$KV.>", "$O.>"], subscribe: ["_INBOX.>", "mine.>"] } }
  { user: service, password: secret, permissions { subscribe: ask, allow_responses: true } }
] }"""
STREAM = {"name": "S", "subjects": ["S.>"]}
REFUSED = b"-ERR 'Permissions Violation for Publish with Reply of \"S.a\"'\r\n"


def config(directory, more=""):
    return f'jetstream {{ store_dir: "{directory}" }}\n{USERS}\n{more}'


def create(client):
    assert "error" not in client.request("$JS.API.STREAM.CREATE.S", STREAM)
    assert client.request("S.secret")["seq"] == 1


def test_streams_count_after_a_restart_and_until_their_deletion(lab, tmp_path):  # noqa: F811
    create(lab.start(config(tmp_path)).nats("admin"))
    lab.stack.close()
    few = lab.start(config(tmp_path)).nats("few")
    few.publish("$JS.API.INFO", b"", "S.a")
    assert few.line() == REFUSED
    error = few.request("$JS.API.STREAM.MSG.GET.S", {"seq": 1})["error"]
    assert (error["code"], "would read S.secret" in error["description"]) == (403, True)
    assert lab.nats("admin").request("$JS.API.STREAM.DELETE.S")["success"]
    few.publish("$JS.API.INFO", b"", "S.a")
    few.subscribe("marker")


def test_reload_adds_and_removes_the_guard(lab, tmp_path):  # noqa: F811
    text = config(tmp_path)
    admin = lab.start(text).nats("admin")
    create(admin)
    lab.reload(text.replace("admin,", 'admin, permissions { publish: "$JS.>" },'))
    admin.publish("$JS.API.INFO", b"", "S.a")
    assert admin.line() == REFUSED
    lab.reload(text)
    admin.publish("$JS.API.INFO", b"", "S.a")
    admin.subscribe("marker")


@pytest.mark.parametrize("router", ["native", "python"], indirect=True)
def test_mqtt_and_http(lab, tmp_path, router):  # noqa: F811
    port = free_port()
    ports = f"mqtt {{ listen: 127.0.0.1:{port} }}, http_gateway {{ port: -1, no_tls: true }}"
    create(lab.start(config(tmp_path, ports), router=router).nats("admin"))
    push = json.dumps({"stream_name": "S", "config": {"deliver_subject": "S.a"}}).encode()

    def device(user, **fields):
        opened = lab.stack.enter_context(closing(Device(port, 5)))
        return opened.connect(user=user, password="secret", **fields)

    for user, is_refused in (("few", True), ("admin", False)):
        stored, free = b"\x08" + text("S/a"), b"\x08" + text("mine/a")
        assert (device(user).publish("ask", properties=stored) == 0x87) == is_refused
        assert device(user).publish("ask", properties=free) != 0x87
        for will in (
            LastWill("ask", properties=stored),
            LastWill("$JS/API/CONSUMER/CREATE/S", push),
        ):
            assert (device(user, will=will).code == 0x87) == is_refused
        answer = lab.caller(user)("POST request/$JS.API.STREAM.MSG.GET.S", b'{"seq":1}')
        assert (b"deny list" in answer.body) == is_refused


@pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
@pytest_twisted.ensureDeferred
async def test_worker_without_jetstream_knows_the_streams(tmp_path):
    from tests.launch.workers.pair import Pair

    pair = Pair(config(tmp_path))
    await pair.open()
    first, second = (each.accounts.outlines for each in pair.servers)

    async def login(user):
        pair.servers[1].connect_in_process(peer := Peer())
        await peer.info()
        fields = json.dumps({"verbose": False, "user": user, "pass": "secret"})
        await peer.round_trip(f"CONNECT {fields}\r\nSUB _INBOX.r 1\r\n".encode())
        return peer

    try:
        few, trial = await login("few"), b"PUB ask S.a 0\r\n\r\n"
        assert await few.round_trip(trial) == b""
        admin, body = await login("admin"), json.dumps(STREAM).encode()
        admin.send(b"PUB $JS.API.STREAM.CREATE.S _INBOX.r %d\r\n%b\r\n" % (len(body), body))
        await admin.until(b"did_create")
        assert (await few.round_trip(trial)).endswith(REFUSED)
        # as after the restart of a worker
        second.put("$G", "GONE", first.find("$G", "S"))
        second.put("$G", "S", None)
        pair.servers[1]._worker._outlines.start()
        await until(lambda: [*second] == [("$G", "S")], "the streams of the first worker")
    finally:
        await pair.close()


@needs_engine
def test_every_member_knows_the_streams_of_the_catalog():
    user = """{user: few, password: secret,
      permissions { publish { deny: "S.>" }, subscribe { deny: "S.secret" } }}, {user: A,"""
    with Cluster(start=False) as cluster:
        for each in cluster:
            _edit(each, r"\{user: A,", user)
        _start(cluster)
        admin = cluster.client("n1")
        admin.stream(num_replicas=1)
        admin.publish("S.secret")
        restarted = cluster.others(cluster.leader_of("S"))[0]
        restarted.power_cut()
        restarted.start()
        cluster.settle()
        for each in cluster:
            few = cluster.client(each, "few")
            assert few.request("STREAM.MSG.GET.S", {"seq": 1})["error"]["code"] == 403
            few.connection.publish("$JS.API.STREAM.INFO.S", reply="S.a")
            cluster.advance(0.5)
        assert admin.request("STREAM.INFO.S")["state"]["messages"] == 1
        admin.connection.publish("$JS.API.STREAM.INFO.S", reply="S.a")
        cluster.advance(0.5)
        assert admin.request("STREAM.INFO.S")["state"]["messages"] == 2
        admin.request("STREAM.DELETE.S")
        cluster.advance(0.5)
        assert not any([*each.server.accounts.outlines] for each in cluster)


async def _work(port, user, prefix):
    url, errors = f"nats://127.0.0.1:{port}", []

    async def failed(error):
        errors.append(error)

    async def answer(request):
        await request.respond(b"done")

    service = await nats.connect(url, user="service", password="secret", error_cb=failed)
    await service.subscribe("ask", cb=answer)
    await service.flush()
    client = await nats.connect(
        url, user=user, password="secret", inbox_prefix=prefix, error_cb=failed
    )
    try:
        js = client.jetstream(timeout=PATIENCE)
        await js.add_stream(name="JOBS", subjects=["jobs.>"])
        await js.update_stream(name="JOBS", subjects=["jobs.>"], max_msgs=9)
        await js.add_stream(name="COPY", mirror={"name": "JOBS"})
        await js.publish("jobs.a", b"job")
        assert (await client.request("ask", b"", PATIENCE)).data == b"done"
        assert (await js.get_msg("JOBS", 1)).data == b"job"
        (pulled,) = await (await js.pull_subscribe("jobs.>", "pull")).fetch(1, PATIENCE)
        await pulled.ack_sync(PATIENCE)
        for options in ({"durable": "push"}, {"ordered_consumer": True}):
            pushed = await js.subscribe("jobs.>", **options)
            assert (await pushed.next_msg(PATIENCE)).data == b"job"
        bucket = await js.create_key_value(bucket="open", direct=True, history=2)
        revision = await bucket.put("key", b"value")
        assert (await bucket.get("key")).value == (await bucket.get("key", revision)).value
        assert await bucket.keys() == ["key"]
        store = await js.create_object_store("files")
        await store.put("name", bytes(300_000))
        assert (await store.get("name")).data == bytes(300_000)
    finally:
        await client.close()
        await service.close()
    assert errors == []


@pytest.mark.parametrize("router", ["native", "python"], indirect=True)
@pytest.mark.parametrize(("user", "prefix"), [("few", "_INBOX"), ("few", "a"), ("listed", "mine")])
def test_ordinary_work(lab, tmp_path, router, user, prefix):  # noqa: F811
    create(lab.start(config(tmp_path), router=router).nats("admin"))
    asyncio.run(_work(lab.server.port, user, prefix))
