"""What a full queue refuses shows in the log, in a metric, and in ``/healthz``."""

import sys

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from pubsub.embed import serve
from pubsub.health import work_queue
from pubsub.health.overloads import Bottleneck, OverloadEvent, OverloadLog, Overloads
from pubsub.jetstream.streams import direct
from pubsub.system import requests
from tests.launch.workers.server import running
from tests.monitor.metrics.everything import samples
from tests.mqtt.device import Nats
from tests.support.pages import page, page_text
from tests.support.patience import wait_for


def test_refusals_are_logged_every_ten_seconds_and_shown_for_thirty():
    clock = Clock()
    overloads = Overloads(clock.seconds)
    log = OverloadLog(clock.seconds, "X", overloads, "A", "S")
    with capturedLogs() as events:
        for _ in range(15):
            log.add("pulls", "it refuses")
            clock.advance(1)
    lines = [f"X is overloaded: it refuses ({total} so far)" for total in (1, 11)]
    assert [*map(formatEvent, events)] == lines
    clock.advance(28)
    assert overloads.recent() == [("X is overloaded: it refuses", "A", "S", False)]
    clock.advance(1)
    assert (overloads.recent(), overloads.counts) == ([], {"pulls": 15})


def test_the_causes_of_pauses_are_logged_at_a_limited_rate():
    clock = Clock()
    overloads = Overloads(clock.seconds)
    with capturedLogs() as events:
        for _ in range(15):
            for name in "aabcdefghijkl":
                overloads.slowed(Bottleneck(float, name.upper), None)
            clock.advance(1)
    lines = [f"Publishers are slowed down by {name}" for name in "ABCDEFGHIJ"]
    assert [*map(formatEvent, events)] == lines * 2
    assert (len(overloads.recent()), overloads.counts) == (12, {})


def test_only_the_latest_warnings_are_kept():
    overloads = Overloads(Clock().seconds)
    for number in range(1000):
        overloads.add("pulls", OverloadEvent(str(number)))
    assert [int(each.text) for each in overloads.recent()] == [*range(900, 1000)]


def test_a_server_shows_its_refusals_and_stays_healthy(tmp_path, monkeypatch):
    monkeypatch.setattr(work_queue, "_MAX_BYTES", 0)
    for module in direct, requests:
        monkeypatch.setattr(module, "_MAX_RUNNING", 0)

    with (
        serve(jetstream={"store_dir": str(tmp_path)}, http="127.0.0.1:-1") as server,
        Nats(server.port) as client,
    ):
        client.request("$JS.API.STREAM.CREATE.S", {"name": "S", "allow_direct": True})
        assert "queue_overloaded" not in page_text(server, "healthz")
        client.request("$JS.API.DIRECT.GET.S", {"seq": 1, "batch": 2})
        assert client.request("$SYS.REQ.ACCOUNT.PING.CONNZ")["error"]["code"] == 429
        warnings = page(server, "healthz")["warnings"]
        gets, system = (it for it in warnings if it["condition"] == "queue_overloaded")
        assert (gets["account"], gets["stream"]) == ("$G", "S")
        assert "$G.CONNZ" in system["warning"]
        for each in gets, system:
            assert f"client is 127.0.0.1:{client.socket.getsockname()[1]} - cid:" in each["warning"]
        metrics = samples(page_text(server, "metrics"))["pubsub_queue_refusals_total"]
        for queue, count in ("direct_gets", 1), ("system_requests", 1), ("pulls", 0):
            assert metrics[queue,] == count


@pytest.mark.parametrize(("busy", "end"), [("busy", "client is busy"), ("", "it refuses")])
def test_a_sample_finds_the_busiest_client_and_forgets_it(busy, end):
    clock, traced = Clock(), []
    overloads = Overloads(clock.seconds)
    overloads.identify = lambda account, sender: traced.append(sender) or sender
    log = OverloadLog(clock.seconds, "X", overloads)
    for sender in ["first", busy, busy, "last"] * 1000:
        log.add("pulls", "it refuses", sender=sender)
    assert overloads.recent()[0].text.endswith(end)
    assert len(traced) < 100
    clock.advance(11)
    with capturedLogs() as events:
        log.add("pulls", "it refuses", sender="{next}")
    assert formatEvent(*events).endswith("(4001 so far); the busiest refused client is {next}")


@pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
def test_a_refused_pull_names_its_client_and_no_watcher(tmp_path):
    config = f"""
        http: "127.0.0.1:-1", jetstream {{ store_dir: "{tmp_path}" }}
        accounts {{
            A {{ jetstream: on, users: [{{user: a, password: secret}}]
                 exports: [{{service: "$JS.API.>"}}] }}
            B {{ users: [{{user: b, password: secret}}]
                 imports: [{{service: {{account: A, subject: "$JS.API.>"}}, to: "a.>"}}] }}
        }}
    """

    def warning(stream):
        found = page(server.child, "healthz").get("warnings", ())
        return "".join(each["warning"] for each in found if each.get("stream") == stream)

    with running(tmp_path, config) as server, Nats(server.child.port, "a") as admin:
        server.client(0, **{"user": "a", "pass": "secret"}).run("SUB > 1", "SUB _INBOX.> 2")
        for stream, worker, user, api, inbox, end in [
            ("LOCAL", 0, "a", "$JS.API", "_INBOX.LOCAL.*", 'LOCAL" - "A/user:a"'),
            ("IMPORT", 0, "b", "a", "_INBOX.IMPORT.*", 'IMPORT" - "B/user:b"'),
            ("ELSEWHERE", 1, "a", "$JS.API", "_INBOX.ELSEWHERE.*", 'begins with "_INBOX.ELS"'),
            ("UNKNOWN", 0, "a", "$JS.API", "other", "max_waiting"),
        ]:
            admin.request(f"$JS.API.STREAM.CREATE.{stream}", {"name": stream})
            consumer = {"stream_name": stream, "config": {"durable_name": "c", "max_waiting": 1}}
            assert "error" not in admin.request(f"$JS.API.CONSUMER.CREATE.{stream}.c", consumer)
            client = server.client(worker, **{"user": user, "pass": "secret", "name": stream})
            client.run(f"SUB {inbox} 1")
            client.run(*[f"PUB {api}.CONSUMER.MSG.NEXT.{stream}.c _INBOX.{stream}.1 0", ""] * 3)
            wait_for(lambda stream=stream: warning(stream))
            assert warning(stream).endswith(end)
