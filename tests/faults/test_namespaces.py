"""Network partitions: packets are dropped without notice.

Each server has a network namespace of its own, and a router between them drops packets. This
requires Linux, its program ``ip`` and the permission to use it; otherwise, the tests are skipped.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.faults.ears import Ears, publish
from tests.support.patience import wait_for
from tests.support.servers import Cluster, Processes, Server

pytestmark = pytest.mark.slow

#: A network that is reserved for benchmarks (RFC 2544), so it is not in use.
NETWORK = "198.18"
SOON, NEVER = "ping_max: 2", "ping_max: 1000"


class Namespaces:
    """A namespace for each server, and one that routes between them and to the tests."""

    def __init__(self, names: str) -> None:
        self._prefix = f"pubsub{os.getpid() % 10000}"
        self._names = names
        self._dropped: list[list[str]] = []

    def of(self, name: str) -> str:
        """Return the name of a server's namespace."""
        return f"{self._prefix}{name}"

    def address(self, name: str) -> str:
        """Return the address of a server."""
        return f"{NETWORK}.{self._names.index(name) + 1}.2"

    def make(self) -> None:
        """Create the namespaces.

        :raises subprocess.CalledProcessError: this machine does not allow it.
        """
        middle = self.of("0")
        _ip("netns", "add", middle)
        _ip("netns", "exec", middle, sys.executable, "-c", _FORWARD)
        self._join("", middle, 0)
        _ip("route", "add", f"{NETWORK}.0.0/16", "via", f"{NETWORK}.0.1")
        for number, name in enumerate(self._names, 1):
            _ip("netns", "add", self.of(name))
            _ip("-n", self.of(name), "link", "set", "lo", "up")
            self._join(self.of(name), middle, number)
            _ip("-n", self.of(name), "route", "add", "default", "via", f"{NETWORK}.{number}.1")

    def _join(self, namespace: str, middle: str, number: int) -> None:
        """Connect a namespace to the router; ``""`` is that of the tests."""
        here = ("-n", namespace) if namespace else ()
        end, far = f"{self._prefix}{number}", f"{self._prefix}r{number}"
        _ip(*here, "link", "add", end, "type", "veth", "peer", "name", far, "netns", middle)
        for where, what, host in ((here, end, 2), (("-n", middle), far, 1)):
            _ip(*where, "address", "add", f"{NETWORK}.{number}.{host}/24", "dev", what)
            _ip(*where, "link", "set", what, "up")

    def drop(self, source: str, target: str) -> None:
        """Drop packets from one server to another."""
        rule = ["from", self.address(source), "to", self.address(target), "blackhole"]
        _ip("-n", self.of("0"), "rule", "add", *rule)
        self._dropped.append(rule)

    def heal(self) -> None:
        """Deliver all packets again."""
        while self._dropped:
            _ip("-n", self.of("0"), "rule", "del", *self._dropped.pop())

    def remove(self) -> None:
        """Remove all namespaces, including their interfaces and routes."""
        for name in ("0", *self._names):
            subprocess.run(["ip", "netns", "del", self.of(name)], capture_output=True, check=False)


_FORWARD = "open('/proc/sys/net/ipv4/ip_forward', 'w').write('1')"


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True, capture_output=True, timeout=30)


def start_in(namespaces: Namespaces, place: str, site: Processes, name: str, config: str) -> Server:
    """Start a server in the namespace ``place``."""
    address = namespaces.address(place)
    command = ["ip", "netns", "exec", namespaces.of(place), *OWN_COMMAND]
    server = site.add(name, config, args=["-a", address], command=command, host=address)
    return site.enter_context(server)


@pytest.fixture
def namespaces() -> Iterator[Namespaces]:
    """Creates namespaces for three servers; skips the test if this is not possible."""
    if not sys.platform.startswith("linux") or shutil.which("ip") is None:
        pytest.skip("network namespaces need Linux and its ip: apt-get install iproute2")
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root: run as root")
    made = Namespaces("abc")
    with _alone():
        yield from _made(made)


@contextmanager
def _alone() -> Iterator[None]:
    """Lock the network, since all processes that run tests share it."""
    import fcntl

    with (Path(tempfile.gettempdir()) / "pubsub-namespaces.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _made(made: Namespaces) -> Iterator[Namespaces]:
    try:
        try:
            made.make()
        except (subprocess.SubprocessError, OSError) as error:
            stderr = getattr(error, "stderr", b"") or b""
            pytest.skip(
                "network namespaces need CAP_SYS_ADMIN (docker run --privileged): "
                f"{error} {stderr.decode(errors='replace')}"
            )
        yield made
    finally:
        made.remove()


@pytest.fixture
def far_cluster(namespaces: Namespaces, tmp_path: Path) -> Iterator[Cluster]:
    """A cluster whose members the test starts."""
    with Cluster(tmp_path) as made:
        yield made


#: dropped directions: one server is isolated, or only one direction between two is interrupted
CUTS: dict[str, list[tuple[str, str]]] = {
    "one is cut off": [("a", "c"), ("c", "a"), ("b", "c"), ("c", "b")],
    "one is not heard by another": [("a", "b")],
}


@pytest.mark.parametrize("cut", CUTS)
def test_partitioned_cluster_heals(
    namespaces: Namespaces, far_cluster: Cluster, ears: Ears, kind: str, cut: str
) -> None:
    """Servers that still reach each other stay a cluster; afterwards all are one again."""
    cluster = far_cluster
    for name in "abc":
        address = namespaces.address(name)
        urls = [f"nats-route://{namespaces.address(other)}:6222" for other in "ab" if other < name]
        config = f"""
            server_name: {name}, router: {kind}, http: "{address}:8222"
            cluster {{ name: C, listen: "{address}:6222", routes: {json.dumps(urls)}
              ping_interval: "300ms", {SOON} }}
        """
        start_in(namespaces, name, cluster, name, config)
    wait_for(cluster.meshed)
    for source, target in CUTS[cut]:
        namespaces.drop(source, target)
    lost = {frozenset(pair) for pair in CUTS[cut]}
    for name in "abc":
        left = {other for other in "abc" if other != name and {name, other} not in lost}
        wait_for(lambda name=name, left=left: cluster.peers(name) == left, f"{name} notices")
    listeners = {name: ears.listen(cluster.servers[name], f"at.{name}") for name in "abc"}
    for name in "abc":
        cluster.reload(name, SOON, NEVER)
    namespaces.heal()
    for name in "abc":
        expected = {other: {(f"at.{other}", ""): 1} for other in "abc" if other != name}
        wait_for(lambda name=name, expected=expected: cluster.remote_interest(name) == expected)
    for name in "abc":
        publisher = ears.publisher(cluster.servers[name])
        for other in "abc":
            publish(publisher, f"at.{other}", name.encode())
    for name, listener in listeners.items():
        wait_for(lambda listener=listener: len(listener.received) == 3)
        assert sorted(listener.payloads(f"at.{name}")) == [b"a", b"b", b"c"]


#: The blocks of two linked servers. ``A`` and ``B`` stand for their addresses.
LINKS = {
    "route": (
        'cluster { name: c, listen: "A:6222" }',
        'cluster { name: c, listen: "B:6222", routes: ["nats://A:6222"] }',
    ),
    "gateway": (
        'gateway { name: a, listen: "A:7222" }',
        'gateway { name: b, listen: "B:7222", gateways: [{ name: a, url: "nats://A:7222" }] }',
    ),
    "leaf": ('leafnodes { listen: "A:7422" }', 'leafnodes { remotes: [{ url: "A:7422" }] }'),
    "control": (
        'leafnodes { listen: "A:7423" }',
        'leafnodes { outage_timeout: "3s", remotes: [{ url: "A:7423" }] }',
    ),
}


def test_links_survive_an_outage_without_loss(namespaces, ears, tmp_path):
    """The messages fill the kernel's buffers, and wait for longer than ``write_deadline``."""

    def start(link, name, text):
        for each in "ab":
            text = text.replace(f"{each.upper()}:", f"{namespaces.address(each)}:")
        return start_in(namespaces, name, site, f"{link}-{name}", text)

    def await_marker(marker):
        for (_, subject), (peer, ear) in paths.items():
            wait_for(
                lambda p=peer, e=ear, s=subject: publish(p, s, marker) or marker in e.payloads(s)
            )

    paths, bulk = {}, [os.urandom(100_000)] * 80
    with Processes(tmp_path) as site:
        for link, texts in LINKS.items():
            a, b = (start(link, *each) for each in zip("ab", texts, strict=True))
            paths[link, "up"] = ears.publisher(b), ears.listen(a, "up")
            paths[link, "down"] = ears.publisher(a), ears.listen(b, "down")
        await_marker(b"before")
        namespaces.drop("a", "b")
        namespaces.drop("b", "a")
        # The timers of TCP are the kernel's, so the time has to pass.
        end = time.monotonic() + 14
        for (_, subject), (peer, _) in paths.items():
            publish(peer, subject, *bulk)
        time.sleep(max(0, end - time.monotonic()))
        namespaces.heal()
        await_marker(b"after")
    complete = {
        key: ear.payloads(key[1]).count(100_000) == len(bulk) for key, (_, ear) in paths.items()
    }
    assert complete == {key: key[0] != "control" for key in paths}
