"""Deny lists on the deliveries of consumers, and traces of refused messages, as in nats-server."""

from __future__ import annotations

import asyncio
import json
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import nats
import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.mqtt.device import Nats
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop

CONFIG = """
jetstream { store_dir: "%s" }
max_payload: 2000
authorization { users: [
  {user: all, password: secret}
  {user: most, password: secret, permissions {subscribe {deny: "S.secret"}}}
  {user: service, password: secret
   permissions {subscribe {deny: "S.secret"}, allow_responses: true}}
] }
"""
SUBJECTS = ["S.first", "S.secret", "S.third", "S.last"]
NAMES = (f"c{number}" for number in count())


@pytest.fixture(scope="module", params=["nats-server", "native", "python"])
def kind(request):
    return request.param


@pytest.fixture(scope="module")
def port(kind, request, tmp_path_factory):
    directory, command = tmp_path_factory.mktemp("refused"), [*OWN_COMMAND, "--router", kind]
    if kind == "nats-server":
        command = [request.getfixturevalue("followed_server")]
    elif kind == "native":
        native_backend()
    with ChildServer(directory, CONFIG % directory, command=command) as server:
        with Nats(server.port, "all") as client:
            config = {"name": "S", "subjects": ["S.*"], "allow_direct": True}
            client.request("$JS.API.STREAM.CREATE.S", config)
            assert [client.request(each)["seq"] for each in SUBJECTS] == [1, 2, 3, 4]
        yield server.port


@pytest.fixture
def login(port):
    with ExitStack() as stack:
        yield lambda user: stack.enter_context(Nats(port, user))


@pytest.mark.parametrize("other", ["S.first", "T.*", "S.*"])
@pytest.mark.parametrize("acks", ["none", "explicit"])
@pytest.mark.parametrize("is_push", [False, True])
def test_deny_list_applies_once_a_subscription_overlaps_it(login, other, acks, is_push):
    worker, name = login("most"), next(NAMES)
    worker.subscribe(other)
    worker.subscribe(name)
    config = {"name": name, "ack_policy": acks, "deliver_subject": name * is_push}
    login("all").request(
        f"$JS.API.CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config}
    )
    if not is_push:
        worker.publish(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", b"100", name)
    expected = [each for each in SUBJECTS if (each, other) != ("S.secret", "S.*")]
    assert [worker.receive()[0] for _ in expected] == expected
    assert login("all").request(f"$JS.API.CONSUMER.DELETE.S.{name}")["success"]


def test_request_may_be_answered_after_such_a_subscription(login):
    service, client = login("service"), login("all")
    service.subscribe("ask")
    client.subscribe("answer")
    client.publish("ask", b"", "answer")
    reply = service.receive()[1]
    service.subscribe("S.*")
    service.publish(reply, b"yes")
    assert client.receive()[3] == b"yes"


@pytest.mark.parametrize("destination", ["_GR_.abcdef.abcdef.x", "$NRG.x"])
def test_reserved_destination_of_a_trace_is_an_error(login, destination):
    client = login("all")
    client.subscribe("x")
    client.publish("x", b"traced", headers=f"Nats-Trace-Dest: {destination}")
    client.publish("x", b"marker")
    assert f'Permissions Violation for Publish to "{destination}"' in client.line().decode()
    assert client.receive()[3] == b"marker"


def test_oversized_message_has_a_report_where_its_publisher_may_publish(login):
    reader = login("all")
    reader.subscribe("reports")
    headers = b"NATS/1.0\r\nNats-Trace-Dest: reports\r\n\r\n"
    for user, error in ("service", b"Permissions"), ("all", b"Maximum Payload"):
        client = login(user)
        client.socket.sendall(b"HPUB %b %d 2001\r\n%b" % (user.encode(), len(headers), headers))
        assert error in client.line()
    report = json.loads(reader.receive()[3])
    (event,) = report["events"]
    assert (event["subj"], event["error"]) == ("all", "maximum payload exceeded")
    assert report["request"]["msgsize"] == 2001


@pytest.mark.parametrize(("patterns", "first"), [([""], b" 404"), (["", "S.last"], b": S.last")])
def test_empty_subject_in_multi_last_matches_nothing(login, patterns, first):
    client = login("all")
    client.subscribe(name := next(NAMES))
    client.publish("$JS.API.DIRECT.GET.S", json.dumps({"multi_last": patterns}).encode(), name)
    assert first in client.receive()[2]


def test_recipe_of_the_manual_limits_a_user_to_one_filter(start, tmp_path):
    page = (Path(__file__).parents[2] / "docs/howto/security/permissions.rst").read_text()
    recipe = page.partition("Its clients")[0].rpartition(":class: config")[2]
    users = recipe.replace("users: [", "users: [{user: all, password: s3cr3t}, ")

    async def read(url):
        admin = await nats.connect(url, user="all", password="s3cr3t")
        await admin.jetstream().add_stream(name="ORDERS", subjects=["orders.>"])
        for subject in "orders.us.1", "orders.eu.1":
            await admin.jetstream().publish(subject)
        user = await nats.connect(url, user="eu", password="s3cr3t", inbox_prefix="_INBOX_eu")
        for wider in {}, {"filter_subject": "orders.>"}, {"filter_subjects": ["orders.>"]}:
            body = json.dumps({"stream_name": "ORDERS", "config": {"name": "eu", **wider}})
            create = "$JS.API.CONSUMER.CREATE.ORDERS.eu.orders.eu.>"
            assert b'"error"' in (await user.request(create, body.encode(), PATIENCE)).data
        pulls = await user.jetstream().pull_subscribe(
            "orders.eu.>", "eu", "ORDERS", inbox_prefix=b"_INBOX_eu."
        )
        (message,) = await pulls.fetch(1, PATIENCE)
        await message.ack_sync(PATIENCE)
        await user.close()
        await admin.close()
        return message.subject

    server = start(f'jetstream {{ store_dir: "{tmp_path}" }}{users}')
    assert asyncio.run(read(server.url)) == "orders.eu.1"
