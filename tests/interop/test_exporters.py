"""The programs that read nats-server's figures for Prometheus find the same in this server.

They are searched for in the environment variables NATS_EXPORTER and NATS_SURVEYOR and on PATH
(``go install github.com/nats-io/prometheus-nats-exporter@latest`` and
``go install github.com/nats-io/nats-surveyor@latest``).
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.error import URLError
from urllib.request import urlopen

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.monitored_system import PlainClient, running
from tests.monitor import strangers
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

pytestmark = [pytest.mark.interop, pytest.mark.slow]

#: The names of metrics with their labels.
Series = set[str]

_STREAMS = """
server_name: a
http: "127.0.0.1:-1"
jetstream { store_dir: "%s" }
accounts {
  A { users: [ { user: a, password: p } ], jetstream: enabled }
  SYS { users: [ { user: sys, password: p } ] }
}
system_account: SYS
"""
#: Series about the exporter itself, not about servers.
_OWN = re.compile(r"#|(?:go|process|promhttp)_")
#: What differs from run to run: ids of connections and servers, and ports.
_VARIABLE = re.compile(r'(?<=")(?:[0-9]+|N[A-Z2-7]{55})(?=")|(?<=127\.0\.0\.1:)[0-9]+')


@contextmanager
def exporter(command: Sequence[str], port: int) -> Iterator[Callable[[], Series]]:
    """Run an exporter, and return the function that reads its page."""
    process = subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )

    def read() -> Series:
        try:
            with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=PATIENCE) as answer:
                return series(answer.read().decode())
        except URLError:
            assert process.poll() is None, process.communicate()[0]
            return set()

    try:
        yield read
    finally:
        process.kill()
        process.communicate()


def series(page: str) -> Series:
    """Return the lines of a page without their values."""
    lines = (line.rpartition(" ")[0] for line in page.splitlines() if not _OWN.match(line))
    return {_VARIABLE.sub("*", line) for line in lines}


@pytest.fixture(scope="module")
def clusters(
    followed_server: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Sequence[Sequence[ChildServer]]]:
    """Equal systems of this server and of nats-server, with all kinds of links."""
    with ExitStack() as stack:
        systems = [
            stack.enter_context(running(tmp_path_factory.mktemp("system"), command))
            for command in (OWN_COMMAND, [followed_server])
        ]
        # the leaf node has a system account of its own
        yield [[system.servers[name] for name in ("a1", "a2", "b1")] for system in systems]


@pytest.fixture(scope="module")
def streams(
    followed_server: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Sequence[Sequence[ChildServer]]]:
    """The same for single servers, each with a stream that has a consumer."""
    with ExitStack() as stack:
        servers = []
        for command in (OWN_COMMAND, [followed_server]):
            directory = tmp_path_factory.mktemp("streams")
            server = ChildServer(directory, _STREAMS % directory, command=command)
            servers.append([stack.enter_context(server)])
            fill(server)
        yield servers


def fill(server: ChildServer) -> None:
    """Create a stream with a message and a consumer."""
    client = PlainClient(server.port, "a")
    consumer = {"durable_name": "c", "ack_policy": "explicit"}
    for subject, body in (
        ("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]}),
        ("$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": consumer}),
        ("s", {}),
    ):
        assert b'"error"' not in client.answer_to(subject, json.dumps(body)).payload
    client.close()


@contextmanager
def proxy(url: str) -> Iterator[str]:
    """Return the URL of a proxy, whose callers count as other machines."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            code, _, text = strangers.read(url + self.path, **strangers.PROXIED)
            self.send_response_only(code)
            self.end_headers()
            self.wfile.write(text.encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def exported(servers: Sequence[ChildServer], url: str = "") -> Series:
    """Return what prometheus-nats-exporter finds on the pages of the first server, which has all
    kinds of links."""
    port = free_port()
    command = [
        program("NATS_EXPORTER", "prometheus-nats-exporter"), "-a", "127.0.0.1", "-p", str(port),
        "-varz", "-connz_detailed", "-routez", "-gatewayz", "-leafz", "-subz", "-healthz",
        "-accstatz", "-accountz", "-jsz", "all",
        "-use_internal_server_name", url or servers[0].http_url,
    ]  # fmt: skip
    with exporter(command, port) as read:
        wait_for(lambda: any("gnatsd_varz_connections{" in each for each in read()), "the figures")
        return read()


def exported_from_afar(servers: Sequence[ChildServer]) -> Series:
    """The same on another machine, for which this server leaves out users and subjects."""
    with proxy(servers[0].http_url) as url:
        return exported(servers, url)


def surveyed(servers: Sequence[ChildServer]) -> Series:
    """Return what nats-surveyor finds with requests in the system account."""
    port = free_port()
    command = [
        program("NATS_SURVEYOR", "nats-surveyor"), "--addr", "127.0.0.1", "--port", str(port),
        "--servers", servers[0].url, "--user", "sys", "--password", "p",
        "--count", str(len(servers)), "--accounts", "--accounts-detailed", "--gatewayz",
        "--jsz", "all", "--timeout", "30s", "--server-discovery-timeout", "30s",
    ]  # fmt: skip
    with exporter(command, port) as read:
        wait_for(
            lambda: any("nats_core_connection_count{" in each for each in read()), "the figures"
        )
        return read()


@pytest.mark.parametrize("read", [exported, exported_from_afar, surveyed])
@pytest.mark.parametrize("system", ["clusters", "streams"])
def test_metrics_and_labels_are_those_of_nats_server(
    read: Callable[[Sequence[ChildServer]], Series],
    system: str,
    request: pytest.FixtureRequest,
) -> None:
    ours, theirs = map(read, request.getfixturevalue(system))
    assert len(theirs) > 100
    assert ours == theirs
