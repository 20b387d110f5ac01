"""Data of restricted users in a simulated cluster."""

from __future__ import annotations

from tests.jetstream.clustered.topologies import _edit, _start

_USER = """{user: a, password: secret,
  permissions { streams { S { read: "S.a.>", consume: [shared, inbox] } }
    publish: "S.>", subscribe: "work" }}, {user: A,"""


def _begin(cluster, **config):
    for each in cluster:
        _edit(each, r"\{user: A,", _USER)
    _start(cluster)
    admin = cluster.client("n1")
    admin.stream(allow_direct=True, **config)
    for subject in ("S.b.1", "S.a.1", "S.a.2", "S.a.3"):
        admin.publish(subject, subject.encode())
    admin.consumer("audit")
    return admin


def _payloads(messages):
    return [each.payload for each in messages if each.payload]
