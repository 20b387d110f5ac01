"""A reader of server-sent events gets each message, or learns that it does not."""

from __future__ import annotations

from shutil import copytree

import pytest
from twisted.internet.defer import Deferred

from pubsub.http_gateway.channel import GatewayRequest
from tests.http_gateway.caller import GATEWAY, take


@pytest.fixture
def client(lab, tmp_path):
    """A batch has two messages."""
    limits = "limits { max_request_batch: 2 }"
    return lab.start(f'{GATEWAY}jetstream {{ store_dir: "{tmp_path}", {limits} }}').nats()


def create(client, subjects):
    config = {"name": "S", "subjects": ["a", "b"], "storage": "memory"}
    config["consumer_limits"] = {"inactive_threshold": 29 * 10**9}
    assert "error" not in client.request("$JS.API.STREAM.CREATE.S", config)
    for subject in subjects:
        client.request(subject)


def last_position(lab):
    """The id with which a browser resumes."""
    caller = lab.caller()
    event = next(caller.follow("S/events?deliver=last"))
    assert event["id"] == str(event["data"]["seq"])
    return caller.response.readline().decode().removeprefix("id: ").strip()


@pytest.mark.parametrize(("is_plain", "new"), [(False, "aa"), (False, "aaaaa"), (True, "aa")])
def test_a_replaced_stream_is_read_from_its_start(lab, client, is_plain, new):
    create(client, "aaa")
    last = "3" if is_plain else last_position(lab)
    client.request("a")
    assert take(lab.caller().follow("S/events", Last_Event_ID=last), 1) == [4]
    client.request("$JS.API.STREAM.DELETE.S")
    create(client, new)
    assert take(lab.caller().follow("S/events", Last_Event_ID=last), 3) == [("reset", 1), 1, 2]


def test_a_stream_from_a_disk_image_is_read_from_where_it_differs(lab, tmp_path):
    def run(directory, count):
        lab.stack.close()
        lab.start(
            f'{GATEWAY}jetstream {{ store_dir: "{tmp_path / directory}" }}, streams {{ S {{}} }}'
        )
        for _ in range(count):
            assert lab.caller()("POST store/S").status == 200

    run("disk", 2)
    lab.stack.close()
    copytree(tmp_path / "disk", tmp_path / "image")
    run("disk", 2)
    last = last_position(lab)
    for directory, expected in ("disk", [5, 6]), ("image", [("reset", 3), 3]):
        run(directory, 4)
        assert take(lab.caller().follow("S/events", Last_Event_ID=last), 2) == expected


@pytest.mark.parametrize("has_extent", [True, False], ids=["ours", "as-nats-server"])
@pytest.mark.parametrize(
    ("query", "verb", "seq", "more", "expected"),
    [
        ("", "PURGE", 6, "", [("gap", 3, 5), 6]),
        ("", "PURGE", 0, "", [("gap", 3, 9)]),
        ("", "MSG.DELETE", 4, "", [3, ("gap", 4, 4), 5]),
        ("last_event_id=0", "MSG.DELETE", 4, "aa", [3, ("gap", 4, 4), 5]),
        ("", "MSG.DELETE", 4, "aa", [3, ("gap", 4, 4), 5]),
        ("subject=a", "MSG.DELETE", 5, "aa", [7, ("gap", 2, 8), 9, 10]),
        ("subject=a", "MSG.DELETE", 9, "aa", [5, 7, ("gap", 2, 9), 10, 11]),
        ("subject=a", "MSG.DELETE", 4, "aa", [5, 7, 9, 10, 11]),
        ("subject=a", "PURGE", 6, "aa", [("gap", 4, 5), 7, 9, 10]),
        ("subject=a", "MSG.DELETE", 5, "", [("gap", 4, 6), 7]),
        ("subject=a", "MSG.DELETE", 4, "", [5, 7, 9]),
        ("subject=a", "PURGE", 4, "", [5, 7, 9]),
    ],
)
def test_removals_before_a_slow_reader_are_gaps(
    lab, client, monkeypatch, has_extent, query, verb, seq, more, expected
):
    async def send_and_block(call, data):
        """Block after the first batch, which a busy server writes in two parts."""
        await send_events(call, data)
        written.extend(data)
        if written.count(b'"seq"') == 2:
            await resumed

    send_events, written, resumed = GatewayRequest.send_events, bytearray(), Deferred()
    monkeypatch.setattr(GatewayRequest, "send_events", send_and_block)
    if not has_extent:
        monkeypatch.setattr("pubsub.jetstream.api.consumers.EXTENT", b"Unknown")
    create(client, "ababababa")
    events = lab.caller().follow(f"S/events?{query}")
    assert take(events, 2) == [1, 3 if "subject" in query else 2]
    assert client.request(f"$JS.API.STREAM.{verb}.S", {"seq": seq})["success"]
    for subject in more:
        client.request(subject)
    lab.gateway(lambda _: resumed.callback(None))
    assert take(events, len(expected)) == expected


def test_what_was_removed_before_the_first_call_is_no_gap(lab, client):
    create(client, "aaaaa")
    client.request("$JS.API.STREAM.MSG.DELETE.S", {"seq": 3})
    assert take(lab.caller().follow("S/events"), 4) == [1, 2, 4, 5]
