"""Pages of lists."""

from __future__ import annotations

import pytest

from pubsub.jetstream.api.requests import page


@pytest.mark.parametrize(
    ("offset", "items", "start"),
    [(0, [1, 2], 0), (2, [3], 2), (9, [], 3), (-1, [1, 2], 0)],
)
def test_pages(offset: int, items: list[int], start: int) -> None:
    part = page([1, 2, 3], offset, 2)
    assert part.items == items
    assert part.fields == {"total": 3, "offset": start, "limit": 2}


@pytest.mark.parametrize(
    ("api", "payload", "code"),
    [
        ("STREAM.CREATE.a/b", b'{"name": "a/b"}', 10128),
        ("STREAM.CREATE.a\\b", rb'{"name": "a\\b"}', 10128),
        ("STREAM.RESTORE.a/b", b'{"config": {}}', 10128),
        ("STREAM.RESTORE.S", b'{"config": {}}', 10130),
        ("STREAM.RESTORE.T", b'{"config": {"name": "U"}}', 10056),
        ("CONSUMER.CREATE.S.a/b", b'{"stream_name": "S"}', 10127),
        ("CONSUMER.CREATE.S", b'{"stream_name": "S", "config": {"name": "a/b"}}', 10127),
        ("CONSUMER.UNPIN.S.c", b'{"group": "two words"}', 10162),
        ("CONSUMER.UNPIN.S.c", b'{"group": "b"}', 10160),
        ("CONSUMER.UNPIN.S.c", b'{"group": "a", "other": 1}', None),
        ("CONSUMER.INFO.S.c", b"{ }", None),
        ("CONSUMER.INFO.S.c", b"{ } {}", 10038),
        ("CONSUMER.DELETE.S.c", b" {\r\n\t}\n", None),
        ("STREAM.DELETE.S", b"{\n}", None),
        ("STREAM.MSG.DELETE.S", b"{ }", 10003),
        ("STREAM.SNAPSHOT.S", b"{ }", 10003),
    ],
)
def test_odd_requests_get_the_error_numbers_of_nats_server(world, api, payload, code):
    world.stream()
    world.consumer(priority_groups=["a"], priority_policy="pinned_client")
    assert world.publish(f"$JS.API.{api}", payload).get("error", {}).get("err_code") == code


@pytest.mark.parametrize("sealed", [False, True])
@pytest.mark.parametrize(
    "feature",
    [
        {"allow_msg_counter": True},
        {"allow_msg_schedules": True},
        {"subject_delete_marker_ttl": 10**9, "max_age": 10**9},
        {"allow_rollup_hdrs": True},
        {"republish": {"dest": "copy.>"}},
        {"subjects": [], "mirror": {"name": "O"}},
        {"sources": [{"name": "O"}]},
    ],
    ids=str,
)
def test_the_shown_configuration_of_a_stream_is_accepted_back(world, feature, sealed):
    created = world.stream(**feature)["config"]
    shown = world.request("STREAM.UPDATE.S", {**created, "sealed": sealed})["config"]
    for pedantic in (False, True):
        assert world.request("STREAM.UPDATE.S", {**shown, "pedantic": pedantic})["config"] == shown
