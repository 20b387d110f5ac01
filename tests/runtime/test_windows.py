"""What Windows lacks is refused. The system is imitated; ``tests/windows`` has the real one."""

from __future__ import annotations

import socket
from contextlib import ExitStack

import pytest
from twisted.internet.testing import MemoryReactor

from pubsub.config import operating_system
from pubsub.config.build import configure
from pubsub.errors import InvalidOption
from pubsub.main import main
from pubsub.runtime import portable_sockets
from pubsub.transport.listen import check_entries


@pytest.fixture
def windows(monkeypatch):
    for module in ("config.operating_system", "main", "transport.listen"):
        monkeypatch.setattr(f"pubsub.{module}.IS_WINDOWS", True)
    monkeypatch.setattr(operating_system, "MOST_CLIENTS", 400)


def load(text):
    return configure(path="f", read_file=lambda path: text.encode())


@pytest.mark.parametrize(
    ("text", "feature"),
    [
        ("workers: 2", "the option workers"),
        ("jetstream {}\ncluster { name: c, port: 6222 }", "JetStream in a cluster"),
        ("jetstream {}\ngateway { name: c, port: 7222 }", "JetStream with gateways"),
        ("jetstream { backend: sqlite }", "the store sqlite"),
        ("jetstream { backend: postgresql }", "the store postgresql"),
        ("syslog: true", "the local syslog"),
        ("remote_syslog: 'unix:///log'", "a Unix socket"),
    ],
)
def test_missing_feature_is_named_with_its_place_and_the_remedy(windows, text, feature):
    with pytest.raises(InvalidOption, match=rf"^f:\d:\d+: {feature} is not available on .*WSL"):
        load(text)


@pytest.mark.parametrize(
    "text", ["cluster { name: c, port: 6222 }", "jetstream {}\nleafnodes { port: 7422 }"]
)
def test_other_links_are_allowed(windows, text):
    assert load(text).warnings == ()


def test_endpoints_and_signals_are_refused(windows, capsys):
    for entry in ("unix:/s", "tcp:4222"):
        with pytest.raises(InvalidOption, match=f"'{entry}': .* is not available on Windows"):
            check_entries(MemoryReactor(), ["127.0.0.1:4223", entry])
    assert main(["--signal", "reload=no-pid"]) == 1
    assert "--signal is not available on Windows" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "limit", "warnings"),
    [("port: 1", 400, 0), ("max_connections: 401", 400, 1), ("max_connections: 7", 7, 0)],
)
def test_max_connections_stays_within_the_reactor(windows, text, limit, warnings):
    loaded = load(text)
    assert (loaded.options.max_connections, len(loaded.warnings)) == (limit, warnings)


def test_room_counts_each_socket_once_until_it_is_closed(monkeypatch):
    monkeypatch.setattr(portable_sockets, "MOST_SOCKETS", portable_sockets._SPARED + 3)
    reactor = MemoryReactor()
    one, other = portable_sockets.SelectRoom(reactor), portable_sockets.SelectRoom(reactor)
    with ExitStack() as stack:
        own, reading, paused, late = (stack.enter_context(socket.socket()) for _ in range(4))
        reactor.addReader(own)
        assert one.take(reading)
        reactor.addReader(reading)
        assert other.take(paused)
        assert not one.take(late)
        assert not portable_sockets.SelectRoom(reactor, 0.75).is_full
        paused.close()
        assert one.take(late)
