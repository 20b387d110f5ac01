"""``pubsub-admin backup``, ``backups`` and ``restore`` with servers of both kinds."""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import signal
import stat
import sys
import time
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import nats
import pytest

from pubsub.admin.backups import command, increments, progress, runs, saving, session
from pubsub.admin.backups.chains import DAY
from pubsub.admin.move.plan import dependencies_first
from pubsub.admin.move.side import MoveFailed, Side
from pubsub.admin.move.streams import DescribedStream
from tests.admin.backups.kit import (
    KINDS,
    Commands,
    contents,
    emptied,
    empty_server,
    publish,
    site,
    start_cluster,
    stored_messages,
)
from tests.admin.moving import check_goes_on, fill, take
from tests.jetstream.processes.clients import code
from tests.mqtt.device import Device
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

__all__ = ["site"]

RECORDED = Path(__file__).parents[2] / "testdata" / "chains" / "format-1"
#: With this message, a few increments do not outweigh the snapshot.
LARGE = random.Random(0).randbytes(20_000).hex()


@pytest.fixture
def commands(site, capsys, tmp_path):
    return Commands(site, capsys, tmp_path / "place")


@pytest.fixture
def source(site):
    client = empty_server(site, "old")
    assert not client.create(subjects=["S", "S.*"])
    client.request("S", LARGE)
    return client


@pytest.fixture
def target(site):
    return empty_server(site, "new")


def files(commands, pattern="*"):
    found = Path(commands.place).rglob(pattern)
    return {each: each.read_bytes() for each in sorted(found) if each.is_file()}


def three_runs(source, commands):
    """Return their times. The nth has n messages."""
    for number in range(3):
        assert not number or source.request("S", str(number))
        assert commands.backup() == 0
    return commands.times()


@pytest.mark.parametrize("new", KINDS)
@pytest.mark.parametrize("old", KINDS)
def test_clients_go_on_where_the_run_has_found_them(site, commands, monkeypatch, old, new):
    source, target = empty_server(site, "old", old), empty_server(site, "new", new)
    request = source.request

    def with_runs(subject, payload="", *headers):
        # the last messages, the deliveries and the seal are in increments
        if (subject, payload) == ("ORDERS", "4"):
            assert commands.backup() == 0
        return request(subject, payload, *headers)

    source.request = with_runs
    monkeypatch.setattr(saving, "_obstacle", lambda stream, _: "" if stream.name != "JOBS" else "x")
    fill(source)
    assert commands.backup() == 0
    assert commands.kinds()["ORDERS"] == "increment"
    assert commands.restore() == 0, commands.output
    check_goes_on(source, target)


@pytest.mark.slow
@pytest.mark.interop
@needs_engine
@pytest.mark.parametrize("new", ["native", "newer"])
def test_consumers_of_a_cluster_of_nats_server_are_restored(site, commands, new):
    if "theirs0" not in site.servers:
        start_cluster(site, "theirs", "newer")
    site.servers["old"] = site.servers["theirs0"]
    source = emptied(site.client("", "old"))
    for name, retention in (("LOG", "limits"), ("JOBS", "workqueue")):
        config = {"name": name, "retention": retention, "num_replicas": 3}
        source.insist(f"STREAM.CREATE.{name}", config)
        assert not source.consumer(stream=name)
        for number in "123":
            source.store(name, number)
        assert take(source, name) == 1
    assert commands.backup() == 0, commands.output
    target = empty_server(site, "new", new)
    assert (commands.restore(), "use --replicas 1" in commands.output) == (1, True)
    assert commands.restore("--replicas", "1") == 0, commands.output
    assert [take(target, name) for name in ("LOG", "JOBS")] == [2, 2]


@pytest.mark.parametrize("kind", KINDS)
def test_mirrors_and_sources_continue_after_their_increments(site, commands, kind):
    source, target = empty_server(site, "old", kind), empty_server(site, "new", kind)
    assert not source.create("S")
    assert not source.create("A", mirror={"name": "S"})
    assert not source.create("Z", sources=[{"name": "S"}])
    for count, payload in enumerate((LARGE, "2", "3"), 1):
        source.request("S", payload)
        wait_for(lambda n=count: source.stored("A") == source.stored("Z") == n, "the copies")
        assert commands.backup() == 0
    assert [*commands.kinds().items()][-1] == ("S", "increment")
    assert {*commands.kinds().values()} == {"increment"}
    assert commands.restore() == 0
    target.request("S", "4")
    for name in "AZ":
        wait_for(lambda name=name: ("S", "4") in contents(target, name).values(), name)
        assert contents(target, name) == contents(target, "S")


@pytest.mark.parametrize("letters", ["A", "Z"])
def test_dead_letters_are_saved_after_their_queue_and_restored_before_it(
    site, commands, target, letters
):
    source = empty_server(site, "old")
    assert not source.create(letters, subjects=["failed.*"])
    assert not source.create("JOBS", retention="workqueue")
    assert not source.consumer("c", "JOBS", metadata={"pubsub.dead_letter_subject": "failed.a"})
    assert commands.backup() == 0
    assert [*commands.kinds()] == ["JOBS", letters]
    assert commands.restore() == 0
    assert commands.output.index(f"\n{letters}: ") < commands.output.index("\nJOBS: ")


def test_origins_come_first_even_if_they_send_dead_letters_to_their_copies():
    def stream(name, letters, **config):
        consumer = {"config": {"metadata": {"pubsub.dead_letter_subject": letters}}}
        config |= {"name": name, "subjects": [name]}
        return DescribedStream({"config": config, "state": {}}, {"c": consumer})

    streams = {"A": stream("A", "A", sources=[{"name": "B"}]), "B": stream("B", "A")}
    assert dependencies_first(streams) == ["B", "A"]
    assert dependencies_first(dict(reversed(streams.items()))) == ["B", "A"]


@pytest.mark.parametrize("kind", KINDS)
def test_changes_of_buckets_and_objects_need_only_increments(site, commands, kind):
    source, target = empty_server(site, "old", kind), empty_server(site, "new", kind)

    async def use(server, step):
        async with await nats.connect(commands.url(server)) as client:
            js = client.jetstream(timeout=PATIENCE)
            values = await js.create_key_value(bucket="b", history=2)
            objects = await js.create_object_store("o")
            if step == "fill":
                await values.put("large", LARGE.encode())
                for name in ("kept", "replaced", "deleted"):
                    await values.put(name, b"1")
                    await objects.put(name, random.Random(name).randbytes(300_000))
            elif step == "change":
                for value in b"2", b"3":
                    await values.put("replaced", value)
                await values.purge("deleted")
                await objects.put("replaced", b"new")
                await objects.delete("deleted")
            else:
                assert (await objects.get("replaced")).data == b"new"
                assert sorted(await values.keys()) == ["kept", "large", "replaced"]

    for step in ("fill", "change"):
        asyncio.run(use("old", step))
        assert commands.backup() == 0
    assert commands.kinds() == {"KV_b": "increment", "OBJ_o": "increment"}
    assert commands.restore() == 0
    for name in ("KV_b", "OBJ_o"):
        assert stored_messages(target, name) == stored_messages(source, name)
    asyncio.run(use("new", "check"))


@pytest.mark.slow
def test_mqtt_sessions_are_restored(site, commands):
    ports = {name: free_port() for name in ("old", "new")}
    for name, port in ports.items():
        mqtt = f"mqtt {{ listen: 127.0.0.1:{port}, js_api_timeout: 30s }}"
        site.servers[name] = site.start(f"mqtt-{name}", "native", site.jetstream(name) + mqtt)
    with closing(Device(ports["old"]).connect("d", clean=False)) as subscriber:
        subscriber.subscribe("t")
    for payload in LARGE.encode(), b"2", b"3":
        with closing(Device(ports["old"]).connect("")) as publisher:
            publisher.publish("t", payload)
        assert commands.backup() == 0
    assert commands.restore() == 0, commands.output
    with closing(Device(ports["new"]).connect("d", clean=False)) as subscriber:
        assert subscriber.payloads(3) == [LARGE.encode(), b"2", b"3"]


def test_a_run_writes_only_what_is_new(site, commands, target):
    source = empty_server(site, "old")
    assert not source.create("KV_b", subjects=["k.*"], max_msgs_per_subject=1)
    keys, sizes = [f"k.{number}" for number in range(20_000)], []
    for changed in (keys, keys[::100], []):
        assert not changed or not publish(source, changed, str(len(changed)) * 10)
        assert commands.backup() == 0
        sizes.append(sum(map(len, files(commands).values())))
    assert sizes[1] - sizes[0] < 0.02 * sizes[0]
    assert sizes[2] - sizes[1] < 400
    assert (commands.restore(), target.stored("KV_b")) == (0, len(keys))
    found = (target.api("STREAM.MSG.GET.KV_b", {"last_by_subj": key}) for key in keys[99:102])
    assert [each["message"]["seq"] for each in found] == [100, 20_002, 102]


@pytest.mark.parametrize(("kind", "keys"), [("increment", 1), ("snapshot", 2000)])
def test_only_the_values_that_remain_count_as_new(site, commands, target, monkeypatch, kind, keys):
    monkeypatch.setattr(increments, "_FEW_GETS", 500)
    source = empty_server(site, "old")
    assert not source.create(subjects=["k.*"], max_msgs_per_subject=1)
    publish(source, [f"k.{number}" for number in range(keys)])
    assert commands.backup() == 0
    publish(source, [f"k.{n % keys if n % 700 > 2 else -n}" for n in range(5000)], "new")
    assert (commands.backup(), commands.kinds()) == (0, {"S": kind})
    assert (commands.restore(), contents(target, "S")) == (0, contents(source, "S"))


def test_a_missing_permission_is_named_at_once(site, commands):
    user = 'user: u, password: p, permissions { publish { deny: "$JS.API.STREAM.SNAPSHOT.A" } }'
    users = f"authorization {{ users: [{{ {user} }}] }}\nno_auth_user: u\n"
    site.start("strict", "native", site.jetstream("strict") + users)
    source = site.client("", "strict")
    assert not source.create("A")
    assert not source.create("B")
    assert (commands.backup(server="strict"), commands.kinds()) == (1, {"B": "snapshot"})
    assert "permissions violation for publish to $JS.API.STREAM.SNAPSHOT.A" in commands.output
    assert "trying again" not in commands.output


def test_a_restore_takes_the_last_run_until_a_time(source, target, commands):
    times = three_runs(source, commands)
    for count, at in [*enumerate(times, 1), (3, "0s")]:
        assert (commands.restore("--at", at), target.stored()) == (0, count)
        assert f"Restoring run {count} of {times[count - 1]}\n" in commands.output
        emptied(target)
    assert (commands.restore("--at", "2h"), times[0] in commands.output) == (2, True)
    assert commands.restore("--at", "") == commands.restore("T") == 2
    emptied(source)
    assert (commands.backup(), commands.restore(), commands.restore("S")) == (0, 2, 2)
    assert f"S was deleted after run 3 of {times[2]}: add --at {times[2]}" in commands.output


def test_jobs_for_different_streams_share_a_place(source, target, commands):
    assert not source.create("T")
    for name in "STS":
        source.request(name, "1")
        assert commands.backup(name) == 0
    assert (commands.restore(), target.stored("S"), target.stored("T")) == (0, 3, 1)
    assert (commands.backup("S", "U*"), "has no backup of U*" in commands.output) == (1, True)


def test_a_stream_that_fails_does_not_stop_the_others(source, target, commands, monkeypatch):
    assert not source.create("T")
    assert commands.backup() == 0
    api, failures = Side.api, [0, 10008, 10118]

    async def failing(side, verb, **fields):
        if verb == "STREAM.SNAPSHOT.S":
            if not failures[0]:
                await side.client.close()
            raise MoveFailed("it is offline", failures.pop(0))
        return await api(side, verb, **fields)

    for name in "ST":
        source.request(name, "1")
    monkeypatch.setattr(Side, "api", failing)
    monkeypatch.setattr(session, "_PAUSES", [0] * 5)
    assert (commands.backup(), failures) == (1, [])
    assert commands.output.endswith("has no backup of S\n")
    assert (commands.backups(), commands.output.endswith("without S\n")) == (0, True)
    assert (commands.restore(), target.stored("S"), target.stored("T")) == (0, 1, 1)
    assert "S: restored from run 1 " in commands.output


@pytest.mark.parametrize("use", ["kept", "purged", "never"])
def test_only_a_stream_that_has_never_had_a_message_is_replaced(source, target, commands, use):
    assert (commands.backup(), target.create(), target.consumer()) == (0, 0, 0)
    if use != "never":
        target.request("S", "theirs")
    if use == "purged":
        target.api("STREAM.PURGE.S")
    before = contents(target, "S"), files(commands)
    assert commands.restore() == (use != "never")
    expected = contents(source, "S") if use == "never" else before[0]
    assert (contents(target, "S"), files(commands)) == (expected, before[1])


def test_each_missing_or_damaged_piece_is_named(source, target, commands):
    times = three_runs(source, commands)
    assert (commands.backups("--verify"), "All runs are whole" in commands.output) == (0, True)
    *pieces, _, _, manifest = saved = files(commands)
    for path in (*pieces, manifest):
        data, link = saved[path], 2 if path == manifest else int(path.name[:4])
        flipped = data[:-2] + bytes([data[-2] ^ 1]) + data[-1:]
        for broken in (flipped, data[:-9], b"", *[None] * (path != manifest)):
            path.unlink() if broken is None else path.write_bytes(broken)
            for run in (commands.restore, lambda: commands.backups("--verify")):
                assert run() == 3
                assert f"{path} is {'missing' if broken is None else 'damaged'}" in commands.output
                advice = f"--at {times[link - 1]}" if link else "no earlier run is whole"
                assert advice in commands.output
            assert not target.api("STREAM.NAMES")["streams"]
        path.write_bytes(data)
    pieces[-1].unlink()
    assert (commands.backup(), commands.kinds()) == (0, {"S": "snapshot"})
    assert (commands.restore(), target.stored()) == (0, 3)


def test_a_newer_format_is_refused_untouched(source, target, commands):
    first, *_ = three_runs(source, commands)
    *_, (path, data) = files(commands).items()
    path.write_bytes(data.replace(b'"format":1', b'"format":2'))
    before = files(commands)
    assert commands.backup("--keep", "1ms", "--every", "1s") == commands.backups() == 1
    assert (commands.restore("--at", first), "has format 2" in commands.output) == (1, True)
    assert (files(commands), target.stored()) == (before, -10059)


def test_the_recorded_chains_of_format_1_are_restored(target, commands):
    shutil.copytree(RECORDED / "place", commands.place)
    expected = json.loads((RECORDED / "expected.json").read_text())
    for at, streams in expected.items():
        emptied(target)
        assert commands.restore("--at", at) == 0, commands.output
        assert {name: stored_messages(target, name) for name in streams} == streams
    assert (target.api("CONSUMER.INFO.LOG.c")["num_ack_pending"], take(target, "LOG")) == (1, 4)


@pytest.mark.skipif(sys.platform == "win32", reason="modes")
def test_files_are_private(source, commands):
    assert commands.backup() == 0
    paths = [Path(commands.place), *Path(commands.place).rglob("*")]
    assert {stat.S_IMODE(each.stat().st_mode) for each in paths} == {0o600, 0o700}


def _created_again(source, monkeypatch):
    assert not emptied(source).create()
    publish(source, ["S"] * 3)


def _a_day_later(source, monkeypatch):
    now = time.time_ns
    monkeypatch.setattr(saving.time, "time_ns", lambda: now() + DAY)


def _many(source, monkeypatch):
    monkeypatch.setattr(increments, "_FEW_GETS", 10)
    publish(source, ["S"] * 20)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (_created_again, "the stream is not the same"),
        (_a_day_later, "the last one is a day old"),
        (_many, "many messages are new"),
        (lambda source, _: source.api("STREAM.MSG.DELETE.S", {"seq": 2}), "messages were removed"),
        (
            lambda source, _: source.sync(b"PUB S.\xff 0\r\n\r\n") or source.request("S"),
            "only a snap",
        ),
    ],
)
def test_a_new_chain_begins(source, target, commands, monkeypatch, change, reason):
    three_runs(source, commands)
    change(source, monkeypatch)
    assert (commands.backup(), f"S: snapshot ({reason}" in commands.output) == (0, True)
    assert (commands.restore(), contents(target, "S")) == (0, contents(source, "S"))


def test_increments_do_not_outweigh_their_snapshot(source, commands):
    kinds = []
    for _ in range(4):
        assert commands.backup() == 0
        kinds.append(commands.kinds()["S"])
        source.request("S", LARGE[:25_000])
    assert kinds == ["snapshot", "increment", "increment", "snapshot"]


@pytest.mark.slow
@pytest.mark.parametrize("is_last_gone", [False, True])
def test_sequences_that_are_used_again_begin_a_new_chain(site, target, commands, is_last_gone):
    """A store from a disk image has the stream's time of creation, as after a forced quorum."""
    name = f"image{is_last_gone}"
    store, image = site.directory / f"{name}-store", site.directory / f"{name}-image"

    def restart(between):
        if name in site.servers:
            site.servers[name].stop()
            between()
        site.servers["old"] = site.start(name, "native", site.jetstream(name))
        return site.client("", name)

    source = restart(None)
    assert not source.create(subjects=["S.*"], max_msgs_per_subject=1)
    source.request("S.large", LARGE)
    publish(restart(lambda: shutil.copytree(store, image)), ["S.a", "S.b"], "lost")
    assert commands.backup() == 0
    source = restart(lambda: (shutil.rmtree(store), image.rename(store)))
    publish(source, ["S.a", "S.b", "S.b" if is_last_gone else "S.c"], "new")
    assert (commands.backup(), "the stream is not the same" in commands.output) == (0, True)
    assert (commands.restore(), contents(target, "S")) == (0, contents(source, "S"))


def test_the_older_archives_are_always_whole(site, target, commands):
    source = empty_server(site, "old", options="backup_format: 2.9")
    assert not source.create()
    source.request("S", LARGE)
    three_runs(source, commands)
    assert len(files(commands, "0000.*.s2")) == 3
    assert (commands.restore(), contents(target, "S")) == (0, contents(source, "S"))


def test_a_server_without_the_field_for_increments_is_backed_up(
    source, target, commands, monkeypatch
):
    api = Side.api

    async def of_last_release(side, verb, **fields):
        fields = {key.replace("pubsub_no_messages", "unknown"): it for key, it in fields.items()}
        return await api(side, verb, **fields)

    monkeypatch.setattr(Side, "api", of_last_release)
    assert not source.consumer()
    three_runs(source, commands)
    assert (commands.restore(), target.api("CONSUMER.INFO.S.c")["num_pending"]) == (0, 3)


def test_messages_that_no_run_has_seen_are_reported(source, commands):
    assert commands.backup() == 0
    publish(source, ["S"] * 4)
    source.api("STREAM.PURGE.S", {"keep": 1})
    assert commands.backup() == 0
    assert "S: warning: messages 2 to 4 expired or were removed before" in commands.output


def test_keep_deletes_only_whole_chains_that_no_later_time_needs(
    source, target, commands, monkeypatch
):
    now, hour, clock = time.time_ns, DAY // 24, [0]
    monkeypatch.setattr(time, "time_ns", lambda: now() + clock[0] * hour)
    (foreign := Path(commands.place, "chains", "notes", "a")).parent.mkdir(parents=True)
    foreign.touch()
    found = []
    # a run of all streams supersedes this one
    assert commands.backup("S") == 0
    for clock[0] in (0, 10, 20, 30, 40, 50, 500):
        source.request("S", "1")
        assert commands.backup("--keep", "15h") == 0
        found.append((len(files(commands, "*.json")), len(files(commands, "0000.*.s2"))))
        assert commands.backups("--verify") == 0
    assert found == [(2, 1), (3, 1), (3, 1), (3, 2), (3, 2), (3, 1), (2, 2)]
    assert (commands.restore("--at", "15h"), target.stored(), foreign.exists()) == (0, 7, True)


def test_a_run_whose_chain_was_pruned_meanwhile_fails(source, commands, monkeypatch):
    first = three_runs(source, commands)
    saved_streams = saving.BackupJob._saved_streams
    monkeypatch.setattr(
        saving.BackupJob,
        "_saved_streams",
        lambda job: shutil.rmtree(Path(commands.place, runs.CHAINS)) or saved_streams(job),
    )
    assert (commands.backup(), commands.times()) == (1, first)


@pytest.mark.parametrize("handler", [signal.default_int_handler, signal.SIG_IGN])
def test_sigterm_ends_the_command_even_if_sigint_is_ignored(source, commands, monkeypatch, handler):
    def sleep(seconds):
        signal.raise_signal(signal.SIGTERM)
        pytest.fail("it goes on")

    monkeypatch.setattr(command, "sleep", sleep)
    before = signal.signal(signal.SIGINT, handler)
    try:
        assert (commands.backup("--every", "1h"), "interrupted" in commands.output) == (1, True)
    finally:
        signal.signal(signal.SIGINT, before)


def test_a_run_without_a_named_stream_is_no_success_after_a_restart(source, commands):
    assert (commands.backup("S"), commands.backup("S", "T")) == (0, 1)
    history = runs.RunHistory(command.open_place(commands.place))
    assert (history.last_success(["S"]).number, history.last_success(["S", "T"])) == (1, None)


def test_every_repeats_a_failed_run_and_shows_the_last_success(
    source, commands, monkeypatch, tmp_path
):
    file, address, seen = tmp_path / "backup.prom", f"127.0.0.1:{free_port()}", []
    run = saving.BackupJob.run

    async def failing_first(job, connection):
        if not seen:
            raise OSError("the disk is full")
        return await run(job, connection)

    def sleep(seconds):
        with urlopen(f"http://{address}/metrics", timeout=PATIENCE) as page:
            text = page.read().decode()
        assert text == file.read_text()
        seen.append((seconds <= 60, float(text.split()[-1])))
        source.request("S", "1")
        if len(seen) == 3:
            raise KeyboardInterrupt

    assert commands.backup() == 0
    monkeypatch.setattr(saving.BackupJob, "run", failing_first)
    monkeypatch.setattr(command, "sleep", sleep)
    monkeypatch.setattr(progress, "_LOG_INTERVAL", 0)
    flags = "--every", "1h", "--metrics-file", str(file), "--metrics-listen", address
    assert commands.backup(*flags) == 1
    assert "the run has failed, and will be repeated: the disk is full" in commands.output
    assert commands.output.count("S: increment") == 2
    assert " KiB of about " in commands.output
    ends = [int(each.name.split(".")[2]) / 1e9 for each in files(commands, "*.json")]
    assert seen == [*zip([True, False, False], ends, strict=True)]


@pytest.mark.parametrize(
    "flags",
    [
        *(("--every", text) for text in ("0", "", "soon")),
        ("--keep", "0d"),
        ("--metrics-listen", "127.0.0.1:9464"),
        ("--every", "1m", "--metrics-listen", "9464"),
    ],
)
def test_wrong_flags_are_refused(source, commands, flags):
    assert (commands.backup(*flags), files(commands)) == (2, {})


def test_an_empty_place_is_an_error(target, commands):
    assert (commands.backups(), commands.restore()) == (1, 1)
    assert "there is no backup in" in commands.output
    assert not code(target.api("INFO"))
