"""``pubsub-admin move`` between running servers of both kinds."""

from __future__ import annotations

import json
import shutil
from contextlib import closing

import pytest

from pubsub.admin.move import command, messages, own_messages, side, update
from pubsub.admin.move.marks import CopyMark
from tests.admin.moving import (
    _NAMES,
    USERS,
    check_goes_on,
    fill,
    lines_with,
    move,
    site,
    start,
    start_clusters,
    take,
)
from tests.jetstream.processes.clients import NO_RESPONDERS, account_jwt, code
from tests.mqtt.device import Device
from tests.support.credentials.nsc import Key, Operator, creds_file, user_token
from tests.support.needs.engine import needs_engine
from tests.support.needs.programs import version_of
from tests.support.overload import Overload
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.servers import command_of

__all__ = ["move", "site"]


def renewal(kinds):
    """What the plan calls it."""
    return "update" if kinds[1] == "native" else "copy again"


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
        output + "pubsub-admin: add --yes to skip the confirmation, or --dry-run\n",
    )
    assert not target.api("STREAM.NAMES")["streams"]

    source.sync("SUB $JS.EVENT.ADVISORY.API audits")
    assert move("old", "new", "--yes")[0] == 0
    source.sync("UNSUB audits")
    verbs = {
        json.loads(each.payload)["subject"].split(".")[3:4][0]
        for each in source.messages
        if b"$JS.API.INFO" not in each.payload and each.subject.endswith("API")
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
    assert (status, lines_with(output, renewal(kinds))) == (0, ["ORDERS", "A_MIRROR", "ALL"]), (
        output
    )
    assert ("is deleted before the new one is verified" in output) == (kinds[1] != "native")
    assert "the ids of removed messages, such as finished jobs, are lost" in output
    assert not target.create("ALL", sources=[{"name": "A_MIRROR"}])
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
    for number in "234":
        source.request("B", number)
    target.create("C")
    restore = side.Side.restore

    async def disturbed(self, config, state, chunks):
        await restore(self, config, state, chunks)
        if config["name"] == "A":
            source.request("A", "2")
            source.create("D")
        else:
            # the same numbers, but other messages
            source.api("STREAM.MSG.DELETE.B", {"seq": 2})
            target.api("STREAM.MSG.DELETE.B", {"seq": 3})

    with monkeypatch.context() as patch:
        patch.setattr(side.Side, "restore", disturbed)
        status, output = move("old", "new", "--yes")
    assert status == 1
    assert output.splitlines()[-6:-2] == [
        "C: the target has a stream of this name that is no copy of it",
        "A: its last sequence is 2, not 1",
        "B: only the target has message 2",
        "D: it is new at the source",
    ]

    assert "B: its copy has had message 3 deleted" in move("old", "new", "--yes", "B")[1]
    target.api("STREAM.DELETE.B")

    async def interrupted(self, config, state, chunks, **fields):
        if config["name"] == "B":
            raise KeyboardInterrupt
        return await restore(self, config, state, chunks, **fields)

    with monkeypatch.context() as patch:
        patch.setattr(side.Side, "restore", interrupted)
        assert move("old", "new", "--yes", "[ABD]")[0] == 1
    status, output = move("old", "new", "--yes", "[ABD]")
    assert (status, lines_with(output, "keep"), lines_with(output, "copy")) == (
        0,
        ["A"],
        ["B", "D"],
    )
    assert [*map(target.stored, "ABCD")] == [2, 3, 0, 0]

    assert move("old", "old", "--yes")[0] == move("new", "new", "--yes")[0] == 1
    assert move("old", "new", "E") == (2, "pubsub-admin: the source has no stream E\n")
    status, output = move("old", "new", login="a:secret@")
    assert (status, "Authorization Violation" in output, "secret" in output) == (1, True, False)
    assert "no JetStream" in move("old", "new", "--to-domain", "other")[1]
    assert "TLS" in move("old", "new", "--from-ca", __file__)[1]


both_directions = pytest.mark.parametrize(
    "kinds",
    [
        pytest.param(("newer", "native"), marks=pytest.mark.interop),
        pytest.param(("native", "newer"), marks=pytest.mark.interop),
        ("native", "native"),
    ],
    ids="-".join,
)


@both_directions
def test_archives_are_replaced_only_if_the_source_has_all_their_messages(
    site, move, kinds, monkeypatch
):
    source, target = start(site, old=kinds[0], new=kinds[1])
    archives = ["ALL", "CHAIN", "MIRROR"]
    assert not source.create("S")
    assert not source.create("MIRROR", mirror={"name": "S"})
    assert not source.create("ALL", sources=[{"name": "S"}])
    assert not source.create("CHAIN", sources=[{"name": "MIRROR"}])

    def publish(client, count, payload="1"):
        client.request("S", payload)
        wait_for(lambda: {*map(client.stored, archives)} == {count}, "the archives")

    def check_kept(count, *patterns):
        status, output = move("old", "new", "--yes", *patterns)
        assert (status, sorted({*lines_with(output, "leave out")} - {"S"})) == (1, archives), output
        assert {*map(target.stored, archives)} == {count}

    # archives that are copied before their origin catch up at the target, without any client
    publish(source, 1)
    assert move("old", "new", "--yes", *archives)[0] == 0
    publish(source, 2)
    assert move("old", "new", "--yes", "S")[0] == 0
    wait_for(lambda: {*map(target.stored, archives)} == {2}, "the copies")
    publish(source, 3)
    with monkeypatch.context() as patch:
        patch.setattr(own_messages, "_MOST", 1)
        check_kept(2, *archives)
    status, output = move("old", "new", "--yes")
    assert (status, sorted({*lines_with(output, "copy again")} - {"S"})) == (0, archives), output

    publish(target, 4)
    check_kept(4)
    check_kept(4, *archives)
    # equal contents, but another message
    publish(source, 4)
    check_kept(4)
    publish(target, 5, "5")
    publish(source, 5)
    target.api("STREAM.DELETE.S")
    check_kept(5, *archives)


@both_directions
def test_messages_are_kept_however_they_came_to_the_target(site, move, kinds):
    source, target = start(site, old=kinds[0], new=kinds[1])
    transform = {"subjects": ["RENAMES"], "subject_transform": {"src": "RENAMES", "dest": "b"}}
    assert not source.create("RENAMES", sources=[{"name": "IDLE"}], **transform)
    for name in ("IDLE", "ANEW", "PURGED", "WIDER", "JOBS"):
        assert not source.create(name)
    for name in ("ANEW", "PURGED", "JOBS") * 2:
        source.request(name, "1")
    assert move("old", "new", "--yes")[0] == 0

    for name in ("ANEW", "PURGED"):
        config = target.api(f"STREAM.INFO.{name}")["config"]
        target.api(f"STREAM.DELETE.{name}")
        assert not target.create(**config)
    assert not target.create("LOCAL")
    config = target.api("STREAM.INFO.WIDER")["config"]
    target.insist("STREAM.UPDATE.WIDER", config | {"sources": [{"name": "LOCAL"}]})
    for name in ("ANEW", "PURGED", "RENAMES", "LOCAL"):
        target.request(name, "1")
    wait_for(lambda: target.stored("WIDER"), "the new source")
    for name in ("PURGED", "JOBS"):
        source.api(f"STREAM.PURGE.{name}")
    status, output = move("old", "new", "--yes")
    used = ["ANEW", "PURGED", "RENAMES", "WIDER"]
    assert (status, sorted(lines_with(output, "leave out"))) == (1, used)
    assert [*map(target.stored, [*used, "JOBS"])] == [1, 1, 1, 1, 0]


def test_a_copy_is_kept_if_the_source_has_lost_messages(site, move, tmp_path):
    source, target = start(site, old="native", new="native")
    store, server = tmp_path / "old-store", site.servers["old"]
    assert not source.create()
    shutil.copytree(store, tmp_path / "snapshot")
    source.request("S", "1")
    assert move("old", "new", "--yes")[0] == 0
    kept = target.api("STREAM.MSG.GET.S", {"seq": 1})
    server.stop()
    shutil.rmtree(store)
    (tmp_path / "snapshot").rename(store)
    server.start()
    for _ in range(3):
        assert "that the source has lost" in move("old", "new", "--yes")[1]
        assert target.api("STREAM.MSG.GET.S", {"seq": 1}) == kept
        site.client("a", "old").request("S", "2")


def test_a_mirror_that_was_ahead_of_its_origin_is_copied_again(site, move):
    source, target = start(site, old="native", new="native")
    assert not source.create()
    assert not source.create("MIRROR", mirror={"name": "S"})
    source.request("S", "1")
    assert move("old", "new", "--yes", "S")[0] == 0
    source.request("S", "2")
    wait_for(lambda: source.stored("MIRROR") == 2, "the mirror")
    move("old", "new", "--yes", "MIRROR")

    def error():
        return target.api("STREAM.INFO.MIRROR")["mirror"].get("error")

    wait_for(lambda: "has diverged" in str(error()), "the divergence")
    status, output = move("old", "new", "--yes")
    assert (status, [*lines_with(output, "copy again")]) == (0, ["MIRROR"])
    target.request("S", "3")
    wait_for(lambda: target.stored("MIRROR") == 3, "the copy of the mirror")
    assert error() is None


def test_mqtt_sessions_are_replaced_until_devices_use_the_target(site, move):
    ports = {name: free_port() for name in ("old", "new")}
    for name, port in ports.items():
        mqtt = f"mqtt {{ listen: 127.0.0.1:{port}, js_api_timeout: 30s }}"
        site.start(name, "native", site.jetstream(name) + USERS + mqtt)

    def device(name, client_id=""):
        login = {"user": "a", "password": "p", "clean": not client_id}
        return closing(Device(ports[name]).connect(client_id, **login))

    with device("old", "d") as subscriber:
        for topic in "tu":
            subscriber.subscribe(topic)
            assert "$MQTT_state: copied" in move("old", "new", "--yes")[1]
        subscriber.subscribe("v")
    with device("new") as publisher:
        publisher.publish("u", b"only here")
    assert lines_with(move("old", "new", "--yes")[1], "leave out") == ["$MQTT_state"]
    with device("new", "d") as subscriber:
        assert subscriber.payloads(1) == [b"only here"]


@both_directions
def test_a_client_that_comes_after_the_plan_loses_nothing(site, move, kinds, monkeypatch):
    source, target = start(site, old=kinds[0], new=kinds[1])
    for name in "ABCD":
        assert not source.create(name)
    assert move("old", "new", "--yes")[0] == 0
    for name in "ABCD":
        source.request(name, "1")
    api, answers = side.Side.api, {}

    async def overtaken(self, verb, **fields):
        if verb in {"STREAM.UPDATE.C", "STREAM.DELETE.D"} - answers.keys():
            answers[verb] = code(target.request(verb[-1], "2"))
        return await api(self, verb, **fields)

    def confirm():
        return target.request("A", "2") and not target.consumer("c", "B")

    monkeypatch.setattr(command, "is_confirmed", confirm)
    monkeypatch.setattr(side.Side, "api", overtaken)
    status, output = move("old", "new")
    assert (status, lines_with(output, renewal(kinds))) == (1, [*"ABCD"])
    faults = sorted(output.splitlines()[-5:-2])
    assert faults[:2] == [
        "A: its copy has got messages of its own",
        "B: its copy has a consumer c of its own",
    ]
    assert (faults[2][0], faults[2].endswith("has got messages of its own")) == ("C", True)
    deletion = {} if kinds[1] == "native" else {"STREAM.DELETE.D": NO_RESPONDERS}
    assert answers == {"STREAM.UPDATE.C": 0, **deletion}
    assert [target.request(name, "3")["seq"] for name in "ABCD"] == [2, 1, 2, 2]


def test_a_copy_is_not_replaced_by_itself(site, move):
    """Old versions of nats-server give a copy the creation time of its original."""
    (client,) = start(site, only="native")
    created = client.insist("STREAM.CREATE.S", {"name": "S"})["created"]
    client.request("S", "1")
    client.insist("STREAM.UPDATE.S", CopyMark(created, 1, "", "").added_to({"name": "S"}))
    assert "may be the same system" in move("only", "only", "--yes")[1]
    assert client.stored() == 1


@pytest.mark.interop
def test_a_consumer_with_priorities_resumes_at_its_floor_in_nats_server(site, move):
    source, target = start(site, old="native", new="newer")
    metadata = {"pubsub.priorities": "urgent", "pubsub.priority_token": "2"}
    for name, retention in {"JOBS": "workqueue", "LOG": "limits"}.items():
        assert not source.create(name, subjects=[f"{name}.*"], retention=retention)
        for number, priority in enumerate(["bulk", "bulk", "urgent"], 1):
            source.request(f"{name}.{priority}", str(number))
        assert not source.consumer(stream=name, metadata=metadata)
        assert take(source, name) == 3
    status, output = move("old", "new", "--yes")
    assert (status, "the same on both sides: 1." in output) == (1, True), output
    assert "LOG: its consumer c would repeat acknowledged messages after sequence 0" in output
    status, output = move("old", "new", "--yes", "--allow-redelivery")
    assert status == 0, output
    assert [take(target, name) for name in ("JOBS", "JOBS", "LOG")] == [1, 2, 1]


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
    left_out = ["M"] * (version_of(command_of("debian")[0][0]) < (2, 15))
    assert (status, lines_with(output, "leave out")) == (len(left_out), left_out)
    assert f"the same on both sides: {2 - len(left_out)}." in output
    assert target.stored() == 8
    assert take(target, "S") == 1


@pytest.mark.interop
@pytest.mark.slow
def test_an_old_nats_cluster_gets_an_incremental_move_and_a_rollback(site, move):
    """In a cluster, the files of a stream have another creation time than its info."""
    members = "old", "other"
    for name in members:
        site.start(name, "debian", site.jetstream(name), site.cluster(name, members, "c"), USERS)
    config = site.jetstream("new").replace("{", '{ backup_format: "2.9", ', 1)
    site.start("new", "native", config + USERS)
    site.await_health(*members)
    source = site.client("a", "old")
    source.insist("STREAM.CREATE.S", {"name": "S"})
    wait_for(lambda: source.request("S", "1") != NO_RESPONDERS, "the stream")
    assert move("old", "new", "--yes")[0] == 0
    source.request("S", "2")
    status, output = move("old", "new", "--yes")
    assert (status, lines_with(output, "update")) == (0, ["S"]), output
    source.insist("STREAM.DELETE.S")
    status, output = move("new", "old", "--yes")
    assert (status, source.stored()) == (0, 2), output


@both_directions
def test_what_clients_have_done_at_the_target_stays(site, move, kinds, monkeypatch):
    source, target = start(site, old=kinds[0], new=kinds[1])
    names = ["CONSUMED", "DELETED", "EDITED", "PURGED", "UNSUBSCRIBED"]
    for name in names:
        assert not source.create(name, max_age=3600 * 10**9) + source.consumer(stream=name)
        for number in "123":
            source.request(name, number)
    names.insert(0, "ACKED")
    assert not source.create("ACKED") + source.consumer(stream="ACKED", ack_wait=3600 * 10**9)
    for number in "123":
        source.request("ACKED", number)
        take(source, "ACKED", "")
    in_flight = source.replies[-2:]
    assert move("old", "new", "--yes")[0] == 0
    if kinds == ("native", "native"):
        # also after an interrupted update
        async def interrupted(*_, **__):
            raise side.MoveFailed("interrupted", 1)

        for name in names:
            source.request(name, "4")
        with monkeypatch.context() as patch:
            patch.setattr(side.Side, "restore", interrupted)
            assert move("old", "new", "--yes")[0] == 1
    for client, reply in zip((source, target), in_flight, strict=True):
        assert not code(client.request(reply, "+ACK"))
    assert [take(each, "CONSUMED") for each in (target, source, source)] == [1, 1, 2]
    target.api("STREAM.MSG.DELETE.DELETED", {"seq": 2})
    target.api("STREAM.UPDATE.EDITED", {"name": "EDITED"})
    target.api("STREAM.PURGE.PURGED")
    target.api("CONSUMER.DELETE.UNSUBSCRIBED.c")
    for name in names:
        source.request(name, "4")
    status, output = move("old", "new", "--yes")
    assert (status, lines_with(output, "leave out"), "no copy" in output) == (1, names, False)
    assert [*map(target.stored, names)] == [3, 3, 2, 3, 0, 3]


def test_a_later_run_reads_only_what_has_changed(site, move, monkeypatch):
    source, target = start(site, old="native", new="native")
    assert not source.create(republish={"src": "S", "dest": "again"})
    assert not source.create("ALL", sources=[{"name": "S"}])
    assert not source.consumer(ack_wait=3600 * 10**9) + source.consumer("gone")
    target.sync("SUB again again")

    def publish(*numbers):
        for number in numbers:
            source.request("S", str(number), [f"Nats-Msg-Id: {number}"])
        wait_for(lambda: source.stored("ALL") == numbers[-1], "the archive")

    publish(1, 2, 3, 4)
    assert move("old", "new", "--yes")[0] == 0
    created = target.api("STREAM.INFO.S")["created"]
    # the permission to restore does not suffice to change a finished copy
    body = {"pubsub_original": source.api("STREAM.INFO.S")["created"], "pubsub_update": True}
    assert code(target.api("STREAM.RESTORE.S", body)) == 10130
    publish(5, 6, 7, 8)
    assert [take(source, "S", answer) for answer in ("", "+ACK")] == [1, 2]
    source.api("CONSUMER.DELETE.S.gone")
    for seq in (3, 6, 8):
        source.api("STREAM.MSG.DELETE.S", {"seq": seq})
    with monkeypatch.context() as patch:
        patch.delattr(command, "first_mismatch")
        status, output = move("old", "new", "--yes")
    assert (status, "new messages: 2" in output, "new messages: 4" in output) == (0, True, True)

    async def interrupted(*arguments):
        yield await anext(messages.messages_at(*arguments))
        raise side.MoveFailed("interrupted", 1)

    publish(9, 10)
    with monkeypatch.context() as patch:
        patch.setattr(update, "_CHUNK", 1)
        patch.setattr(update, "messages_at", interrupted)
        assert (move("old", "new", "--yes")[0], target.stored()) == (1, 6)
    monkeypatch.setattr(messages, "_MOST_DELETED", 0)
    status, output = move("old", "new", "--yes")
    assert (status, "S" in lines_with(output, "update")) == (0, True), output
    assert target.request("S", "9", ["Nats-Msg-Id: 9"])["duplicate"]
    assert not target.messages

    site.servers["new"].stop()
    site.servers["new"].start()
    target = site.client("a", "new")
    assert target.api("STREAM.INFO.S")["created"] == created
    assert [each["num_ack_pending"] for each in target.api("CONSUMER.LIST.S")["consumers"]] == [1]
    assert [take(target, "S") for _ in range(5)] == [4, 5, 7, 9, 10]
    assert target.request("S", "11")["seq"] == 11
    wait_for(lambda: target.stored("ALL") > 10, "the archive")
    assert target.api("STREAM.MSG.GET.ALL", {"seq": 11})["message"]["data"] == "MTE="
    # no other stream takes old sequences and times
    body = {"pubsub_original": created, "pubsub_update": True}
    assert code(source.api("STREAM.RESTORE.S", body)) == 10130


def test_contents_are_compared_however_soon_they_expire(site, move, monkeypatch):
    source, target = start(site, old="native", new="native")
    for name in "ST":
        assert not source.create(name, max_age=60 * 10**9)
        source.request(name, "1")
    backup = side.Side.backup

    def mistaken(self, name, *arguments):
        return backup(self, "T" if self.is_target else name, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(side.Side, "backup", mistaken)
        status, output = move("old", "new", "--yes")
    assert (status, "S: message 1 differs" in output, target.stored()) == (1, True, 1)
    status, output = move("old", "new", "--yes")
    assert (status, lines_with(output, "copy again")) == (0, ["S"])


def test_a_declared_stream_is_a_target_until_it_has_had_a_message(site, move):
    (source,) = start(site, old="native")
    declared = (
        "S { max_msgs: 9, protected: true, consumers { c { max_deliver: 7 }, d {} } }, "
        "T { max_msgs: 1 }, U {}"
    )
    site.start("new", "native", f"{site.jetstream('new')}{USERS}streams {{ {declared} }}")
    wait_for(lambda: not site.health("new"), "the declared streams")
    target = site.client("a", "new")
    target.request("U", "1")
    for name in "STU":
        assert not source.create(name) + source.consumer(stream=name)
    for number in (1, 2):
        for name in "SSTTU":
            source.request(name, str(number))
        assert take(source, "S") == 1
        output = move("old", "new", "--yes")[1]
        assert lines_with(output, "leave out") == ["T", "U"]
        assert "its max_msgs becomes 9" in output
        assert "the same on both sides: 1." in output
    assert (target.api("CONSUMER.NAMES.S")["consumers"], take(target, "S")) == (["c", "d"], 2)
    assert code(target.api("STREAM.DELETE.S")) == 10050

    def metadata():
        return [target.api(v)["config"]["metadata"] for v in ("STREAM.INFO.S", "CONSUMER.INFO.S.c")]

    # for clients, the marks are no part of a configuration
    marked = metadata()
    assert all("pubsub-config.fields" in each for each in marked)
    assert [target.create(max_msgs=9, metadata=each) for each in ({}, {"a": "b"})] == [0, 10058]
    for most, action, error in ((7, "create", 0), (8, "create", 10148), (8, "update", 0)):
        config = {"durable_name": "c", "ack_policy": "explicit", "max_deliver": most}
        body = {"stream_name": "S", "config": config, "action": action}
        assert code(target.api("CONSUMER.CREATE.S.c", body)) == error
    assert not code(target.api("STREAM.UPDATE.S", {"name": "S"}))
    assert metadata() == marked


@needs_engine
@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.time_limit(240)
def test_a_cluster_moves_in_and_back(site, move, tmp_path):
    """With messages in flight, and an operator."""
    operator, account, user, login = Operator(), Key("A"), Key("U"), ""
    text = creds_file(user_token(user, account), user.seed).replace("\n", "\r\n")
    (tmp_path / "creds").write_text(text, encoding="utf-8-sig")
    flags = [f"--{each}-creds={tmp_path}/creds" for each in ("from", "to")]
    start_clusters(
        site, operator.config(account_jwt(operator, account, disk_storage=-1, mem_storage=-1))
    )
    old, new = site.client(account, "old0"), site.client(account, "new0")
    fill(old, 3)
    assert not old.consumer(stream="SEALED", deliver_policy="last", ack_wait=3600 * 10**9)
    wait_for(lambda: take(old, "SEALED", "") == 5, "the last message")
    status, output = move("old1", "new1", "--yes", *flags, login=login)
    assert (status, output.count("will deliver all after sequence 1 again")) == (1, 1), output
    assert output.count("loses its delivery counts") == 4
    assert "ORDERS: its consumer c would repeat acknowledged messages" in output
    assert len(lines_with(move("old1", "new1", "--dry-run", *flags, login=login)[1], "keep")) == 5
    status, output = move("old1", "new1", "--yes", "--allow-redelivery", *flags, login=login)
    assert status == 0, output
    assert take(new, "SEALED") == 5
    for name in reversed(_NAMES):
        assert not code(old.api(f"STREAM.DELETE.{name}"))
    assert not new.consumer("explicit", "ORDERS", num_replicas=3)
    status, output = move("new2", "old2", "--yes", *flags, login=login)
    assert status == 0, output
    assert old.api("CONSUMER.INFO.ORDERS.explicit")["config"]["num_replicas"] == 3
    check_goes_on(new, old, 3, is_rewound=True)
    check_goes_on(old, new, 3, is_rewound=True)


def test_a_move_survives_overloaded_servers(site, move, monkeypatch):
    monkeypatch.setattr(side, "_BACKOFF", [0] * 20)
    overload = Overload(site.directory, every=2)
    for name in ("old", "new"):
        site.start(name, overload.command, USERS, jetstream=True)
    source, target = (site.client("a", name) for name in ("old", "new"))
    assert not source.create("S")
    assert not source.consumer(stream="S")
    for total in (20, 40):
        for number in range(20):
            source.request("S", str(number))
        overload.refuse()
        status, output = move("old", "new", "--yes")
        overload.end()
        assert (status, target.stored("S")) == (0, total), output
    assert {"stream_snapshot S", "stream_restore S", "stream_msg_get S"} <= {*overload.refused}
