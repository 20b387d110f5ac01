"""Which messages reach a hook, and what real clients learn of a refusal, with both routers."""

from __future__ import annotations

import asyncio
import json
from contextlib import closing
from types import SimpleNamespace
from urllib.error import HTTPError
from urllib.request import urlopen

import nats
import pytest
from nats.js.errors import APIError

from pubsub.embed import serve
from pubsub.errors import (
    AuthorizationViolation,
    MessageNotStored,
    MessageRefused,
    temporary,
)
from tests.launch.embedding.clients import REFUSED, TRY_AGAIN, log_in
from tests.mqtt.device import Device, LastWill, Nats
from tests.support import ports
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE, wait_for

SCHEDULE = "Nats-Schedule: @every 1h\r\nNats-Schedule-Target: "


class Judge:
    """Refuses the subjects that end in ``METHOD.final``, ``.later`` and ``.broken``."""

    def __init__(self):
        self.seen = []

    def publishing(self, link, subject, reply, headers, payload):
        self.seen.append(subject)
        self._judge(subject, b"publishing", MessageRefused(subject, "no"))
        return True

    def storing(self, account, stream, subject, headers, payload):
        self._judge(subject, b"storing", MessageNotStored("no"))
        return (headers, payload + b"!") if subject.endswith(b"loud") else None

    def _judge(self, subject, method, refusal):
        errors = {b"final": lambda: refusal, b"later": lambda: temporary(refusal)}
        *_, stage, verdict = b"", *subject.split(b".")
        if stage == method:
            raise errors.get(verdict, OSError)()


@pytest.fixture(scope="module", params=["python", "native"])
def router(request):
    return request.param if request.param == "python" else native_backend().name


def site_with(router, *hooks):
    mqtt, http = ports.free_port(), ports.free_port()
    server = serve(
        router=router,
        hooks=hooks,
        jetstream=True,
        streams={"S": {"subjects": ["s.>"], "allow_msg_schedules": True, "storage": "memory"}},
        mqtt={"listen": f"127.0.0.1:{mqtt}", "js_api_timeout": f"{PATIENCE:g}s"},
        http_gateway={"listen": f"127.0.0.1:{http}", "no_tls": True},
    )
    return SimpleNamespace(server=server, mqtt=mqtt, http=http, hook=hooks[0])


@pytest.fixture(scope="module")
def site(router):
    site = site_with(router, Judge())
    with site.server:
        yield site


@pytest.fixture(autouse=True)
def _expect_failures(logged_failures):
    yield
    logged_failures.flush(OSError)


def jetstream_code(site, subject):
    async def publish():
        async with await nats.connect(site.server.url) as client:
            try:
                await client.jetstream().publish(subject, b"x", timeout=PATIENCE)
            except APIError as error:
                return error.code
            return 0

    return asyncio.run(publish())


def mqtt_code(site, version, subject, qos=1, **fields):
    """The reason code; ``None`` if the connection ends without an acknowledgement."""
    with closing(Device(site.mqtt, version)) as device:
        assert device.connect(f"d{version}{qos}", **fields).code == 0
        try:
            return device.publish(subject.replace(".", "/"), qos=qos)
        except ConnectionError:
            return None


def http_status(site, path):
    try:
        with urlopen(f"http://127.0.0.1:{site.http}/v1/{path}", b"x", PATIENCE) as answer:
            return answer.status
    except HTTPError as error:
        with error:
            return error.code


@pytest.mark.parametrize(
    ("subject", "jetstream", "mqtt3", "mqtt5", "http"),
    [
        ("s.good", 0, 0, 0, 200),
        ("s.publishing.final", 400, 0, 0x87, 403),
        ("s.publishing.later", 503, None, 0x80, 503),
        ("s.publishing.broken", 503, None, 0x80, 503),
        ("s.storing.final", 400, 0, 0x80, 400),
        ("s.storing.later", 503, None, 0x80, 503),
        ("s.storing.broken", 503, None, 0x80, 503),
    ],
)
def test_each_protocol_tells_final_from_temporary(site, subject, jetstream, mqtt3, mqtt5, http):
    assert jetstream_code(site, subject) == jetstream
    assert http_status(site, f"store/{subject}") == http
    for version, code in (4, mqtt3), (5, mqtt5):
        assert mqtt_code(site, version, subject) == code
        assert mqtt_code(site, version, subject, qos=2) == code


@pytest.mark.parametrize(("version", "code"), [(4, None), (5, 0x80)])
def test_persistent_session_can_repeat_a_message_with_qos_2(site, version, code):
    assert mqtt_code(site, version, "s.publishing.later", qos=2, clean=False) == code
    site.hook.seen.clear()
    assert mqtt_code(site, version, "s.again", qos=2, clean=False) == 0
    assert site.hook.seen == [b"s.again"]


def test_temporary_refusal_with_qos_0_closes_nothing_and_is_forgotten(site):
    with closing(Device(site.mqtt, 5)) as device:
        device.connect("zero").publish("publishing/later", qos=0)
        assert device.publish("publishing/final") == 0x87


@pytest.mark.parametrize(
    ("verdict", "codes"), [("final", [0, 0x87]), ("later", [3, 0x89]), ("broken", [3, 0x89])]
)
def test_will_that_cannot_be_checked_is_not_dropped(site, verdict, codes):
    for version, code in zip((4, 5), codes, strict=True):
        with closing(Device(site.mqtt, version)) as device:
            assert device.connect("w", will=LastWill(f"publishing/{verdict}")).code == code


@pytest.mark.parametrize(("verdict", "reason"), [("final", "no"), ("broken", "hook Judge failed")])
def test_request_to_a_service_gets_an_error_and_no_answer(site, verdict, reason):
    with Nats(site.server.port) as client:
        client.publish(subject := f"publishing.{verdict}", b"", f"_INBOX.{id(client)}")
        assert client.line() == MessageRefused(subject.encode(), reason).to_bytes()
        client.subscribe("marker")


@pytest.mark.parametrize(("version", "code"), [(4, None), (5, 0x97)])
def test_rate_limit_is_temporary(router, version, code):
    limit = {"plugin": "rate_limit", "options": {"user": {"messages": 0.001}}}
    site = site_with(router, limit)
    with site.server:
        assert jetstream_code(site, "s.a") == 0
        assert jetstream_code(site, "s.a") == 503
        assert mqtt_code(site, version, "s.a") == code
        assert http_status(site, "store/s.a") == 429


@pytest.mark.parametrize(
    ("fault", "answer"),
    [
        (AuthorizationViolation, REFUSED),
        (lambda: temporary(AuthorizationViolation()), TRY_AGAIN),
        (lambda: open("/"), TRY_AGAIN),  # noqa: SIM115
    ],
)
def test_only_an_unmarked_refusal_of_a_connection_is_final(fault, answer):
    with serve(hooks=[SimpleNamespace(connecting=lambda link, identity: fault())]) as server:
        assert log_in(server) == answer


def test_hook_sees_the_final_subject_of_a_message_for_mqtt(site):
    site.hook.seen.clear()
    with Nats(site.server.port) as client:
        assert "error" not in client.request("$MQTT.pub.valve")
        assert client.request("$MQTT.pub.publishing.final")["error"]["code"] == 400
    assert site.hook.seen == [b"valve", b"publishing.final"]
    assert http_status(site, "publish/$MQTT.pub.publishing.final") == 403


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("s.good", None),
        ("s.publishing.final", "no"),
        ("s.storing.final", "no"),
        ("s.a\r\nNats-Schedule-Target: s.b", "a schedule has only one target"),
    ],
)
def test_hook_sees_the_target_of_a_schedule(site, target, reason):
    with Nats(site.server.port) as client:
        answer = client.request("s.plan", 1, SCHEDULE + target)
    assert answer.get("error", {}).get("description") == reason


def test_schedule_is_changed_once_as_its_target_requires(site):
    with Nats(site.server.port) as client:
        for subject in "s.plan", "s.plan.loud":
            seq = client.request(subject, 1, SCHEDULE + "s.loud")["seq"]
            stored = client.request("$JS.API.STREAM.MSG.GET.S", {"seq": seq})
            assert stored["message"]["data"] == "MSE=", json.dumps(stored)  # 1!


@pytest.mark.parametrize("asks", [True, False])
def test_messages_of_a_leaf_node_reach_only_a_hook_that_asks(router, asks):
    def judge(link, subject, reply, headers, payload):
        if payload == b"loud":
            link.write(MessageRefused(subject, "no").to_bytes())
        if payload == b"broken":
            raise OSError
        if payload == b"bad":
            raise MessageRefused(subject, "no")
        return payload != b"loud"

    judge.leaf_nodes = asks
    limit = {"plugin": "rate_limit", "options": {"user": {"messages": 0.001}}}
    address, sent = f"127.0.0.1:{ports.free_port()}", [b"good", b"bad", b"loud", b"broken", b"last"]
    with (
        serve(router=router, hooks=[limit, judge], leafnodes={"listen": address}) as hub,
        Nats(hub.port) as reader,
    ):
        reader.subscribe("a")
        with (
            serve(leafnodes={"remotes": [{"url": f"nats://{address}"}]}) as leaf,
            Nats(leaf.port) as writer,
        ):

            def probe(server):
                return server.router.publish("$G", b"a", b"", b"", b"good")

            wait_for(lambda: leaf.submit(probe).result(), "the interest of the hub")
            for payload in sent[1:]:
                writer.publish("a", payload)
            expected = [b"good", b"last"] if asks else sent
            assert [reader.receive()[3] for _ in expected] == expected
            # the same line again, which the router has cached by now if it may
            for payload in b"last", b"loud", b"end":
                writer.publish("a", payload)
            expected = [b"last", b"end"] if asks else [b"last", b"loud", b"end"]
            assert [reader.receive()[3] for _ in expected] == expected


def test_setting_a_hook_removes_no_other(router):
    first, second, configured = Judge(), Judge(), Judge()

    def seen():
        with Nats(server.port) as client:
            client.publish("a", b"")
            client.subscribe("marker")
        return [len(each.seen) for each in (configured, first, second)]

    with serve(router=router, hooks=[configured]) as server:
        for hook in first, second, second:
            server.submit(lambda it, hook=hook: it.router.set_hook(hook)).result()
        assert seen() == [1, 1, 1]
        server.submit(lambda it: it.router.set_hook(None)).result()
        assert seen() == [2, 1, 1]


def test_header_editor_that_fails_acknowledges_nothing(site):
    def use(editor):
        site.server.submit(lambda it: it.router.set_header_editor("test", editor)).result()

    use(SimpleNamespace(subjects=[b"edited"], markers=[], edit=lambda *_: 1 / 0))
    assert [mqtt_code(site, version, "edited") for version in (4, 5)] == [None, 0x80]
    with Nats(site.server.port) as client:
        client.publish("edited", b"")
        assert client.line() == MessageRefused(b"edited", "a header editor failed").to_bytes()
    use(None)
    assert [mqtt_code(site, version, "edited") for version in (4, 5)] == [0, 0]
