"""While DNS does not answer, only those who need a name wait."""

import asyncio
import os
import socket
import sys
from threading import Event

import pytest
from pytest_twisted import ensureDeferred
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, DeferredList
from twisted.internet.error import DNSLookupError
from twisted.internet.threads import deferToThread

from pubsub.logs.levels import Level
from pubsub.logs.server_log import LogSettings, ServerLog
from pubsub.logs.syslog import SyslogAddress, SyslogDestination
from pubsub.runtime import lookups
from pubsub.testing.child import ChildServer
from pubsub.transport.connect import resolve
from pubsub.transport.http_agent import create_agent
from tests.support.patience import PATIENCE, until, wait_for
from tests.telemetry.publishing import _publish
from tests.telemetry.tree import CONFIG


class Dns:
    """Knows the names that end in ``.test``, and answers only while it is up."""

    def __init__(self):
        self.up, self.asked = Event(), []

    def getaddrinfo(self, host, port, *arguments, **keywords):
        if host != "127.0.0.1":
            self.asked.append(host)
            self.up.wait()
            if not host.endswith(".test"):
                raise socket.gaierror(socket.EAI_NONAME, "unknown name")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port))]


@pytest.fixture
def dns(monkeypatch):
    made = Dns()
    monkeypatch.setattr(socket, "getaddrinfo", made.getaddrinfo)
    yield made
    made.up.set()
    wait_for(lambda: not lookups._in_flight)


@pytest.mark.parametrize("user", ["link", "HTTP"])
@ensureDeferred
async def test_lookups_leave_the_threads_for_logins_free(dns, user):
    def begin(host):
        if user == "link":
            return resolve(reactor, host)
        return create_agent(reactor).request(b"GET", f"http://{host}/".encode())

    hosts = [f"n{n}.invalid" for n in range(2 * reactor.getThreadPool().max)]
    waiting = DeferredList([*map(begin, hosts * 3)], consumeErrors=True)
    await until(lambda: len(dns.asked) >= len(hosts))
    assert await deferToThread(str, "free").addTimeout(PATIENCE, reactor) == "free"
    dns.up.set()
    assert {failure.type for _, failure in await waiting} == {DNSLookupError}
    assert sorted(dns.asked) == sorted(hosts)


@ensureDeferred
async def test_lookup_is_shared_but_not_cached(dns):
    cancelled, kept = resolve(reactor, "hub.test"), resolve(reactor, "hub.test")
    cancelled.addErrback(lambda failure: failure.trap(CancelledError)).cancel()
    dns.up.set()
    assert await kept == await resolve(reactor, "hub.test") == ["127.0.0.1"]
    assert dns.asked == ["hub.test"] * 2


def test_lookups_in_flight_are_bounded(dns, monkeypatch):
    monkeypatch.setattr(lookups, "_MAX_IN_FLIGHT", 1)
    first = lookups.look_up("a.test")
    assert "too many" in str(lookups.look_up("b.test").exception(0))
    dns.up.set()
    assert first.result(PATIENCE) == lookups.look_up("b.test").result(PATIENCE)


def test_name_that_cannot_be_encoded_is_an_error():
    assert isinstance(lookups.look_up("a..b").exception(PATIENCE), OSError)


def test_syslog_reconnects_and_reloads_without_waiting_for_dns(dns):
    now = [0.0]
    with socket.socket(type=socket.SOCK_DGRAM) as daemon:
        daemon.bind(("127.0.0.1", 0))
        daemon.settimeout(PATIENCE)
        address = SyslogAddress("udp", "syslog.test", daemon.getsockname()[1])
        url = f"udp://{address.host}:{address.port}"
        dns.up.set()
        log = ServerLog(LogSettings(remote_syslog=url))
        syslog = SyslogDestination(address, "pubsub", None, monotonic=lambda: now[0])
        dns.up.clear()
        log.use(log.open(LogSettings(remote_syslog=url, debug=True)))
        log.close()
        syslog._disconnect()
        syslog.write(Level.INF, "kept")
        lookup = lookups.look_up(address.host)
        dns.up.set()
        lookup.result(PATIENCE)
        # A slow answer serves the next attempt.
        dns.up.clear()
        now[0] += 10
        syslog.write(Level.INF, "later")
        assert daemon.recv(200).endswith(b"kept\n")
        syslog.close()


WITHOUT_DNS = """
import runpy, socket, threading
def getaddrinfo(host, *arguments, real=socket.getaddrinfo, **keywords):
    if host == "hub.test":
        print("looking up", flush=True)
        threading.Event().wait()
    return real(host, *arguments, **keywords)
socket.getaddrinfo = getaddrinfo
runpy.run_module("pubsub", run_name="__main__")
"""


def test_shutdown_waits_for_no_lookup(tmp_path):
    config = 'leafnodes { remotes: [{ url: "nats://hub.test" }] }'
    with ChildServer(tmp_path, config, command=[sys.executable, "-c", WITHOUT_DNS]) as server:
        wait_for(lambda: "looking up" in server.log)
    assert "Server Exiting" in server.log


def test_shutdown_gives_up_the_spans_for_a_collector_without_an_address(tmp_path, monkeypatch):
    for name in [each for each in os.environ if each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    config = CONFIG % ("http://hub.test", "msg_trace: traces")
    with ChildServer(tmp_path, config, command=[sys.executable, "-c", WITHOUT_DNS]) as server:
        asyncio.run(_publish(server.url))
    assert "The last spans are lost" in server.log
