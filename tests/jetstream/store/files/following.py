"""A live JetStream, and for each of its streams a second ``Contents`` that gets only the entries.

The methods of :class:`Scene` are the steps of a history. They send requests as clients do, and
wait for nothing: :meth:`Scene.wait` and :meth:`Scene.turn` let the server work.
"""

from __future__ import annotations

import errno
import itertools
import json
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any
from zlib import crc32

import pytest
from twisted.internet.defer import inlineCallbacks

from pubsub.jetstream.consumers.record import ConsumerRecord
from pubsub.jetstream.store.files import checkpoint, reclaim, records, rollover
from pubsub.jetstream.store.files import stream as stream_module
from pubsub.jetstream.store.files.log import StreamLog
from pubsub.jetstream.store.files.pending import PendingWrites
from pubsub.jetstream.store.files.placed import place_at
from pubsub.jetstream.store.files.replay import Contents
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.store_interfaces import ConsumerProgress, StoredMessage, StoreFailed
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import Received, SlowClock, World
from tests.support.disk import TestDisk

__all__ = ["Disagreement", "Follower", "Scene", "scene"]


class Disagreement(AssertionError):
    """The entries of a stream do not give its state."""


class Follower:
    """Applies the writes of one log.

    :param dropped: a kind of entry to ignore, except in the write that creates the stream.
    :param in_runs: whether to use the shortcut for consecutive messages, as a restart does.
    :ivar writes: the place and the bytes of each write.
    :ivar ends: the place after each write, and the last sequence there.
    :ivar messages: all messages that were written, by their places.
    :ivar grouped: the sequences of those in a complete group.
    """

    def __init__(self, salt: int, dropped: int = 0, *, in_runs: bool = False) -> None:
        self._salt, self._dropped, self._in_runs = salt, dropped, in_runs
        self.contents = Contents()
        self.writes: list[tuple[int, bytes]] = []
        self.ends: list[tuple[int, int]] = []
        self.messages: dict[int, StoredMessage] = {}
        self.grouped: set[int] = set()
        self.kinds: Counter[int] = Counter()

    def receive(self, place: int, data: bytes) -> None:
        """Apply one write, which begins at a place."""
        contents, at, group_end, applied = self.contents, 0, 0, 0
        dropped = self._dropped if self.writes else 0
        self.writes.append((place, data))
        if header := records.parse_header(data):
            assert header.first_entry == contents.entry, "segments must follow each other"
            at = records.HEADER_SIZE
        for number in itertools.count(contents.entry):
            if at == len(data):
                break
            record = records.read_record(data, at, self._salt)
            assert record is not None, "a write must consist of whole entries"
            assert record.entry == number, "entry numbers must follow each other"
            size = records.record_size(data, at)
            self.kinds[record.kind] += 1
            if record.kind == records.MESSAGE:
                self.messages[place + at] = StoredMessage(*record[3:])
                self.grouped.update([record.seq] if at < group_end else [])
            elif record.kind == records.GROUP and record.kind != dropped:
                group_end = at + size + record.time
                assert crc32(data[at + size : group_end]) == record.seq, "a group is one write"
            if self._in_runs and at >= applied:
                applied = contents.apply_messages(data, at, place, self._salt)
            if record.kind == dropped:
                # it is counted, so that only its effect is missing
                contents.entry += 1
            elif at >= applied:
                contents.apply(record, place + at, size - records.UNCOUNTED)
            at += size
        self.ends.append((place + at, contents.index.last_seq))

    def before(self, place: int) -> Follower:
        """Another follower, which has only the writes before a place."""
        other = Follower(self._salt, self._dropped)
        for write in self.writes:
            if write[0] < place:
                other.receive(*write)
        return other

    @property
    def seqs(self) -> list[int]:
        """The sequences of the existing messages."""
        return [*self.contents.index.each_from(None, 0)]

    def load(self, seq: int) -> StoredMessage:
        """An existing message, from the place that the index has."""
        return self.messages[self.contents.index.place_of(seq)]

    def progress(self, name: str = "c") -> ConsumerProgress:
        """The progress of a consumer."""
        return self.contents.consumers.all[name][1].progress()

    def differences(self, store: FileStream, *, progress: bool = True) -> list[str]:
        """Compare the state with that of the stream; describe what is not the same."""
        contents, index = self.contents, self.contents.index
        consumers, seqs = contents.consumers.all, self.seqs
        messages = [self.load(seq) for seq in seqs]
        pairs: dict[str, tuple[object, object]] = {
            "stream": (
                (store.account, store.name, store.created, store.config),
                (contents.account, contents.name, contents.created, contents.config),
            ),
            "numbers": (
                (store.first_seq, store.last_seq, store.messages, store.size, store.last_time),
                (index.first_seq, index.last_seq, index.messages, index.size, contents.last_time),
            ),
            "messages": ([store.load(seq) for seq in seqs], messages),
            "subjects": (dict(store.subjects(None)), dict(index.subjects(None))),
            "consumers": (
                {name: config for name, (config, _) in store.consumers().items()},
                {name: config for name, (config, _) in consumers.items()},
            ),
            "lost messages": ([*store.lost], [*contents.losses.lost]),
        }
        if progress:
            pairs["progress"] = (
                {name: _plain(kept.progress()) for name, (_, kept) in store.consumers().items()},
                {name: _plain(kept.progress()) for name, (_, kept) in consumers.items()},
            )
        if store.name == "S":
            # the messages of a schedule have its headers
            given = [each for each in messages if b"Nats-Scheduler" not in each.headers]
            atomic = {each.seq for each in given if b"Nats-Batch-Id" in each.headers}
            pairs["atomic batches"] = (atomic, atomic & self.grouped)
        return [
            f"{what} of {store.name}: {live!r}, but the entries give {applied!r}"
            for what, (live, applied) in pairs.items()
            if live != applied
        ]


def _plain(progress: ConsumerProgress) -> tuple[object, ...]:
    counts = dict(progress.redelivered.items())
    return progress.delivered, progress.ack_floor, dict(progress.pending.items()), counts


def _without_metadata(config: dict[str, Any]) -> dict[str, Any]:
    """Answers add the version of the server."""
    return {**config, "metadata": None}


class Scene:
    """A server with the stream S. Use :func:`scene` to make one.

    :ivar answers: what publishers and requests have received.
    :ivar deliveries: the messages that consumers have delivered.
    :ivar seen: how often the stores have committed, reverted, reloaded and changed their files.
    """

    def __init__(self, make_follower: Callable[[int], Follower]) -> None:
        self._make_follower = make_follower
        self.followers: dict[bytes, Follower] = {}
        self._pending: dict[bytes, PendingWrites] = {}
        self.answers: list[Received] = []
        self.deliveries: list[Received] = []
        self.seen: Counter[str] = Counter()
        self.disk = TestDisk()
        self._differences: list[str] = []
        self._numbers = itertools.count(1)
        self._failing_writes, self._written_part = 0, 0
        self._failing_sync = ""
        self._start(0.0)

    def _start(self, seconds: float) -> None:
        clock = SlowClock()
        clock.rightNow = seconds
        self._threads = threads = Threads(clock)
        self.disk.on_call = self._disk_call
        store = FileStore(
            "/store", clock, threads, 0.0, self.disk, lambda: next(self._numbers).to_bytes(8, "big")
        )
        self.world = World(files=lambda _: store, clock=clock)
        client = self.world.client()
        client.subscribe(b"answer.>", lambda each: self.answers.append(Received.of(each)))
        client.subscribe(b"deliver", self._delivered)

    def _delivered(self, message: Any) -> None:
        if message.reply.startswith(b"$JS.ACK."):
            self.deliveries.append(Received.of(message))

    def _disk_call(self, name: str, path: str) -> int | None:
        self.seen[f"{name} {path.rpartition('.')[2]}"] += 1
        if name == "sync" and self._failing_sync and path.startswith(self._failing_sync):
            raise OSError(errno.EIO, "Input/output error")
        if name == "write" and path.endswith(".log") and self._failing_writes:
            self._failing_writes -= 1
            if not self._written_part:
                raise OSError(errno.EIO, "Input/output error")
            return self._written_part
        return None

    # the comparison

    def observe(self, patch: pytest.MonkeyPatch) -> None:
        """Pass each write to a follower, and compare the two whenever they have to agree. The
        classes are changed, since compiled code does not accept a subclass."""
        write, commit, renew = StreamLog.write, FileStream.begin_commit, FileStream.renew

        def write_and_send(log: StreamLog, *arguments: Any) -> bool:
            place, data = place_at(log.active.number, log.active.size), bytes(log._buffer)
            if wrote := write(log, *arguments):
                self._follower_of(log).receive(place, data)
            return wrote

        def commit_and_compare(store: FileStream, begun: Any) -> None:
            commit(store, begun)
            # a commit without a write ends at once, and what has waited for it may deliver
            has_delivered = begun not in store.commit_queue.commits and store._changed
            if store.failure is None:
                follower = self._follower_of(store.log)
                self._compare("commit", store, follower, progress=not has_delivered)

        def compare_and_renew(store: FileStream) -> None:
            # a new segment repeats the state, which would hide what the commit has left out
            self._compare("commit", store, self._follower_of(store.log))
            renew(store)

        patch.setattr(FileStream, "renew", compare_and_renew)
        patch.setattr(StreamLog, "write", write_and_send)
        patch.setattr(FileStream, "begin_commit", commit_and_compare)
        self._observe_failures(patch)

    def _observe_failures(self, patch: pytest.MonkeyPatch) -> None:
        revert, reload = FileStream.revert, FileStream.reload
        recover, discard = FileStore.recover, PendingWrites.discard

        def discard_and_forget(held: PendingWrites) -> None:
            discard(held)
            self.followers[held._log.stream_id] = self._follower_of(held._log).before(held.end)

        def revert_and_compare(store: FileStream) -> StoreFailed:
            failure = revert(store)
            follower = self._follower_of(store.log)
            if follower.writes and not store.is_broken:
                # consumers keep their progress, and write it with the next commit
                self._compare("revert", store, follower, progress=False)
            return failure

        @inlineCallbacks
        def reload_and_compare(store: FileStream) -> Any:
            yield reload(store)
            if store.log.synced:
                self._compare(
                    "reload", store, self._follower_of(store.log).before(store.log.synced)
                )

        def recover_and_compare(files: FileStore) -> list[tuple[str, FileStream]]:
            found = recover(files)
            for _, store in found:
                follower = self._follower_of(store.log)
                end = max(store.log.held.end, self._written.get(store.log.stream_id, 2**64))
                if follower.ends[-1][0] > end:
                    self.followers[store.log.stream_id] = follower.before(end)
                self._compare("restart", store, self._follower_of(store.log))
            return found

        patch.setattr(PendingWrites, "discard", discard_and_forget)
        patch.setattr(FileStream, "revert", revert_and_compare)
        patch.setattr(FileStream, "reload", reload_and_compare)
        patch.setattr(FileStore, "recover", recover_and_compare)

    def _follower_of(self, log: StreamLog) -> Follower:
        if log.stream_id not in self.followers:
            self.followers[log.stream_id] = self._make_follower(log.salt)
        self._pending[log.stream_id] = log.held
        return self.followers[log.stream_id]

    def _compare(self, event: str, store: FileStream, follower: Follower, **options: bool) -> None:
        # an exception would end in a Deferred of the server
        self.seen[event] += 1
        found = follower.differences(store, **options)
        marked = store.log.synced - store.log.unmarked
        is_known = marked <= follower.contents.synced <= store.log.synced
        if event == "commit" and not store.log.has_entries and not is_known:
            found.append(f"the synced part of {store.name} is not as the entries say")
        self._differences += [f"after a {event}, {each}" for each in found]

    def _hosted(self) -> dict[str, Any]:
        return self.world.jetstream.accounts["A"].streams

    def follower(self, name: str = "S") -> Follower:
        """The follower of an existing stream."""
        return self._follower_of(self._hosted()[name].stream.store.log)

    def check(self) -> None:
        """Raise the first difference so far, and check that only durable messages are visible."""
        if self._differences:
            raise Disagreement(self._differences[0])
        for name, hosted in self._hosted().items():
            synced, ends = hosted.stream.store.log.synced, self.follower(name).ends
            durable = [seq for place, seq in ends if place <= synced] or [
                seq for _, seq in ends[:1]
            ]
            assert hosted.stream.context.visible <= max(durable, default=2**63)

    def check_answers(self) -> None:
        """Compare the entries with what the idle server tells its clients."""
        self._failing_writes = 0
        self.wait(0.1)
        for hosted in self._hosted().values():
            # progress that no client waits for is committed later
            hosted.stream.context.commits.changed()
        self.wait()
        for name in [*self._hosted()]:
            info, follower = self.world.request(f"STREAM.INFO.{name}"), self.follower(name)
            stored = json.loads(follower.contents.config)
            assert _without_metadata(info["config"]) == _without_metadata(stored)
            assert info["state"]["messages"] == len(follower.seqs)
            listed = self.world.request(f"CONSUMER.LIST.{name}")["consumers"]
            for each in listed:
                record = ConsumerRecord.decode(follower.contents.consumers.all[each["name"]][0])
                assert _without_metadata(each["config"]) == _without_metadata(
                    record.config.to_json()
                )
                progress = follower.progress(each["name"])
                applied = progress.delivered, progress.ack_floor, len(progress.pending)
                told = [
                    (each[key]["consumer_seq"], each[key]["stream_seq"])
                    for key in ("delivered", "ack_floor")
                ]
                assert (*told, each["num_ack_pending"]) == applied, (each, applied)
        self.check()

    # steps: time

    def turn(self) -> None:
        """Let the server work for one turn."""
        self.world.turn()

    def hold(self) -> None:
        """Let syncs and other work in threads last until the next :meth:`wait`."""
        if self._threads.held is None:
            self._threads.hold()

    def wait(self, seconds: float = 0.0) -> None:
        """Let the server finish its work, and then let time pass."""
        self._threads.release()
        self.world.advance()
        if seconds:
            self.world.advance(seconds)
        self.check()

    # steps: messages

    def _send(self, subject: str, payload: bytes, headers: Sequence[str], reply: str = "") -> None:
        lines = [line for line in headers if line]
        block = "".join(f"{line}\r\n" for line in ("NATS/1.0", *lines, "")) if lines else ""
        reply = reply or "answer.it"
        self.world.client().publish(subject.encode(), payload, reply.encode(), block.encode())

    def _payload(self, size: int) -> bytes:
        return b"<%d>" % next(self._numbers) + b"x" * size

    def publish(self, subjects: str, header: str = "", size: int = 0) -> None:
        """Publish to ``S.<letter>`` for each letter."""
        for letter in subjects:
            self._send(f"S.{letter}", self._payload(size), [header])

    def atomic_batch(self, subjects: str, header: str = "", end: str = "1") -> None:
        """Publish a batch, whose last message has the header; without an ``end`` it stays open."""
        name = f"Nats-Batch-Id: {next(self._numbers)}"
        for number, letter in enumerate(subjects, 1):
            headers = [name, f"Nats-Batch-Sequence: {number}"]
            if number == len(subjects):
                headers += [header, end and f"Nats-Batch-Commit: {end}"]
            self._send(f"S.{letter}", self._payload(0), headers)

    def fast_batch(self, subjects: str) -> None:
        """Publish a fast batch, and commit it."""
        name = next(self._numbers)
        for number, letter in enumerate(subjects, 1):
            operation = 2 if number == len(subjects) else int(number > 1)
            reply = f"answer.{name}.2.ok.{number}.{operation}.$FI"
            self._send(f"S.{letter}", self._payload(0), [], reply)

    def count(self, subjects: str, increment: int) -> None:
        """Add to counters of the stream C."""
        if "C" not in self._hosted():
            self.create("C", {"subjects": ["C.*"], "allow_msg_counter": True, "max_msgs": 5})
        for letter in subjects:
            self._send(f"C.{letter}", b"", [f"Nats-Incr: {increment:+}"])

    # steps: streams

    def request(self, api: str, body: Any = None) -> None:
        """Send a request to ``$JS.API.<api>``."""
        self._send(f"$JS.API.{api}", b"" if body is None else json.dumps(body).encode(), [])

    def create(self, name: str, config: dict[str, Any]) -> None:
        """Create a stream, and wait for that."""
        self.request(f"STREAM.CREATE.{name}", {"name": name, **config})
        self.wait()

    def update(self, changes: dict[str, Any]) -> None:
        """Change the configuration of S."""
        config = self._hosted()["S"].stream.config.to_json()
        self.request("STREAM.UPDATE.S", {**config, **changes})

    def _seq(self, offset: int) -> int:
        return int(self._hosted()["S"].stream.store.first_seq) + offset

    def purge(self, body: dict[str, Any]) -> None:
        """Purge S; ``seq`` counts from its first message."""
        seq = {"seq": self._seq(body["seq"])} if "seq" in body else {}
        self.request("STREAM.PURGE.S", {**body, **seq})

    def delete(self, offset: int, erase: bool = False) -> None:
        """Delete a message of S, counted from its first one."""
        self.request("STREAM.MSG.DELETE.S", {"seq": self._seq(offset), "no_erase": not erase})

    # steps: consumers

    def consumer(self, name: str, config: dict[str, Any]) -> None:
        """Create or update a consumer of S."""
        fields = {"durable_name": name, "ack_policy": "explicit", "ack_wait": 2 * 10**9, **config}
        self.request(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": fields})

    def pull(self, name: str, batch: int) -> None:
        """Request messages."""
        body = json.dumps({"batch": batch, "expires": 10**9}).encode()
        self._send(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", body, [], "deliver")

    def answer(self, verb: str, back: Sequence[int]) -> None:
        """Answer deliveries, counted back from the latest one."""
        for each in back:
            if each < len(self.deliveries):
                subject = self.deliveries[-1 - each].reply.encode()
                self.world.client().publish(subject, verb.encode(), b"answer.it" * (each % 2))

    # steps: faults

    def fail_writes(self, count: int, part: int = 0) -> None:
        """Let the next writes to segments fail; with ``part``, after so many bytes."""
        self._failing_writes, self._written_part = count, part

    def fail_sync(self, subjects: str) -> None:
        """Lose the commit of some messages. Then S refuses changes, so restart the server."""
        self._failing_writes = 0
        self.wait()
        self._failing_sync = "/store/streams/A/S."
        self.publish(subjects)
        self.wait()
        self._failing_sync = ""
        self.restart(kill=True)

    def restart(self, kill: bool = False) -> None:
        """Stop the server or kill it, and start it again."""
        self._failing_writes = 0
        # until a failed write is reverted, its first entries are in the file
        if not kill or any(each.stream.store.failure for each in self._hosted().values()):
            self.wait()
        if not kill:
            self.world.close()
        # a kill loses the pending writes that no thread has done yet
        self._written = {key: each.end for key, each in self._pending.items() if kill}
        self.disk.kill()
        self._start(self.world.clock.seconds())
        self.wait()


@contextmanager
def scene(
    config: dict[str, Any], dropped: int = 0, *, in_runs: bool = False, in_steps: bool = False
) -> Iterator[Scene]:
    """Provide a scene with small segments. At its end, compare once more, also after a restart.

    :param config: the configuration of S, besides its subjects and all optional features.
    :param in_steps: whether even small checkpoints are written in steps.
    """
    features = ("rollup_hdrs", "msg_ttl", "atomic", "batched", "msg_schedules")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rollover, "SMALLEST_SEGMENT", 3000)
        patch.setattr(stream_module, "RECLAIM_AFTER", 500)
        patch.setattr(reclaim, "_LITTLE", 100)
        patch.setattr(reclaim, "_SLICE", 2)
        patch.setattr(reclaim, "_TOGETHER", 2)
        if in_steps:
            patch.setattr(checkpoint, "STEP", 2)
        made = Scene(lambda salt: Follower(salt, dropped, in_runs=in_runs))
        made.observe(patch)
        allowed = {f"allow_{each}": True for each in features}
        made.create("S", {"subjects": ["S.*"], **allowed, **config})
        assert "error" not in made.answers.pop().json
        yield made
        made.check_answers()
        made.restart()
