"""``pubsub-admin move`` between running servers of both kinds."""

from __future__ import annotations

import json
from contextlib import ExitStack

import pytest

from pubsub.admin.main import main
from pubsub.admin.move import side
from tests.consensus.kit import needs_engine
from tests.jetstream.processes.clients import Site, account_jwt, code
from tests.patience import wait_for
from tests.ports import free_port
from tests.server.auth_nsc import Key, Operator, creds_file, user_token

_USERS = "authorization { user: a, password: p }\n"
_NAMES = ["A_MIRROR", "ALL", "EMPTY", "INTEREST", "JOBS", "KV_b", "ORDERS", "SEALED"]


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def start(site, **kinds):
    """Start servers, and return a client of each."""
    for name, kind in kinds.items():
        site.start(name, kind, site.jetstream(name) + _USERS)
    return [site.client("a", name) for name in kinds]


@pytest.fixture
def move(site, capsys):
    """Runs the command; returns its exit code and what it has printed."""

    def move(source, target, *flags, login="a:p@"):
        urls = [f"nats://{login}127.0.0.1:{site.servers[name].port}" for name in (source, target)]
        status = main(["move", "--from", urls[0], "--to", urls[1], *flags])
        return status, "".join(capsys.readouterr())

    return move


def take(client, stream, answer="+ACK"):
    """The next message of the consumer ``c``."""
    message = client.api(f"CONSUMER.MSG.NEXT.{stream}.c", {"no_wait": True})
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


@pytest.mark.parametrize(
    ("kinds"),
    [
        pytest.param(("newer", "native"), marks=pytest.mark.interop),
        pytest.param(("native", "newer"), marks=pytest.mark.interop),
        pytest.param(("native", "native"), marks=pytest.mark.slow),
    ],
    ids="-".join,
)
def test_most_data_moves_before_the_clients_stop(site, move, kinds):
    source, target = start(site, old=kinds[0], new=kinds[1])
    fill(source)
    status, output = move("old", "new", "--dry-run")
    order = lines_with(output, "copy")
    assert (status, sorted(order)) == (0, sorted(_NAMES))
    assert order.index("ORDERS") < order.index("A_MIRROR") < order.index("ALL")
    assert move("old", "new") == (
        2,
        output + "pubsub-admin: add --yes to go on without a question, or --dry-run\n",
    )
    assert not target.api("STREAM.NAMES")["streams"]

    source.send("SUB $JS.EVENT.ADVISORY.API audits")
    assert move("old", "new", "--yes")[0] == 0
    source.send("UNSUB audits")
    verbs = {
        json.loads(each)["subject"].split(".")[3:4][0]
        for to, each in source.messages
        if b"$JS.API.INFO" not in each and to.endswith("API")
    }
    assert verbs == {"NAMES", "INFO", "LIST", "SNAPSHOT"}

    source.request("KV_b", "5")
    source.api("STREAM.MSG.DELETE.KV_b", {"seq": 6})
    source.api("STREAM.DELETE.KV_b")
    source.create("KV_b")
    status, output = move("old", "new", "--yes", "KV_*")
    assert (status, lines_with(output, "leave out")) == (1, ["KV_b"])
    target.api("STREAM.DELETE.KV_b")
    for number in range(5):
        source.request("KV_b", str(number))
    assert not source.consumer("late", "ORDERS")
    status, output = move("old", "new", "--yes")
    assert (status, lines_with(output, "copy again")) == (0, ["ORDERS", "A_MIRROR", "ALL"]), output
    assert sorted(lines_with(output, "keep")) == ["EMPTY", "INTEREST", "JOBS", "SEALED"]
    check_goes_on(source, target)

    # what clients have done at the target must not be undone
    status, output = move("old", "new", "--yes")
    assert status == 1
    assert {"EMPTY", "INTEREST", "JOBS", "ORDERS"} <= {*lines_with(output, "leave out")}
    assert (target.stored("ORDERS"), take(target, "JOBS")) == (5, 5)


def test_whatever_goes_wrong_meanwhile_is_found_and_mended_by_the_next_run(site, move, monkeypatch):
    source, target = start(site, old="native", new="native")
    for name in "ABC":
        source.create(name)
        source.request(name, "1")
    target.create("C")
    restore = side.Side.restore

    async def disturbed(self, config, state, chunks):
        if config["name"] == "A":
            await restore(self, config, state, chunks)
            source.request("A", "2")
            source.create("D")
        else:
            # the same numbers, but another message
            target.create("B", metadata=config["metadata"])
            target.request("B", "0")

    with monkeypatch.context() as patch:
        patch.setattr(side.Side, "restore", disturbed)
        status, output = move("old", "new", "--yes")
    assert status == 1
    assert output.splitlines()[-6:-2] == [
        "C: the target has a stream of this name that is no copy of it",
        "A: it has changed at the source: its last sequence is 2, not 1",
        "B: its copy had other messages, and is removed",
        "D: it is new at the source",
    ]

    async def interrupted(self, config, state, chunks):
        if config["name"] == "B":
            raise KeyboardInterrupt
        await restore(self, config, state, chunks)

    with monkeypatch.context() as patch:
        patch.setattr(side.Side, "restore", interrupted)
        assert move("old", "new", "--yes", "[ABD]")[0] == 1
    status, output = move("old", "new", "--yes", "[ABD]")
    assert (status, lines_with(output, "keep"), lines_with(output, "copy")) == (
        0,
        ["A"],
        ["B", "D"],
    )
    assert [*map(target.stored, "ABCD")] == [2, 1, 0, 0]

    assert move("old", "old", "--yes")[0] == move("new", "new", "--yes")[0] == 1
    assert move("old", "new", "E") == (2, "pubsub-admin: the source has no stream E\n")
    status, output = move("old", "new", login="a:secret@")
    assert (status, "Authorization Violation" in output, "secret" in output) == (1, True, False)
    assert "no JetStream" in move("old", "new", "--to-domain", "other")[1]
    assert "TLS" in move("old", "new", "--from-ca", __file__)[1]


@pytest.mark.interop
def test_the_files_of_an_old_nats_server_are_compared_too(site, move):
    source, target = start(site, old="debian", new="native")
    assert not source.create("S")
    assert not source.create("M", storage="memory")
    assert not source.consumer(mem_storage=True)
    for number in range(9):
        source.request("S", str(number))
    assert take(source, "S") == 0
    source.api("STREAM.MSG.DELETE.S", {"seq": 4, "no_erase": True})
    status, output = move("old", "new", "--yes")
    assert (status, lines_with(output, "leave out"), target.stored()) == (1, ["M"], 8)
    assert "the same on both sides: 1." in output
    assert take(target, "S") == 1


@needs_engine
@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.time_limit(240)
@pytest.mark.parametrize("has_operator", [False, True])
def test_a_cluster_moves_in_and_back(site, move, tmp_path, has_operator):
    operator, account, user = Operator(), Key("A"), Key("U")
    users, flags, login, who = _USERS, [], "a:p@", "a"
    if has_operator:
        users = operator.config(account_jwt(operator, account, disk_storage=-1, mem_storage=-1))
        text = creds_file(user_token(user, account), user.seed).replace("\n", "\r\n")
        (tmp_path / "creds").write_text(text, encoding="utf-8-sig")
        flags, login, who = (
            [f"--{each}-creds={tmp_path}/creds" for each in ("from", "to")],
            "",
            account,
        )
    for cluster, kind in (("old", "newer"), ("new", "native")):
        ports = [free_port() for _ in range(3)]
        routes = json.dumps([f"nats://127.0.0.1:{port}" for port in ports])
        for number, port in enumerate(ports):
            block = f"cluster {{ name: {cluster}, listen: 127.0.0.1:{port}, routes: {routes} }}\n"
            site.start(
                f"{cluster}{number}", kind, site.jetstream(f"{cluster}{number}") + block + users
            )
    wait_for(lambda: not any(map(site.health, site.servers)), "both clusters")
    old, new = site.client(who, "old0"), site.client(who, "new0")
    fill(old, 3)
    status, output = move("old1", "new1", "--yes", *flags, login=login)
    assert status == 0, output
    assert output.count("will deliver all after sequence 1 again") == 3
    assert len(lines_with(move("old1", "new1", "--dry-run", *flags, login=login)[1], "keep")) == 8
    for name in reversed(_NAMES):
        old.insist(f"STREAM.DELETE.{name}")
    status, output = move("new2", "old2", "--yes", *flags, login=login)
    assert status == 0, output
    check_goes_on(new, old, 3, is_rewound=True)
    check_goes_on(old, new, 3, is_rewound=True)
