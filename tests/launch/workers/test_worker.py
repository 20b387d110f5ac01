"""Several processes are one server for clients."""

from __future__ import annotations

import json
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.launch.workers.server import WorkerServer, running
from tests.support.client import Client
from tests.support.patience import PATIENCE

BOTH_WAYS = pytest.mark.parametrize(("one", "other"), [(0, 1), (1, 0)])


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WorkerServer]:
    """A server with two workers and streams."""
    directory = tmp_path_factory.mktemp("workers")
    with running(directory, f'jetstream {{ store_dir: "{directory}/js" }}') as server:
        yield server


def request(client: Client, subject: str, body: object = None) -> dict[str, Any]:
    """Send a request to JetStream, and return the answer."""
    text = "" if body is None else json.dumps(body)
    client.run("SUB answer 77")
    client.send(f"PUB {subject} answer {len(text)}", text)
    header = client.line()
    assert header.startswith(b"MSG answer 77 "), header
    answer: dict[str, Any] = json.loads(client.line())
    client.run("UNSUB 77")
    return answer


def test_all_clients_get_the_same_info(server: WorkerServer) -> None:
    one, other = dict(server.client(0).info), dict(server.client(1).info)
    assert one.pop("client_id") != other.pop("client_id")
    assert one == other
    assert one["jetstream"]
    assert not {"connect_urls", "cluster"} & set(one)


@BOTH_WAYS
def test_messages_reach_subscribers_of_other_workers(
    server: WorkerServer, one: int, other: int
) -> None:
    """The subscription is in force everywhere as soon as the server has answered a PING."""
    subscriber, publisher = server.client(one), server.client(other)
    for number in range(50):
        subscriber.run(f"SUB news.{number}.* {number}")
        publisher.send(f"PUB news.{number}.today 5", "hello")
        assert subscriber.until("hello") == [f"MSG news.{number}.today {number} 5", "hello"]


@BOTH_WAYS
def test_request_and_reply(server: WorkerServer, one: int, other: int) -> None:
    service, requester = server.client(one), server.client(other)
    service.run(f"SUB add.{one} calculators 1")
    requester.send("SUB answers 1", f"PUB add.{one} answers 3", "1+1")
    assert service.until("1+1")[0] == f"MSG add.{one} 1 answers 3"
    service.send("PUB answers 1", "2")
    assert requester.until("2") == ["MSG answers 1 1", "2"]


@BOTH_WAYS
def test_requests_without_subscribers_are_answered_at_once(
    server: WorkerServer, one: int, other: int
) -> None:
    """They are not if the only subscriber is in the other worker, or was a moment ago."""
    service, requester = server.client(one), server.client(other)
    requester.run("SUB answers 1")
    assert "NATS/1.0 503" in requester.run("PUB nobody answers 0", "")
    service.run("SUB somebody 1")
    assert requester.run("PUB somebody answers 0", "") == []
    assert service.run() == ["MSG somebody 1 answers 0", ""]


def test_queue_group_gets_each_message_once(server: WorkerServer) -> None:
    members = [server.client(worker) for worker in (0, 0, 1, 1)]
    for member in members:
        member.run("SUB jobs workers 1")
    for publisher in (server.client(0), server.client(1)):
        publisher.run(*("PUB jobs 1", "x") * 100)
    # marks the end, on the same way as the messages
    server.client(0).run("PUB end 0", "")
    received = [member.run() for member in members]
    assert sum(lines.count("x") for lines in received) == 200


@BOTH_WAYS
def test_streams_work_in_all_workers(server: WorkerServer, one: int, other: int) -> None:
    client, reader = server.client(one), server.client(other)
    config = {"name": f"S{one}", "subjects": [f"orders.{one}"]}
    assert "error" not in request(client, f"$JS.API.STREAM.CREATE.S{one}", config)
    assert request(reader, f"orders.{one}", "first") == {"stream": f"S{one}", "seq": 1}
    consumer = {"stream_name": f"S{one}", "config": {"durable_name": "C", "ack_policy": "explicit"}}
    assert "error" not in request(reader, f"$JS.API.CONSUMER.DURABLE.CREATE.S{one}.C", consumer)
    reader.run("SUB messages 1")
    reader.send(f"PUB $JS.API.CONSUMER.MSG.NEXT.S{one}.C messages 0", "")
    header, payload = reader.until('"first"')
    assert header.startswith(f"MSG orders.{one} 1 $JS.ACK.S{one}.C.1.1.1.")
    assert payload == '"first"'


def test_all_workers_have_clients_over_websocket(tmp_path: Path) -> None:
    from websockets.sync.client import connect

    text = 'websocket { listen: "127.0.0.1:-1", no_tls: true }'
    with running(tmp_path, text) as server:
        (url,) = server.child._ports["websocket"]
        subscriber = server.client(0)
        subscriber.run("SUB news 1")
        workers = set()
        while workers != {0, 1}:
            with connect(url) as client:
                info = json.loads(bytes(client.recv()).removeprefix(b"INFO "))
                workers.add((info["client_id"] - 1) % 2)
                client.send(b"CONNECT {}\r\nPUB news 5\r\nhello\r\n")
                assert subscriber.until("hello")[-1] == "hello"


def test_systemd_is_notified_by_the_process_that_it_has_started(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        manager.settimeout(PATIENCE)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))

        def message(pid: int) -> list[str]:
            text, ancillary, _, _ = manager.recvmsg(1000, 100)
            sender = int.from_bytes(ancillary[0][2][:4], sys.byteorder)
            assert sender == pid
            return text.decode().split("\n")

        with running(tmp_path) as server:
            pid = server.child.pid
            assert message(pid)[0] == "READY=1"
            server.child.reload("workers: 2, max_payload: 5000")
            assert message(pid)[0] == "RELOADING=1"
            assert message(pid)[0] == "READY=1"
        assert message(pid)[0] == "STOPPING=1"
