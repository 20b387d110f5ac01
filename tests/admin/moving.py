"""Servers of both kinds, and streams to move between them with ``pubsub-admin move``."""

from __future__ import annotations

import pytest

from pubsub.admin.main import main
from tests.jetstream.processes.clients import Site, code
from tests.support.patience import wait_for

USERS = "authorization { user: a, password: p }\n"
_NAMES = ["A_MIRROR", "ALL", "EMPTY", "INTEREST", "JOBS", "KV_b", "ORDERS", "SEALED"]


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as made:
        yield made


def start(site, **kinds):
    """Start servers, and return a client of each."""
    for name, kind in kinds.items():
        site.start(name, kind, site.jetstream(name) + USERS)
    return [site.client("a", name) for name in kinds]


@pytest.fixture
def move(site, capsys, monkeypatch):
    """Runs the command; returns its exit code and what it has printed."""

    def move(source, target, *flags, login="a:p@"):
        urls = [f"nats://{login}127.0.0.1:{site.servers[name].port}" for name in (source, target)]
        # Not for the whole test: servers with a new environment take much longer to start.
        with monkeypatch.context() as patch:
            patch.setenv("XDG_STATE_HOME", str(site.directory))
            status = main(["move", "--from", urls[0], "--to", urls[1], *flags])
        return status, "".join(capsys.readouterr())

    return move


def take(client, stream, answer="+ACK"):
    """The next message of the consumer ``c``."""
    # in a cluster of nats-server, its leader may get the message later than the stream's
    message = client.api(f"CONSUMER.MSG.NEXT.{stream}.c", {"expires": 30 * 10**9})
    if answer and not (isinstance(message, dict) and code(message)):
        client.request(client.replies[-1], answer)
    return message


def fill(client, replicas=1):
    """Create what mirrors would lose."""
    configs = {
        "ORDERS": {"max_age": 86_400 * 10**9, "metadata": {"owner": "shop"}},
        "JOBS": {"retention": "workqueue"},
        "INTEREST": {"retention": "interest"},
        "KV_b": {"max_msgs_per_subject": 1, "allow_direct": True},
        "SEALED": {},
        "EMPTY": {"first_seq": 7},
    }
    for name, config in configs.items():
        client.insist(f"STREAM.CREATE.{name}", {"name": name, "num_replicas": replicas, **config})
    for name in ("ORDERS", "JOBS", "INTEREST"):
        assert not client.consumer(stream=name, ack_wait=3600 * 10**9)
    for name in configs.keys() - {"EMPTY"}:
        for number in range(1, 6):
            assert client.request(name, str(number), [f"Nats-Msg-Id: {number}"])["seq"] == number
    for name in ("ORDERS", "JOBS", "INTEREST"):
        assert [take(client, name, answer) for answer in ("+ACK", "", "+ACK")] == [1, 2, 3]
    client.insist("STREAM.MSG.DELETE.ORDERS", {"seq": 1, "no_erase": True})
    client.insist(
        "STREAM.UPDATE.SEALED", {"name": "SEALED", "sealed": True, "num_replicas": replicas}
    )
    assert not client.create("A_MIRROR", mirror={"name": "ORDERS"}, num_replicas=replicas)
    assert not client.create("ALL", sources=[{"name": "A_MIRROR"}], num_replicas=replicas)
    wait_for(lambda: [*map(client.stored, ("ALL", "JOBS", "INTEREST"))] == [4, 3, 3], "the streams")


def check_goes_on(source, target, replicas=1, is_rewound=False):
    """Clients of the target find all as they have left it."""
    assert sorted(target.api("STREAM.NAMES")["streams"]) == sorted(_NAMES)
    for name in ("ORDERS", "KV_b", "SEALED"):
        ours, theirs = (each.api(f"STREAM.MSG.GET.{name}", {"seq": 5}) for each in (source, target))
        assert ours["message"] == theirs["message"]
    for name in ("ORDERS", "JOBS", "INTEREST"):
        info = target.api(f"CONSUMER.INFO.{name}.c")
        assert (info["num_ack_pending"], take(target, name)) == ((0, 2) if is_rewound else (1, 4))
    config = target.api("STREAM.INFO.ORDERS")["config"]
    assert (config["metadata"]["owner"], config["num_replicas"]) == ("shop", replicas)
    assert target.request("ORDERS", "5", ["Nats-Msg-Id: 5"])["duplicate"]
    assert (target.request("EMPTY")["seq"], target.request("ORDERS", "6")["seq"]) == (7, 6)
    wait_for(lambda: target.stored("ALL") >= 5, "the source of a mirror")
    assert (target.stored("ALL"), target.stored("A_MIRROR")) == (5, 5)


def lines_with(output, start):
    return [
        line.split()[len(start.split())].strip(":")
        for line in output.splitlines()
        if line.startswith(start + " ")
    ]


def start_clusters(site, users):
    """Start ``old0`` to ``old2`` of nats-server, and ``new0`` to ``new2``."""
    for cluster, kind in (("old", "newer"), ("new", "native")):
        names = [f"{cluster}{number}" for number in range(3)]
        for name in names:
            site.start(name, kind, site.jetstream(name), site.cluster(name, names, cluster), users)
    site.await_health()
