"""A call learns that the JetStream API is overloaded, and an event stream outlasts that."""

from __future__ import annotations

import pytest

from pubsub.testing.child import ChildServer
from tests.http_gateway.caller import GATEWAY, take
from tests.support.overload import Overload
from tests.support.patience import wait_for

CONFIG = """
streams { S {} }, buckets { b {} }
authorization { timeout: 60, users: [
  { user: ann, password: secret }
  { user: una, password: secret, permissions {
      streams { S { read: S } }, buckets { far { read: k } }
      publish { deny: "$JS.API.STREAM.MSG.GET.*" }
  } }
] }
"""


@pytest.fixture
def overload(lab, tmp_path):
    overload = Overload(tmp_path)
    server = ChildServer(tmp_path, GATEWAY + CONFIG, command=overload.command, jetstream=True)
    lab.server = lab.stack.enter_context(server)
    return overload


def test_a_refused_get_has_the_status_429(lab, overload):
    overload.refuse()
    reply = lab.caller("ann")("GET kv/b/k")
    assert (reply.status, reply.headers["Retry-After"]) == (429, "1")
    assert reply.json()["error"]["err_code"] == 10167


def test_the_status_429_of_a_direct_get_is_passed_on(lab, overload):
    """A subscriber answers, since the get of a granted key needs no admission."""
    stream, caller = lab.nats("ann", "$JS.API.DIRECT.GET.KV_far.>"), lab.caller("una")
    caller.begin("GET kv/far/k")
    block = "NATS/1.0 429 Too Many Requests\r\n\r\n"
    head = f"HPUB {stream.receive()[1]} {len(block)} {len(block)}"
    stream.socket.sendall(f"{head}\r\n{block}\r\n".encode())
    assert caller.answer().status == 429


@pytest.mark.parametrize(("kind", "times"), [("consumer_create", 2), ("relay", 4)])
def test_an_event_stream_survives_refusals(lab, overload, kind, times):
    client = lab.nats("ann")
    client.request("S")
    events = lab.caller("una").follow("S/events")
    assert take(events, 1) == [1]
    overload.refuse(f"{kind} S")
    (name,) = client.request("$JS.API.CONSUMER.NAMES.S")["consumers"]
    client.request(f"$JS.API.CONSUMER.DELETE.S.{name}")
    client.request("S")
    wait_for(lambda: len(overload.refused) >= times, "the retries")
    overload.end()
    assert take(events, 1) == [2]
