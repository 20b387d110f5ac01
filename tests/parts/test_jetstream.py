"""JetStream as a server part: its directory, its store, and its state after a restart."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.task import deferLater

from pubsub.config.build import configure
from pubsub.errors import ConfigError, PubSubError
from pubsub.server import PubSubServer
from tests.parts.jetstream_servers import Reloaded, api_request, closed, server
from tests.support.reactor_peer import connect


@pytest_twisted.inlineCallbacks
def test_streams_in_files_survive_a_restart_and_those_in_memory_do_not(tmp_path: Path) -> Any:
    text = f'jetstream {{ store_dir: "{tmp_path}" }}'
    one = server(text)
    yield one.open()
    for name, storage in (("FILES", "file"), ("MEMORY", "memory")):
        config = {"name": name, "subjects": [f"{name}.>"], "storage": storage}
        created = yield api_request(one, f"STREAM.CREATE.{name}", config)
        assert created["config"]["name"] == name, created
    yield one.close()
    again = server(text)
    yield again.open()
    names = yield api_request(again, "STREAM.NAMES", {})
    assert names["streams"] == ["FILES"]
    yield again.close()


@pytest_twisted.inlineCallbacks
def test_server_without_jetstream_answers_no_requests() -> Any:
    one = server("")
    yield one.open()
    client = one.security.access.internal_client("$G")
    assert client.publish(b"$JS.API.INFO", b"") == 0
    yield one.close()


@pytest_twisted.ensureDeferred
async def test_reload_turns_jetstream_on_and_off_and_on_again(tmp_path: Path) -> None:
    """The streams are back with their messages; in the meantime, requests have no responders."""
    on = f'jetstream {{ store_dir: "{tmp_path}", domain: hub }}'
    world = Reloaded("")
    one = world.server
    await one.open()
    client = await connect("127.0.0.1", one.port)
    await client.round_trip(
        b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB answers 1\r\n'
    )
    world.reload(on)
    created = await api_request(one, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    assert created["config"]["name"] == "S", created
    for count in (1, 2, 3):
        assert one.info.jetstream
        client.send(b"PUB s answers 7\r\npayload\r\n")
        await client.until(b'\r\n{"stream":"S","domain":"hub","seq":%d}\r\n' % count)
        client.send(b"PUB $JS.hub.API.STREAM.INFO.S answers 0\r\n\r\n")
        await client.until(b'"state":{"messages":%d' % count)
        world.reload("")
        assert not one.info.jetstream
        assert one.jetstream is None
        for subject in (b"$JS.API.INFO", b"$JS.hub.API.INFO", b"s"):
            refused = await client.round_trip(b"PUB %b answers 0\r\n\r\n" % subject)
            assert b"NATS/1.0 503\r\nNats-Subject: %b\r\n" % subject in refused
        await closed(one)
        world.reload(on)
    await one.close()


@pytest_twisted.ensureDeferred
async def test_messages_on_their_way_to_the_disk_are_acknowledged_when_jetstream_is_turned_off(
    tmp_path: Path,
) -> None:
    on = f'jetstream {{ store_dir: "{tmp_path}" }}'
    world = Reloaded(on)
    one = world.server
    await one.open()
    await api_request(one, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    client = one.security.access.internal_client("$G")
    publishing = client.request(b"s", b"last words", 5)
    # the stream has the message now, and is waiting for the disk
    await deferLater(reactor, 0, lambda: None)
    world.reload("")
    with pytest.raises(ConfigError, match="still being turned off; reload again in a moment"):
        world.reload(on)
    stored = await publishing
    assert json.loads(stored.payload) == {"stream": "S", "seq": 1}
    client.close()
    await one.close()


@pytest_twisted.ensureDeferred
async def test_reload_that_another_part_refuses_leaves_no_open_store(tmp_path: Path) -> None:
    on = f'jetstream {{ store_dir: "{tmp_path}" }}'
    world = Reloaded("")
    await world.server.open()
    with pytest.raises(PubSubError, match="No such file or directory"):
        world.reload(f'{on}\ntls {{ cert_file: "{tmp_path}/none", key_file: "{tmp_path}/none" }}')
    assert world.server.jetstream is None
    await closed(world.server)
    world.reload(on)
    assert world.server.jetstream is not None
    await world.server.close()


@pytest_twisted.inlineCallbacks
def test_reload_changes_the_limits_of_the_server(tmp_path: Path) -> Any:
    text = f'listen: "127.0.0.1:-1"\njetstream {{ store_dir: "{tmp_path}", %s }}'
    wanted = text % "max_file: 1000, limits { max_ack_pending: 5 }"
    one = PubSubServer(
        configure(text=wanted, path="f").options,
        reactor,
        read_options=lambda: configure(text=wanted, path="f").options,
    )
    yield one.open()
    stream = {"name": "S", "subjects": ["s"], "max_bytes": 2000}
    refused = yield api_request(one, "STREAM.CREATE.S", stream)
    assert refused["error"]["err_code"] == 10047, refused
    wanted = text % "max_file: 3000, backup_format: 2.9, limits { max_ack_pending: 7 }"
    one.reload()
    assert one.jetstream is not None
    assert one.jetstream.accounts["$G"].server_limits.backup_format == "2.9"
    created = yield api_request(one, "STREAM.CREATE.S", stream)
    assert created["config"]["max_bytes"] == 2000, created
    consumer = {"durable_name": "c", "ack_policy": "explicit"}
    created = yield api_request(
        one, "CONSUMER.DURABLE.CREATE.S.c", {"stream_name": "S", "config": consumer}
    )
    assert created["config"]["max_ack_pending"] == 7, created
    # the defaults depend on the machine
    wanted = text % ""
    one.reload()
    assert min(one.jetstream.usage.most.values()) > 2**20
    yield one.close()


@pytest_twisted.ensureDeferred
async def test_clients_hear_from_their_streams_before_the_server_disconnects_them(
    tmp_path: Path,
) -> None:
    """A publisher gets its acknowledgement, and a client that waits for messages is notified."""
    one = server(f'jetstream {{ store_dir: "{tmp_path}" }}')
    await one.open()
    await api_request(one, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    consumer = {"durable_name": "c", "ack_policy": "explicit", "filter_subject": "none"}
    await api_request(one, "CONSUMER.DURABLE.CREATE.S.c", {"stream_name": "S", "config": consumer})
    client = await connect("127.0.0.1", one.port)
    request = b'{"batch":1,"expires":60000000000}'
    await client.round_trip(
        b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n'
        b"SUB waiting 1\r\nSUB stored 2\r\n"
        b"PUB $JS.API.CONSUMER.MSG.NEXT.S.c waiting %d\r\n%b\r\n" % (len(request), request)
    )
    one.router.publish("$G", b"s", b"stored", b"", b"last words")
    one.router.flush()
    # the stream has the message now, and is waiting for the disk
    await deferLater(reactor, 0, lambda: None)
    closing = one.close()
    rest = await client.closed()
    assert b"NATS/1.0 409 Server Shutdown\r\n" in rest
    assert b'MSG stored 2 22\r\n{"stream":"S","seq":1}\r\n' in rest
    await closing


@pytest_twisted.ensureDeferred
async def test_reload_changes_feature_flags(tmp_path: Path) -> None:
    text = f'jetstream {{ store_dir: "{tmp_path}" }}\nfeature_flags {{ js_ack_fc_v2: %s }}'
    one = Reloaded(text % "true")
    await one.server.open()
    await api_request(one.server, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    body = {"stream_name": "S", "config": {"durable_name": "c", "ack_policy": "explicit"}}
    await api_request(one.server, "CONSUMER.DURABLE.CREATE.S.c", body)
    client = one.server.security.access.internal_client("$G")
    replies = []
    for value in ("true", "false"):
        one.reload(text % value)
        await client.request(b"s", b"", 5)
        message = await client.request(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"", 5)
        replies.append(message.reply.partition(b".c.")[0])
        # the delivery of the message has to end before the next reload
        await deferLater(reactor, 0)
    assert replies == [b"$JS.ACK._.szMpdrwD.S", b"$JS.ACK.S"]
    client.close()
    await one.server.close()
