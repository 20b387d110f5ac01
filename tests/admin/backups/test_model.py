"""Each restored run is compared with a model of the streams.

Clients change the streams between runs, and between the requests of a run. Runs are killed, and
overlap. A restored stream has to have what it had throughout its run, and nothing that it never
had during it: without changes meanwhile, exactly the model.
"""

from __future__ import annotations

import random
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager

import pytest

from pubsub.admin.backups import increments, saving
from pubsub.admin.backups.places import open_place
from pubsub.admin.backups.runs import RunHistory
from pubsub.admin.move.side import Side
from tests.admin.backups.kit import (
    Commands,
    contents,
    emptied,
    empty_server,
    publish,
    site,
    start_cluster,
)
from tests.jetstream.processes.clients import code
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for
from tests.support.seaweed import s3_url, seaweed
from tests.support.thorough import rounds

__all__ = ["s3_url", "seaweed", "site"]

STREAMS = {
    "LOG": {},
    "RING": {"max_msgs": 30},
    "KEYS": {"max_msgs_per_subject": 1},
    "HISTORY": {"max_msgs_per_subject": 3, "allow_rollup_hdrs": True},
    "ROLLED": {"allow_rollup_hdrs": True},
}
#: The command, which is killed before its nth piece appears.
KILLED = """
import contextlib, os, sys
from pubsub.admin import main
from pubsub.admin.backups import command
left, place = int(sys.argv[1]), command.open_place(sys.argv[6])
writing = place.writing
@contextlib.contextmanager
def fatal(name):
    global left
    with writing(name) as file:
        yield file
        if (left := left - 1) < 0:
            os.kill(os.getpid(), 9)
place.writing, command.open_place = fatal, lambda text: place
place.create = lambda *_: os.kill(os.getpid(), 9)
main.main(sys.argv[2:])
"""


class Window:
    """What the streams have had throughout a run, and at any time in it."""

    def __init__(self, streams):
        self.always = {name: dict(each) for name, each in streams.items()}
        self.ever = {name: dict(each) for name, each in streams.items()}
        self.keys = {subject for subject, _ in streams["KEYS"].values()}

    def note(self, name, messages):
        self.ever[name] |= messages
        self.always[name] = dict(self.always[name].items() & messages.items())
        if name == "KEYS":
            self.keys &= {subject for subject, _ in messages.values()}

    def check(self, name, restored):
        assert not restored.items() - self.ever[name].items(), f"{name} has a deleted message"
        assert not self.always[name].items() - restored.items(), f"{name} lacks a message"
        if name == "KEYS":
            assert not self.keys - {each[0] for each in restored.values()}, "KEYS lacks a key"


class World:
    """The streams, their model, and the window of each run."""

    def __init__(self, client, commands, seed, replicas=1):
        self.client, self.commands, self.random = client, commands, random.Random(seed)
        self.streams, self.windows, self._open = {name: {} for name in STREAMS}, {}, []
        self._configs, self._number, self.kinds = {}, 0, []
        for name, limits in STREAMS.items():
            config = {"name": name, "subjects": [f"{name}.*"], "num_replicas": replicas, **limits}
            self._configs[name] = client.insist(f"STREAM.CREATE.{name}", config)["config"]
            # so that increments do not outweigh the snapshot at once
            self.put(name, "large", payload=self.random.randbytes(20_000).hex())

    def _keep(self, name, is_kept):
        kept = {seq: each for seq, each in self.streams[name].items() if is_kept(seq, each[0])}
        self.streams[name] = kept
        for window in self._open:
            window.note(name, kept)

    def put(self, name, key=None, is_rollup=False, payload=""):
        self._number += 1
        subject = f"{name}.{self.random.randrange(6) if key is None else key}"
        payload, config = payload or str(self._number), STREAMS[name]
        last = self.client.store(subject, payload) if not is_rollup else None
        last = (last or self.client.request(subject, payload, ["Nats-Rollup: sub"]))["seq"]
        self.streams[name][last] = subject, payload
        same = [seq for seq, each in self.streams[name].items() if each[0] == subject]
        room = 1 if is_rollup else config.get("max_msgs_per_subject", len(same))
        gone = same[:-room] + [*self.streams[name]][: -config.get("max_msgs", 10**9)]
        self._keep(name, lambda seq, _: seq not in gone)

    def delete(self, name, seq):
        assert self.client.api(f"STREAM.MSG.DELETE.{name}", {"seq": seq})["success"]
        self._keep(name, lambda each, _: each != seq)

    def purge(self, name, **request):
        assert self.client.api(f"STREAM.PURGE.{name}", request)["success"]
        end, only = request.get("seq", 10**9), request.get("filter")
        self._keep(name, lambda seq, subject: seq >= end or only not in (None, subject))

    def expire(self, name):
        brief = {"max_age": 10**8, "duplicate_window": 10**8}
        self.client.insist(f"STREAM.UPDATE.{name}", self._configs[name] | brief)
        wait_for(lambda: self.client.stored(name) == 0, "the expiry")
        self.client.insist(f"STREAM.UPDATE.{name}", self._configs[name])
        self._keep(name, lambda *_: False)

    def change(self, name=None):
        name, chance = name or self.random.choice([*STREAMS]), self.random.random()
        seqs = [*self.streams[name]][1:]
        if chance < 0.9 or not seqs:
            self.put(name, is_rollup=chance < 0.15 and "allow_rollup_hdrs" in STREAMS[name])
        elif chance < 0.94:
            seq = self.random.choice(seqs)
            key = self.streams[name][seq][0].split(".")[1]
            self.delete(name, seq)
            # as many messages as before
            self.put(name, key)
        elif chance < 0.98:
            self.purge(name, filter=f"{name}.{self.random.randrange(6)}")
        else:
            self.purge(name, seq=self.random.choice(seqs))

    def step_down(self, name):
        leader = self.client.insist(f"STREAM.INFO.{name}")["cluster"]["leader"]
        assert not code(self.client.api(f"STREAM.LEADER.STEPDOWN.{name}"))
        wait_for(
            lambda: (
                self.client.insist(f"STREAM.INFO.{name}")["cluster"].get("leader", leader) != leader
            ),
            "another leader",
        )

    def back_up(self):
        self._open.append(window := Window(self.streams))
        assert self.commands.backup() == 0, self.commands.output
        self._open.remove(window)
        self.kinds += self.commands.kinds().values()
        (run,) = {*RunHistory(open_place(self.commands.place)).runs} - self.windows.keys()
        self.windows[run] = window

    @contextmanager
    def disturbed(self, act, share, most):
        """Call a function with the name of a stream, after some of the infos of it."""
        api, left, is_acting = Side.api, most, False

        async def disturbing(side, verb, **fields):
            nonlocal left, is_acting
            answer = await api(side, verb, **fields)
            is_due = verb.startswith(("STREAM.INFO.", "STREAM.SNAPSHOT.")) and not is_acting
            if is_due and left and self.random.random() < share:
                left, is_acting = left - 1, True
                with ThreadPoolExecutor(1) as thread:
                    thread.submit(act, verb.split(".")[2]).result()
                is_acting = False
            return answer

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Side, "api", disturbing)
            yield

    def kill_a_run(self):
        commands, pieces = self.commands, str(self.random.randrange(8))
        arguments = pieces, "backup", "--server", commands.url("old"), "--to", commands.place
        killed = subprocess.run([sys.executable, "-c", KILLED, *arguments], capture_output=True)
        assert killed.returncode == -signal.SIGKILL, killed.stderr

    def live(self, events):
        self.back_up()
        for event in self.random.sample(events, len(events)):
            for _ in range(self.random.randrange(10, 30)):
                self.change()
            if event == "kill":
                self.kill_a_run()
            elif event == "expiry":
                self.expire(self.random.choice([*STREAMS]))
            act, share, most = {
                "writes": (lambda name: [self.change(name) for _ in range(3)], 0.6, 25),
                "overlap": (lambda name: (self.change(name), self.back_up()), 0.2, 1),
                "election": (self.step_down, 0.3, 2),
            }.get(event, (None, 0, 0))
            with self.disturbed(act, share, most):
                self.back_up()
        assert {name: contents(self.client, name) for name in STREAMS} == self.streams

    def check(self, target):
        """Restore the last run, and delete its manifest, until there is none."""
        commands = self.commands
        assert commands.backups("--verify") == 0, commands.output
        for run in sorted(self.windows, reverse=True):
            assert commands.restore("--replicas", "1") == 0, commands.output
            assert f"Restoring {run}\n" in commands.output
            for name in STREAMS:
                self.windows[run].check(name, contents(target, name))
            emptied(target)
            open_place(commands.place).delete(run.name)


EVENTS = ["quiet", "quiet", "writes", "writes", "writes", "overlap", "expiry", "kill"]
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform == "win32", reason="SIGKILL"),
    pytest.mark.time_limit(300),
]


@pytest.fixture(scope="module")
def cluster(site):
    return start_cluster(site, "ours")


@needs_engine
@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(1, 20)))
@pytest.mark.parametrize("place", ["tmp_path", "s3_url"])
def test_runs_of_a_cluster(site, cluster, capsys, request, place, seed):
    commands = Commands(site, capsys, request.getfixturevalue(place))
    site.servers["old"] = site.servers[cluster[0]]
    world = World(emptied(site.client("", "old")), commands, f"{place}{seed}", replicas=3)
    world.live([*EVENTS, "election"])
    assert world.kinds.count("increment") >= 10
    world.check(empty_server(site, "new"))


@pytest.mark.interop
@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(1, 20)))
def test_runs_of_nats_server(site, capsys, tmp_path, seed):
    world = World(empty_server(site, "old", "newer"), Commands(site, capsys, tmp_path), seed)
    world.live(EVENTS[:-1])
    assert world.kinds.count("increment") >= 10
    world.check(empty_server(site, "new", "newer"))


def _delete(world):
    world.delete("LOG", 2)


def _delete_and_put(world):
    world.delete("HISTORY", 3)
    world.put("HISTORY", 0)


def _overwrite(world):
    world.purge("KEYS", filter="KEYS.1")
    world.put("KEYS", 2)


async def _trusting(self, replaced):
    self._remove(replaced.values())


@pytest.mark.parametrize(
    ("change", "name", "fault"),
    [
        (_delete, "_surplus", lambda *_: 0),
        (_delete_and_put, "_remove_replaced", _trusting),
        (_overwrite, "_surplus", lambda *_: 0),
    ],
)
@pytest.mark.parametrize("is_faulty", [False, True])
def test_the_model_notices_a_missing_rule(
    site, capsys, tmp_path, monkeypatch, change, name, fault, is_faulty
):
    world = World(empty_server(site, "old"), Commands(site, capsys, tmp_path), 0)
    for stream, key in [("LOG", 0), ("LOG", 0), ("KEYS", 1), *[("HISTORY", 0)] * 3]:
        world.put(stream, key)
    world.back_up()
    change(world)
    if is_faulty:
        monkeypatch.setattr(increments.Increment, name, fault)
    world.back_up()
    if not is_faulty:
        world.check(empty_server(site, "new"))
        return
    with pytest.raises(AssertionError, match="has a deleted message"):
        world.check(empty_server(site, "new"))


@pytest.mark.interop
@pytest.mark.parametrize("is_faulty", [False, True])
def test_keys_that_a_snapshot_of_nats_server_loses_are_added(
    site, capsys, tmp_path, monkeypatch, is_faulty
):
    source, commands = empty_server(site, "old", "newer"), Commands(site, capsys, tmp_path)
    assert not source.create("KEYS", subjects=["k.*"], max_msgs_per_subject=1)
    keys = [f"k.{number}" for number in range(400)]
    # beyond the window, so that the snapshot waits for its reader
    publish(source, keys, random.Random(0).randbytes(50_000).hex())
    api = Side.api

    async def overwriting(side, verb, **fields):
        answer = await api(side, verb, **fields)
        if verb.startswith("STREAM.SNAPSHOT."):
            publish(source, keys[::-1], "new")
        return answer

    monkeypatch.setattr(Side, "api", overwriting)
    if is_faulty:
        monkeypatch.setattr(saving, "replaces_messages", lambda config: False)
    assert commands.backup() == 0, commands.output
    target = empty_server(site, "new", "newer")
    assert commands.restore() == 0, commands.output
    assert (contents(target, "KEYS") == contents(source, "KEYS")) != is_faulty
    assert (target.stored("KEYS") < len(keys)) == is_faulty


def _back_up_during(work, world, monkeypatch):
    # beyond the window, so that the snapshot waits for its reader
    for key in range(1, 40):
        world.put("HISTORY", key, payload=world.random.randbytes(300_000).hex())
    backup = Side.backup

    @asynccontextmanager
    async def disturbed(side, name, **options):
        async def chunks_of(chunks):
            yield await anext(chunks)
            if name == "HISTORY":
                work()
                # more than this server copies, so that its snapshot has another round
                for key in range(20, 40):
                    world.put("HISTORY", key, is_rollup=True)
            async for chunk in chunks:
                yield chunk

        async with backup(side, name, **options) as (saved, chunks):
            yield saved, chunks_of(chunks)

    monkeypatch.setattr(Side, "backup", disturbed)
    world.back_up()


@pytest.mark.parametrize("kind", ["native", pytest.param("newer", marks=pytest.mark.interop)])
def test_a_deletion_during_a_snapshot_saves_the_oldest_value(
    site, capsys, tmp_path, monkeypatch, kind
):
    world = World(empty_server(site, "old", kind), Commands(site, capsys, tmp_path), 0)
    for _ in range(3):
        world.put("HISTORY", 0)
    _back_up_during(lambda: _delete_and_put(world), world, monkeypatch)
    world.check(empty_server(site, "new", kind))


@pytest.mark.interop
@pytest.mark.parametrize(("kind", "target"), [("native", "newer"), ("newer", "native")])
def test_a_deletion_during_a_snapshot_saves_the_oldest_key_of_a_full_stream(
    site, capsys, tmp_path, monkeypatch, kind, target
):
    monkeypatch.setitem(STREAMS, "HISTORY", STREAMS["HISTORY"] | {"max_msgs": 45})
    world = World(empty_server(site, "old", kind), Commands(site, capsys, tmp_path), 0)
    for key in ("first", "second", 0, 0, 0):
        world.put("HISTORY", key)

    def replace_keys():
        # leaves room for a rollup
        for seq in (2, 3):
            world.delete("HISTORY", seq)
        world.put("HISTORY", "other")

    with monkeypatch.context() as patch:
        _back_up_during(replace_keys, world, patch)
    assert f"messages: {len(world.streams['HISTORY'])}\n" in world.commands.output
    world.put("HISTORY", 0)
    world.back_up()
    assert world.commands.kinds()["HISTORY"] == "increment"
    world.check(empty_server(site, "new", target))
