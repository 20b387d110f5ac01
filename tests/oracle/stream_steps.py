"""Generates requests about streams, and reads their messages."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from tests.oracle.choices import Choices, Values, prefix_of
from tests.oracle.setups import EXTERNAL
from tests.oracle.steps import HOUR, SECOND, Step, Until, api, request, send

STREAM_FIELDS: Values = {
    "description": ["", "text", "<ü&>"],
    "subjects": lambda c: [
        f"{prefix_of(c.name)}.{end}" for end in c.one([">"], ["*"], ["a", "b.>"])
    ],
    "retention": ["limits", "interest", "workqueue"],
    "max_consumers": [-1, 0, 1, 2],
    "max_msgs": [-1, 1, 3, 6],
    "max_bytes": [-1, 150, 400, 1500, 4000],
    "max_age": [0, HOUR, 2 * HOUR],
    "max_msgs_per_subject": [-1, 1, 2, 3],
    "max_msg_size": [-1, 40, 120],
    "discard": ["old", "new"],
    "storage": ["file", "memory"],
    "num_replicas": [0, 1, 1, 3],
    "no_ack": [False, False, True],
    "duplicate_window": [0, HOUR // 4, HOUR],
    "placement": [{"cluster": "X"}, {"tags": ["a"]}, {"preferred": "p"}],
    "compression": lambda c: "s2" if c.view.setup.backend == "file" or c.maybe(0.1) else "none",
    "first_seq": [0, 1, 10, 2**40],
    "subject_transform": lambda c: c.one(
        {"src": f"{c.prefix}.b", "dest": f"{c.prefix}.a"},
        {"src": f"{c.prefix}.*", "dest": f"{c.prefix}.{{{{wildcard(1)}}}}.x"},
        None,
    ),
    "republish": lambda c: c.one(
        {"src": ">", "dest": "again.>"},
        {"src": f"{c.prefix}.*", "dest": "again.{{wildcard(1)}}", "headers_only": True},
        None,
    ),
    "allow_direct": [True, False],
    "mirror_direct": [False, False, True],
    "discard_new_per_subject": [False, True],
    "sealed": [False, False, True],
    "deny_delete": [False, True],
    "deny_purge": [False, True],
    "allow_rollup_hdrs": [True, False],
    "consumer_limits": [{}, {"max_ack_pending": 3}, {"inactive_threshold": HOUR}],
    "allow_msg_ttl": [True, False],
    "subject_delete_marker_ttl": [0, HOUR],
    "allow_msg_counter": [True, False],
    "allow_atomic": [True, False],
    "allow_msg_schedules": [True, False],
    "persist_mode": ["default", "async"],
    "allow_batched": [True, False],
    "metadata": [{}, {"a": "b"}, {"_nats.x": "y"}],
    "pedantic": [True, False],
}

#: fields that are of use only together
_KINDS: list[dict[str, Any]] = [
    {}, {}, {}, {"retention": "interest"}, {"retention": "interest"}, {"retention": "workqueue"},
    {"retention": "workqueue"}, {"allow_msg_counter": True}, {"max_msgs": 5},
    {"max_msgs_per_subject": 2}, {"max_bytes": 500}, {"discard": "new", "max_msgs": 4},
    {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 2},
    {"allow_msg_schedules": True, "allow_msg_ttl": True},
    {"allow_msg_ttl": True, "subject_delete_marker_ttl": HOUR},
]  # fmt: skip
_BUCKET = {"discard": "new", "allow_rollup_hdrs": True, "deny_delete": True, "allow_direct": True}

_ORIGIN_FIELDS: Values = {
    "opt_start_seq": Choices.seq,
    "opt_start_time": Choices.time,
    "filter_subject": Choices.filter,
    "subject_transforms": lambda c: c.one(
        [{"src": f"{c.prefix}.a", "dest": f"{c.prefix}.c"}],
        [{"src": f"{c.prefix}.a", "dest": ""}, {"src": f"{c.prefix}.b.*", "dest": "other.$1"}],
        [{"src": f"{c.prefix}.>", "dest": "other.>"}],
    ),
}

_GET_FIELDS: Values = {
    "seq": Choices.seq,
    "last_by_subj": Choices.filter,
    "next_by_subj": Choices.filter,
    "batch": [1, 2, 5, 100],
    "max_bytes": [1, 60, 300],
    "start_time": Choices.time,
    "multi_last": Choices.filters,
    "up_to_seq": Choices.seq,
    "up_to_time": Choices.time,
    "no_hdr": [True],
}


def create(c: Choices) -> Iterator[Step]:
    c.name = c.one("S", "S", "T", "KV_b")
    config = {"name": c.name, "subjects": [f"{prefix_of(c.name)}.>"]}
    if c.name == "KV_b":
        config |= {**_BUCKET, "max_msgs_per_subject": c.one(1, 1, 3)}
        config |= {"allow_msg_ttl": True, "subject_delete_marker_ttl": HOUR} if c.maybe(0.3) else {}
    else:
        switches = ("allow_direct", "allow_rollup_hdrs", "allow_atomic", "allow_batched")
        config |= {name: True for name in switches if c.maybe(0.6)} | c.one(*_KINDS)
    if c.maybe(0.25):
        config["storage"] = "memory"
    yield api(f"STREAM.CREATE.{c.name}", config | c.fields(STREAM_FIELDS, 3))


def _origin(c: Choices) -> dict[str, Any]:
    origin = {"name": c.name, **c.fields(_ORIGIN_FIELDS, c.one(0, 1, 2))}
    return origin | ({"external": EXTERNAL} if c.account == "B" and c.maybe(0.7) else {})


def copy(c: Choices) -> Iterator[Step]:
    """Create a mirror or a stream with a source, or add or remove a source."""
    origin, name = _origin(c), c.one("M", "X")
    if name in c.streams:
        config = dict(c.streams[name]["config"])
        sources = config.get("sources", [])
        if name == "M":
            config["mirror"] = c.one(origin, None)
        else:
            config["sources"] = c.one([*sources, origin], [*sources, origin], sources[1:], [origin])
        yield api(f"STREAM.UPDATE.{name}", config)
        return
    config = {"mirror": origin} if name == "M" else {"sources": [origin]}
    if name == "X" and c.maybe(0.5):
        config["subjects"] = ["x.>"]
    if c.stream["config"].get("allow_msg_counter") and c.maybe(0.7):
        config["allow_msg_counter"] = True
    c.name = name
    yield api(f"STREAM.CREATE.{name}", {"name": name, **config, **c.fields(STREAM_FIELDS, 2)})


def copy_through_consumer(c: Choices) -> Iterator[Step]:
    """Create a consumer for a mirror or source, and the stream that reads from it."""
    name, consumer = (
        c.one("M", "X"),
        {"name": f"copy{c.number}", "deliver_subject": f"copy.{c.number}"},
    )
    if name in c.streams:
        return
    config = {**consumer, "durable_name": consumer["name"], "ack_policy": "flow_control"}
    yield api(
        f"CONSUMER.CREATE.{c.name}.{config['name']}", {"stream_name": c.name, "config": config}
    )
    if config["name"] in c.stream["consumers"]:
        origin = {"name": c.name, "consumer": consumer}
        fields = {"mirror": origin} if name == "M" else {"sources": [origin]}
        yield api(f"STREAM.CREATE.{name}", {"name": name, **fields})


def update(c: Choices) -> Iterator[Step]:
    config = {"name": c.name, **c.stream["config"], **c.fields(STREAM_FIELDS, 2)}
    if c.maybe(0.4):
        limit = c.one("max_msgs", "max_bytes", "max_msgs_per_subject", "retention", "discard")
        config[limit] = c.value(STREAM_FIELDS[limit])
    yield api(f"STREAM.{'UPDATE' if c.maybe(0.9) else 'CREATE'}.{c.name}", config)


def age(c: Choices) -> Iterator[Step]:
    """Let all messages reach ``max_age``, and then remove that limit."""
    config = c.stream["config"]
    short = {**config, "max_age": SECOND // 10, "duplicate_window": SECOND // 10}
    if config and not config["allow_msg_ttl"] and not config["sealed"]:
        empty = Until((c.name, "state", "messages"), 0)
        yield api(f"STREAM.UPDATE.{c.name}", short, until=empty)
        yield api(f"STREAM.UPDATE.{c.name}", config)


def delete(c: Choices) -> Iterator[Step]:
    yield api(f"STREAM.DELETE.{c.name}")


def purge(c: Choices) -> Iterator[Step]:
    body = c.fields({"filter": Choices.filter, "seq": Choices.seq, "keep": [1, 2, 4]}, 2)
    yield api(f"STREAM.PURGE.{c.name}", body or None)


def delete_message(c: Choices) -> Iterator[Step]:
    yield api(f"STREAM.MSG.DELETE.{c.name}", {"seq": c.seq(), "no_erase": c.maybe(0.5)})


def get(c: Choices) -> Iterator[Step]:
    first = c.one("seq", "last_by_subj", "next_by_subj", "start_time", "multi_last")
    body = {first: c.value(_GET_FIELDS[first]), **c.fields(_GET_FIELDS, 3)}
    if c.maybe(0.15):
        yield api(f"DIRECT.GET.{c.name}.{c.subject()}", c.one(None, None, {"no_hdr": True}))
    elif c.maybe(0.75 if c.stream["config"].get("allow_direct") else 0.1):
        yield api(f"DIRECT.GET.{c.name}", body)
    else:
        yield api(f"STREAM.MSG.GET.{c.name}", body)


def read_all(c: Choices) -> Iterator[Step]:
    """Read the last messages of each stream of the account."""
    for name, stream in sorted(c.streams.items()):
        first, last = stream["state"]["first_seq"], stream["state"]["last_seq"]
        if stream["state"]["messages"]:
            numbers = range(max(first, last - 40), last + 1)
            yield send(*(request(f"STREAM.MSG.GET.{name}", {"seq": seq}) for seq in numbers))


def inquire(c: Choices) -> Iterator[Step]:
    listed = c.fields({"subject": Choices.filter, "offset": [0, 1, 9]}, 2)
    details = {"subjects_filter": Choices.filter, "deleted_details": [True], "offset": [0, 1, 9]}
    subject, body = c.one(
        ("INFO", None),
        ("INFO", None),
        ("STREAM.NAMES", listed),
        ("STREAM.LIST", listed),
        (f"STREAM.INFO.{c.name}", c.fields(details, 3)),
        (f"STREAM.INFO.{c.name}", {"unheard_of": 1}),
        (f"STREAM.LEADER.STEPDOWN.{c.name}", None),
        (f"STREAM.CANCEL_MOVE.{c.name}", None),
        (f"STREAM.PEER.{c.one('REMOVE', 'EVACUATE')}.{c.name}", {"peer": "test"}),
    )
    level = [f"Nats-Required-Api-Level: {c.one(1, 5, 99)}"] if c.maybe(0.1) else []
    yield api(subject, body, *level)


def back_up(c: Choices) -> Iterator[Step]:
    """Make a backup; often replace the stream with it at once."""
    options = {"no_consumers": [True], "chunk_size": [1024], "window_size": [2048], "jsck": [True]}
    body = {"deliver_subject": "backup", **c.fields(options, 2)}
    yield Step("back_up", (request(f"STREAM.SNAPSHOT.{c.name}", body),))
    if c.maybe(0.6):
        yield from restore(c)


def restore(c: Choices) -> Iterator[Step]:
    if (c.account, c.name) in c.view.backups:
        if c.maybe(0.9):
            yield from delete(c)
        yield Step("restore", argument=c.name)
