"""The requests in the life of a stream, for clients outside of its cluster."""

from __future__ import annotations

from collections import Counter

from tests.jetstream.clustered.looking import config

_NOT_FOUND, _UNAVAILABLE, _OFFLINE = 10059, 10008, 10118


def consumer(name="c", **fields):
    return {"stream_name": "S", "config": {"durable_name": name, **fields}}


def life(replicas):
    """The changes in the life of a stream, and their error codes."""
    stream = config(num_replicas=replicas, placement={"cluster": ""})
    return [
        ("CONSUMER.DELETE.S.c", None, _NOT_FOUND),
        ("STREAM.CREATE.S", stream, 0),
        ("STREAM.CREATE.S", stream, 0),
        ("STREAM.UPDATE.S", stream | {"max_msgs": 5}, 0),
        ("CONSUMER.CREATE.S.c", consumer(), 0),
        ("CONSUMER.PAUSE.S.c", None, 0),
        ("STREAM.PURGE.S", None, 0),
        ("STREAM.MSG.DELETE.S", {"seq": 9}, 10057),
        ("STREAM.LEADER.STEPDOWN.S", None, 0),
        ("CONSUMER.DELETE.S.c", None, 0),
        ("STREAM.DELETE.S", None, 0),
        ("STREAM.DELETE.S", None, _NOT_FOUND),
    ]


def once(replicas):
    return [[it[2]] for it in life(replicas)], Counter(it[0] for it in life(replicas))


def step_down(remote, of="S", **body):
    api, account = (f"STREAM.LEADER.STEPDOWN.{of}", "A") if of else ("META.LEADER.STEPDOWN", "SYS")
    return remote.cluster.client("n1", account).request(api, body or None)
