"""What any plugin can reach: several roles, metrics, health conditions and sessions."""

from __future__ import annotations

import json
import socket
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import timedelta

import pytest
import pytest_twisted
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram
from prometheus_client.parser import text_string_to_metric_families
from twisted.internet.defer import Deferred
from zope.interface import alsoProvides, implementer
from zope.interface.verify import verifyObject

from pubsub import plugins
from pubsub.config.build import configure
from pubsub.embed import serve
from pubsub.errors import (
    AuthenticationFailed,
    ClosedState,
    PubSubError,
    UserAuthenticationRevoked,
)
from pubsub.interfaces import (
    HealthCheck,
    HealthCondition,
    IAuthenticator,
    IClientObserver,
    Identity,
    IHeaderEditor,
    IMessageHook,
    IMetricsSource,
    IReportingPart,
    IServerAccess,
)
from pubsub.jetstream.streams.config import FILE
from pubsub.monitor.metrics import plugins as plugin_metrics
from pubsub.monitor.metrics.page import GROUPS
from pubsub.monitor.public import health_text
from pubsub.parts.access import ServerAccess
from pubsub.parts.part import ServerPart
from pubsub.parts.plugin_extras import PluginExtras
from pubsub.parts.plugins import PluginParts
from pubsub.plugin_support import threads as plugin_threads
from pubsub.service import PubSubService
from pubsub.testing.child import ChildServer
from tests.launch.embedding.clients import PONG, REFUSED, connected, log_in
from tests.support.pages import response
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port
from tests.support.reactor_peer import connect

DOWN = HealthCondition("guard_down", (HealthCheck.READINESS, HealthCheck.ALERT), "", "Wake it.")
SLOW = HealthCondition("guard_slow", (), "", "Wait.")
PATIENT = {"timeout": PATIENCE}


@dataclass
class Settings:
    idle: timedelta


@implementer(IAuthenticator, IMessageHook, IClientObserver, IMetricsSource, IReportingPart)
class Guard(ServerPart):
    name, required, is_busy = "guard", True, False

    def __init__(self, options=None, server=None):
        self.options, self.server = options, server
        self.calls, self.found = [], []
        self.registry = CollectorRegistry()
        self.logins = Counter("guard_logins", "Logins.", ["user"], registry=self.registry)

    def authenticate(self, attempt):
        if (user := attempt.connect.get("user")) not in ("ann", "bob"):
            raise AuthenticationFailed("unknown")
        self.logins.labels(user).inc()
        return Identity(user)

    def publishing(self, link, subject, reply, headers, payload):
        self.calls.append(subject)
        return True

    def client_connected(self, client):
        self.calls.append(f"+{client.identity.user}")

    def client_disconnected(self, client):
        self.calls.append(f"-{client.identity.user}")

    def client_refused(self, client, fault):
        self.calls.append(fault.wire)

    def collect(self):
        return self.registry.collect()

    def problems(self):
        return self.found

    def start(self):
        self.calls.append("start")

    async def stop(self):
        self.calls.append("stop")


class GuardPlugin:
    options_type = Settings

    def create(self, options, server):
        return Guard(options, server)


PART = 'parts: [ { plugin: guard, options { idle: "10m" } } ]\n'
LOGINS, HOOKS = "authorization { plugin: guard }\n", "hooks: [ guard ]\n"


@pytest.fixture
def config(monkeypatch, tmp_path):
    """A file for a server that finds the plugin, which is registered once."""
    plugin = plugins.LazyServerPartPlugin("guard", f"{__name__}:GuardPlugin")
    monkeypatch.setattr(plugins, "_has_others", lambda folder: False)
    monkeypatch.setattr("twisted.plugins.pubsub_plugin.guard", plugin, raising=False)
    return tmp_path / "server.conf"


def guarded(guard, **options):
    return serve(
        parts=[guard], authenticators=[guard], hooks=[guard], authorization=PATIENT, **options
    )


def call(server, function):
    return server.submit(function).result()


def samples(server, name):
    families = [*text_string_to_metric_families(response(server, "/metrics")[1])]
    assert len({each.name for each in families}) == len(families)
    return [each for family in families for each in family.samples if each.name == name]


def publish(server, subject):
    with connected(server, user="ann") as client:
        client.send(b"PUB %b 0\r\n\r\nPING\r\n" % subject)
        assert [client.readline(), client.readline()] == [PONG, PONG]


# one object


@pytest.mark.parametrize("logins", [LOGINS, "authorization { plugins: [guard] }\n"])
def test_one_object_has_all_roles_through_a_reload(config, logins):
    config.write_text(PART + logins + HOOKS)
    with serve(config) as server:
        guard = call(server, lambda inner: inner.part("guard"))
        assert guard.options == Settings(timedelta(minutes=10))
        assert verifyObject(IServerAccess, guard.server)
        for subject in (b"before", b"after"):
            assert log_in(server, user="eve") == REFUSED
            publish(server, subject)
            wait_for(lambda: guard.calls[-1] == "-ann")
            call(server, lambda inner: inner.reload())
    refused = "Authorization Violation"
    visits = [refused, "+ann", b"before", "-ann", refused, "+ann", b"after", "-ann"]
    assert guard.calls == ["start", *visits, "stop"]


@pytest.mark.parametrize(("text", "option"), [(HOOKS, "authorization"), (LOGINS, "hooks")])
def test_declared_role_is_never_left_out(config, text, option):
    message = rf"server.conf:1:\d+: the part 'guard' is .* name it in {option}"
    config.write_text(PART + text)
    with pytest.raises(PubSubError, match=message):
        serve(config).start()
    config.write_text(PART + LOGINS + HOOKS)
    with serve(config) as server:
        config.write_text(PART + text)
        with pytest.raises(PubSubError, match=message):
            call(server, lambda inner: inner.reload())
        assert log_in(server, user="eve") == REFUSED


@pytest_twisted.ensureDeferred
async def test_service_takes_the_objects_of_serve():
    class Check:
        stops = 0

        async def authenticate(self, attempt):
            return Identity("eve") if attempt.connect.get("user") == "eve" else None

        def stop(self):
            self.stops += 1

    def read():
        # Alone, this configuration would admit clients without credentials.
        text = b'listen: "127.0.0.1:-1", accounts { $SYS { users: [{user: a, password: b}] } }'
        return configure(path="x", read_file=lambda _: text, environ={}).options

    check, seen, part = Check(), [], ServerPart()
    limit = {"plugin": "rate_limit", "options": {"user": {"messages": 1000}}}
    hooks = [lambda link, subject, *rest: seen.append(subject) or True, limit]
    service = PubSubService(
        read(), authenticators=[check], hooks=hooks, parts=[part], read_options=read
    )
    service.startService()
    try:
        service.server.reload()
        assert service.server.part("part") is part
        stranger, eve = [await connect("127.0.0.1", service.server.port) for _ in range(2)]
        stranger.transport.write(b"CONNECT {}\r\nPING\r\n")
        await stranger.until(REFUSED)
        eve.transport.write(b'CONNECT {"user":"eve"}\r\nPUB a 0\r\n\r\nPING\r\n')
        await eve.until(PONG)
        assert [each.identity.user for each in service.server.access.sessions()] == ["eve"]
        assert (seen, check.stops) == ([b"a"], 0)
    finally:
        await service.stopService()
    assert check.stops == 1


def test_hook_edits_headers_until_a_reload_removes_it(config, monkeypatch):
    @implementer(IHeaderEditor)
    class Marker:
        subjects, markers = [b"a"], []

        def edit(self, sender, subject, headers):
            return b"NATS/1.0\r\nA: b\r\n\r\n"

    def first_line():
        with connected(server, headers=True) as client:
            client.send(b"SUB a 1\r\nPUB a 0\r\n\r\n")
            return [client.readline(), client.readline()][1]

    monkeypatch.setattr(GuardPlugin, "create", lambda *arguments: Marker())
    plugin = plugins.LazyMessageHookPlugin("marker", f"{__name__}:GuardPlugin")
    monkeypatch.setattr("twisted.plugins.pubsub_plugin.marker", plugin, raising=False)
    text = 'hooks: [{ plugin: marker, options { idle: "1s" } }]'
    config.write_text(text)
    with serve(config) as server:
        assert first_line().startswith(b"HMSG a")
        config.write_text("hooks: []")
        call(server, lambda inner: inner.reload())
        assert first_line().startswith(b"MSG a")
        config.write_text(text)
        Marker.subjects = [b"a..b"]
        with pytest.raises(PubSubError, match="valid subjects"):
            call(server, lambda inner: inner.reload())


# metrics


def test_metrics_of_two_plugins_share_the_page():
    first, second = Guard(), Guard()
    Histogram("guard_seconds", "Waits.", registry=first.registry).observe(2)
    many = Gauge("guard_many", "More than one piece.", ["n"], registry=first.registry)
    for number in range(300):
        many.labels(number).set(number)
    second.logins.labels("\udcff\n").inc(5)
    both = [first, second]
    with serve(
        parts=both, authenticators=both, hooks=both, http_port=-1, server_name="s"
    ) as server:
        assert log_in(server, user="ann") == PONG
        assert [(each.labels, each.value) for each in samples(server, "guard_logins_total")] == [
            ({"server_id": "s", "plugin": "Guard", "user": "ann"}, 1),
            ({"server_id": "s", "plugin": "Guard#2", "user": "?\n"}, 5),
        ]
        assert [each.value for each in samples(server, "guard_many")] == [*range(300)]
        assert [each.value for each in samples(server, "guard_seconds_sum")] == [2]


def test_store_has_metrics_too():
    def declare(inner):
        store = inner.jetstream.stores[FILE]
        alsoProvides(store, IMetricsSource)
        store.collect = Gauge("store_pages", "Pages.", registry=None).collect

    with serve(jetstream={"backend": "sqlite"}, http_port=-1) as server:
        assert samples(server, "store_pages") == []
        call(server, declare)
        assert [each.labels["plugin"] for each in samples(server, "store_pages")] == ["sqlite"]


def test_names_of_the_server_are_reserved():
    names = [metric.name for group in GROUPS for metric in group.metrics]
    assert [name for name in names if not name.startswith(plugin_metrics._RESERVED)] == []


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
@pytest.mark.parametrize(("hooks", "workers"), [("[gauged]", ["0", "1"]), ("[]", ["0"])])
def test_metrics_come_from_each_worker_with_the_plugin(tmp_path, monkeypatch, hooks, workers):
    folder = tmp_path / "twisted" / "plugins"
    folder.mkdir(parents=True)
    (folder / "gauged_plugin.py").write_text(f"FLAG = ''\n{_GAUGED}")
    monkeypatch.setattr(sys, "path", [*sys.path, str(tmp_path)])
    config = f"workers: 2, http_port: -1, parts: [gauged], hooks: {hooks}"
    with ChildServer(tmp_path, config) as server:
        wait_for(lambda: len(samples(server, "gauged_pid")) >= len(workers), "the workers")
        found = samples(server, "gauged_pid")
    assert sorted(each.labels["worker"] for each in found) == workers
    assert len({each.value for each in found}) == len(workers)


_GAUGED = """
import os
from prometheus_client.core import GaugeMetricFamily
from zope.interface import implementer
from pubsub.interfaces import HealthCheck, HealthCondition, IMetricsSource, IReportingPart
from pubsub.parts.part import ServerPart
from pubsub.plugins import LazyServerPartPlugin

DOWN = HealthCondition("down", (HealthCheck.ALERT,), "", "Wake it.")

@implementer(IMetricsSource, IReportingPart)
class Gauged(ServerPart):
    def problems(self):
        return [DOWN.problem("asleep")] * os.path.exists(FLAG)

    def collect(self):
        yield GaugeMetricFamily("gauged_pid", "", os.getpid())
        yield GaugeMetricFamily("gauged_limit", "", float("inf"))

    def publishing(self, link, subject, reply, headers, payload):
        return True

class Plugin:
    def create(self, options, server):
        return Gauged()

plugin = LazyServerPartPlugin("gauged", __name__ + ":Plugin")
"""


# health


def test_own_condition_fails_its_checks_and_shows_its_remedy():
    guard = Guard()
    with guarded(guard, http_port=-1) as server:
        assert [response(server, each.path)[0] for each in HealthCheck] == [200] * 4
        guard.found = [DOWN.problem("asleep"), SLOW.problem("yawning")]
        assert [response(server, each.path)[0] for each in HealthCheck] == [200, 503, 200, 503]
        page = json.loads(response(server, "/healthz?details=true")[1])
        (error,), (warning,) = page["errors"], page["warnings"]
        assert (error["error"], error["remedy"]) == ("asleep", "Wake it.")
        assert error["condition"] == "guard_down"
        assert warning["condition"] == "guard_slow"
        counted = samples(server, "pubsub_health_conditions")
        assert {s.labels["condition"] for s in counted if s.value} == {"guard_down", "guard_slow"}
    assert "asleep" not in health_text("guard_down", "asleep")


@pytest.mark.parametrize("slip", ["raises", "one check", "reserved name"])
def test_failing_plugin_leaves_the_pages_working(slip, logged_failures):
    guard = Guard()
    with guarded(guard, http_port=-1) as server:
        if slip == "reserved name":
            Gauge("pubsub_info", "Taken.", registry=guard.registry)
        else:
            guard.found = None if slip == "raises" else [DOWN._replace(fails="a").problem("x")]
        assert len(samples(server, "pubsub_info")) == 1
        code, text = response(server, "/healthz")
        assert (code, json.loads(text)["condition"]) == (503, "part_failed")
    assert logged_failures.flush()


def _fail(*arguments):
    raise OSError("secret")


def _silent(*arguments):
    return Deferred()


@pytest.mark.parametrize(
    ("method", "body", "text"),
    [
        ("publishing", _fail, "hook Odd has failed"),
        ("connecting", _fail, "hook Odd has failed"),
        ("authenticate", _fail, "authenticator Odd has failed"),
        ("authenticate", _silent, "authenticator Odd did not answer within 0.05 seconds"),
        ("edit", _fail, "a header editor has failed"),
        ("threads", None, "the threads of plugin Odd have 0 waiting calls"),
    ],
)
def test_failing_check_is_a_warning(method, body, text, monkeypatch, logged_failures):
    def warnings():
        code, page = response(server, "/healthz")
        assert code == 200
        return [
            (each["condition"], each["warning"]) for each in json.loads(page).get("warnings", ())
        ]

    def overload(inner):
        monkeypatch.setattr(plugin_threads, "MAX_WAITING", 0)
        inner.access.for_plugin("Odd").defer_to_thread(int).addErrback(lambda _: None)

    odd = type("Odd", (Guard,), {method: body, "subjects": [b"a"], "markers": []})()
    if method == "edit":
        alsoProvides(odd, IHeaderEditor)
    with guarded(odd, http_port=-1) as server:
        assert warnings() == []
        if method == "threads":
            call(server, overload)
        elif body is _silent:
            call(server, lambda inner: setattr(inner.context.authenticator, "_limit", 0.05))
        with socket.create_connection((server.host, server.port), PATIENCE) as client:
            client.sendall(b'CONNECT {"user":"ann"}\r\nPUB a 0\r\n\r\n')
            wait_for(warnings, "the warning")
        assert warnings() == [("plugin_failed", text)]
    logged_failures.flush(OSError)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
def test_conditions_of_further_workers_come_and_go(tmp_path, monkeypatch):
    def errors():
        page = json.loads(response(server, "/healthz?details=true")[1])
        return {(each["error"], each["remedy"]) for each in page.get("errors", ())}

    folder, flag = tmp_path / "twisted" / "plugins", tmp_path / "down"
    folder.mkdir(parents=True)
    (folder / "gauged_plugin.py").write_text(f"FLAG = {str(flag)!r}\n{_GAUGED}")
    monkeypatch.setattr(sys, "path", [*sys.path, str(tmp_path)])
    config = "workers: 2, http_port: -1, parts: [gauged], hooks: [gauged]"
    with ChildServer(tmp_path, config) as server:
        flag.touch()
        wait_for(lambda: errors() == {("asleep", "Wake it."), ("worker 1: asleep", "Wake it.")})
        flag.unlink()
        wait_for(lambda: not errors())


def test_async_observer_is_refused():
    class Late(Guard):
        async def client_disconnected(self, client):
            """Would never run."""

    with pytest.raises(PubSubError, match="client_disconnected cannot be async"):
        guarded(Late()).start()


# sessions

MQTT_LOGIN = b"\x10\x15\x00\x04MQTT\x04\xc2\x00\x00\x00\x01d\x00\x03ann\x00\x01p"


@pytest.mark.parametrize("no_system_account", [False, True])
@pytest.mark.parametrize("is_silent", [False, True])
def test_sessions_of_each_kind_are_listed_closed_and_seen_to_end(no_system_account, is_silent):
    guard, leaf_port = Guard(), free_port()
    with_mqtt = {"jetstream": True, "server_name": "s", "mqtt": {"listen": "127.0.0.1:-1"}}
    options = {"no_system_account": True} if no_system_account else with_mqtt

    def users(user=None):
        return call(server, lambda inner: [s.identity.user for s in inner.access.sessions(user)])

    def close(inner):
        for each in inner.access.sessions("ann"):
            each.close(ClosedState.KICKED) if is_silent else each.fault(UserAuthenticationRevoked())

    with ExitStack() as stack:
        server = stack.enter_context(guarded(guard, leafnodes={"port": leaf_port}, **options))
        # one that has not logged in
        stack.enter_context(socket.create_connection((server.host, server.port), PATIENCE))
        ann, bob = (stack.enter_context(connected(server, user=each)) for each in ("ann", "bob"))
        url = f"nats://ann:p@127.0.0.1:{leaf_port}"
        remotes = {"remotes": [{"url": url}], "reconnect": 3600}
        stack.enter_context(serve(leafnodes=remotes))
        count = 2
        if "mqtt" in options:
            host, _, port = server.mqtt_url.partition("://")[2].rpartition(":")
            device = stack.enter_context(socket.create_connection((host, int(port)), PATIENCE))
            device.sendall(MQTT_LOGIN)
            assert device.recv(4) == b"\x20\x02\x00\x00"
            count += 1
        wait_for(lambda: users("ann") == ["ann"] * count and users("bob") == ["bob"])
        assert sorted(users()) == ["ann"] * count + ["bob"]
        call(server, close)
        assert users() == ["bob"]
        assert (guard.calls.count("+ann"), guard.calls.count("-ann")) == (count, count)
        assert (b"User Authentication Revoked" in ann.read()) != is_silent
        assert bob.readline() == PONG
        assert "mqtt" not in options or device.recv(1) == b""


def test_failing_observer_disturbs_no_client_and_no_other_plugin(logged_failures):
    class Broken(Guard):
        def client_connected(self, client):
            raise RuntimeError("broken")

    both = [Broken(), Guard()]
    with serve(authenticators=both, hooks=both, parts=both, authorization=PATIENT) as server:
        assert log_in(server, user="ann") == PONG
    assert both[1].calls.count("+ann") == 1
    assert logged_failures.flush()


# negative controls


def _sessions_with_strangers(self, user=None):
    return [each for each in self.connections() if user in (None, each.identity.user)]


@pytest.mark.parametrize(
    ("owner", "name", "fault", "test"),
    [
        (PluginExtras, "collect", lambda *_: (), test_metrics_of_two_plugins_share_the_page),
        (
            PluginExtras,
            "problems",
            lambda *_, own: [],
            test_own_condition_fails_its_checks_and_shows_its_remedy,
        ),
        (
            PluginExtras,
            "client_disconnected",
            lambda *_: None,
            lambda: test_sessions_of_each_kind_are_listed_closed_and_seen_to_end(True, False),
        ),
        (
            ServerAccess,
            "sessions",
            _sessions_with_strangers,
            lambda: test_sessions_of_each_kind_are_listed_closed_and_seen_to_end(True, False),
        ),
    ],
    ids=["metrics", "conditions", "ends of sessions", "sessions"],
)
def test_control_is_noticed(monkeypatch, owner, name, fault, test):
    monkeypatch.setattr(owner, name, fault)
    with pytest.raises(AssertionError):
        test()


def test_without_the_check_of_roles_anybody_logs_in(config, monkeypatch):
    monkeypatch.setattr(PluginParts, "prepare", lambda self, options: None)
    config.write_text(PART + HOOKS)
    with serve(config) as server:
        assert log_in(server, user="eve") == PONG
