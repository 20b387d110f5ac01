"""Under a hard limit, writes that add keys, ids or messages in memory stop at a budget."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import rollover
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.jetstream.streams.intake import Intake
from pubsub.jetstream.streams.memory_budget import RESERVE, budget_for
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.consumers import dead_letters as jobs
from tests.jetstream.world import SlowClock, World, file_store
from tests.support.disk import TestDisk

_MIB = 1 << 20
#: The tables of an index grow in steps, at 256 and at 1,024 rows. Most tests end between those.
_MOST = 900_000
_VALUE = b"v" * 50
_BUCKET = {"max_msgs_per_subject": 1, "discard": "new", "allow_rollup_hdrs": True}
_REFUSAL = {
    "code": 503,
    "err_code": 10023,
    "description": "insufficient resources: keys, message ids and memory streams have used up the "
    "memory budget of server test",
}


@pytest.fixture
def world(backend):
    """Its streams in files keep no messages in memory, with either router."""
    return World(files=file_store)


def limit(world, most=_MOST):
    world.jetstream.usage.memory.configure(256 * _MIB, most)
    return world.jetstream.usage.memory


def key(i):
    return f"S.{i % 2}.{i:01000}", _VALUE


def fill(world, message=key, count=1000):
    """Publish in turns of many messages; return how many were stored before the first refusal."""
    answers = []
    for first in range(0, count, 100):
        for i in range(first, first + 100):
            subject, payload, *headers = message(i)
            answers.append(world.begin(subject, payload, headers))
        world.advance()
        errors = [answer.json.get("error") for (answer,) in answers]
        if any(errors):
            assert errors[-1] == _REFUSAL
            return errors.index(_REFUSAL)
    return None


def state(world, name="S"):
    return world.request(f"STREAM.INFO.{name}")["state"]


_GROWTH = {
    "keys": (_BUCKET, lambda i: (f"S.{i:030}", _VALUE), 150_000),
    "long keys": ({}, key, _MOST),
    "messages in memory": ({"storage": "memory"}, lambda i: ("S.a", _VALUE), 80_000),
    "ids": ({}, lambda i: ("S.a", b"", f"Nats-Msg-Id: {i:036}"), 600_000),
    "long ids": ({}, lambda i: ("S.a", b"", f"Nats-Msg-Id: {i:0120}"), _MOST),
    "ids without interest": (
        {"retention": "interest"},
        lambda i: ("S.a", b"", f"Nats-Msg-Id: {i:0120}"),
        _MOST,
    ),
    "TTLs": ({"allow_msg_ttl": True}, lambda i: ("S.a", b"", "Nats-TTL: 1h"), 80_000),
}


@pytest.mark.parametrize("has_budget", [True, False])
@pytest.mark.parametrize("kind", _GROWTH)
def test_growth_stops_at_the_budget_and_only_if_there_is_one(world, kind, has_budget):
    config, message, most = _GROWTH[kind]
    most = most if has_budget else -1
    budget = limit(world, most)
    world.stream(**config)
    # the budget for ids has to be large against a page of their table
    assert (fill(world, message, 9000 if "ids" in kind else 1000) is None) == (most < 0)
    if most > 0:
        assert 0.9 * most < budget.used < 1.03 * most
        world.request("STREAM.DELETE.S")
        assert (budget.used, budget.shares) == (0, {})


def test_all_streams_share_it_but_messages_in_files_may_use_the_reserve(world):
    world.stream(**_BUCKET)
    world.stream("T", max_msgs=3)
    world.publish("T.a")
    limit(world)
    fill(world)
    assert world.publish(f"T.{'b' * 20}")["error"] == _REFUSAL
    assert fill(world, lambda i: ("T.a", bytes(1000))) is None


def test_the_rows_of_messages_in_files_end_with_the_reserve(world):
    world.stream()
    limit(world, 10_000)
    assert fill(world, lambda i: ("S.a", b"")) is not None
    world.request("STREAM.PURGE.S")
    assert "error" not in world.publish("S.a")


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_reads_acknowledgements_overwrites_and_deletions_go_on(world, storage):
    world.stream(storage=storage, **_BUCKET)
    world.consumer()
    limit(world)
    count = fill(world)
    (delivered,) = world.pull()
    assert world.send(delivered.reply, b"+ACK")
    for i in range(count // 4):
        assert "error" not in world.publish(*key(i))
    assert "error" not in world.publish(key(0)[0], 4 * _VALUE, "Nats-Msg-Id: 1")
    assert "error" not in world.publish(key(1)[0], b"", "KV-Operation: PURGE", "Nats-Rollup: sub")
    assert world.publish(key(count)[0], _VALUE, "KV-Operation: DEL")["error"] == _REFUSAL
    assert world.request("STREAM.MSG.DELETE.S", {"seq": state(world)["first_seq"]})["success"]


def test_growing_overwrites_end_with_the_reserve_and_others_never(world):
    world.stream(storage="memory", **_BUCKET)
    budget = limit(world)
    count = fill(world)
    assert 0 < fill(world, lambda i: (key(i % count)[0], 10 * _VALUE)) < count
    assert budget.most < budget.used <= (1 + RESERVE) * budget.most
    limit(world, 1000)
    assert "error" not in world.publish(*key(count - 1))


def test_seldom_written_keys_among_overwrites_in_memory_stay_within_the_budget(world):
    world.stream(storage="memory", **_BUCKET)
    budget, client = limit(world), world.client()
    for i in range(1, 5):
        for _ in range(BLOCK):
            client.publish(key(0)[0].encode(), _VALUE)
        world.advance()
        assert "error" not in world.publish(*key(i))
    assert 4 * 720 < budget.used < 20 * BLOCK + 30_000


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_a_stream_that_discards_as_much_as_it_gets_goes_on_above_the_budget(world, storage):
    world.stream(storage=storage, max_msgs=10)
    for i in range(10):
        world.publish(*key(9000 + i))
    limit(world, 100)
    assert fill(world) is None


@pytest.mark.parametrize("request_", [None, {"filter": "S.1.>"}, {"keep": 10}])
@pytest.mark.parametrize("storage", ["file", "memory"])
def test_a_purge_makes_room_for_this_stream_and_for_others(world, storage, request_):
    world.stream(storage=storage, **_BUCKET)
    world.stream("T")
    limit(world)
    count = fill(world)
    assert world.request("STREAM.PURGE.S", request_)["purged"]
    assert "error" not in world.publish("T.a")
    assert fill(world, lambda i: key(5000 + i)) > 0.4 * count


def _small_among_large(i):
    return (f"S.1.{i}", b"") if i % 100 else (f"S.0.{i:0500}", bytes(500))


@pytest.mark.parametrize("share", [1.0, 0.6])
@pytest.mark.parametrize("storage", ["file", "memory"])
def test_a_filtered_purge_makes_room_whatever_stays_and_also_far_above_the_budget(
    world, storage, share
):
    world.stream(storage=storage)
    world.stream("T")
    budget, client = limit(world, 100 * _MIB), world.client()
    # Messages leave gaps only if others keep their blocks of the index.
    for subject, payload in map(_small_among_large, range(30_000)):
        client.publish(subject.encode(), payload)
    world.advance()
    limit(world, int(budget.used * share))
    assert world.publish("T.a")["error"] == _REFUSAL
    assert world.request("STREAM.PURGE.S", {"filter": "S.1.>"})["purged"] == 29_700
    assert budget.used < 0.85 * budget.most
    assert "error" not in world.publish("T.a")
    assert "error" not in world.publish("S.1.new")


def test_a_batch_is_stored_or_refused_as_a_whole(world):
    world.stream(allow_atomic=True, storage="memory")
    limit(world, 3000)

    def batch(name, count):
        for number in range(1, count + 1):
            headers = [f"Nats-Batch-Id: {name}", f"Nats-Batch-Sequence: {number}"]
            commit = ["Nats-Batch-Commit: 1"] * (number == count)
            answers = world.send(f"S.{name}{number}", b"", headers + commit)
        return answers[0].json

    assert batch("a", 60)["error"] == _REFUSAL
    assert batch("b", 2)["seq"] == 2


@pytest.mark.parametrize("kind", ["mirror", "sources"])
def test_a_copy_pauses_and_then_misses_nothing(world, kind):
    world.stream()
    for i in range(100):
        world.publish("S.a", b"%d" % i)
    limit(world, 10_000)
    origin = {"mirror": {"name": "S"}} if kind == "mirror" else {"sources": [{"name": "S"}]}
    world.request("STREAM.CREATE.C", {"name": "C", "storage": "memory", **origin})
    for _ in range(5):
        world.advance(1)
    assert 0 < state(world, "C")["messages"] < 100
    assert _REFUSAL["description"] in str(world.request("STREAM.INFO.C")[kind])
    limit(world, _MIB)
    for _ in range(100):
        world.advance(1)
    assert state(world, "C")["messages"] == state(world, "C")["last_seq"] == 100


@pytest.mark.parametrize("most", [5000, _MIB])
def test_a_restore_has_to_fit(world, most):
    config = world.stream()["config"]
    for i in range(100):
        world.publish(*key(i))
    other = World(files=file_store)
    budget = limit(other, most)
    last = restore(other, back_up(world)[0], config)[-1]
    assert (_REFUSAL["description"] in str(last)) == (most == 5000)
    assert (budget.used > 5000, len(budget.shares)) == ((True, 1) if most == _MIB else (False, 0))


def test_a_server_that_starts_above_its_budget_serves_reads_and_purges():
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream(**_BUCKET)
    assert fill(world) is None
    world.close()
    world = World(files=lambda clock: file_store(clock, disk), clock=SlowClock())
    assert limit(world, 20_000).used > 5 * 20_000
    assert world.publish("S.new")["error"] == _REFUSAL
    assert world.request("STREAM.MSG.GET.S", {"last_by_subj": key(7)[0]})["message"]["seq"] == 8
    assert "error" not in world.publish(*key(7))
    assert world.request("STREAM.PURGE.S")["purged"] == 1000
    assert "error" not in world.publish("S.new")


def test_the_expired_ids_of_an_idle_stream_make_room(world):
    world.stream()
    world.stream("T")
    limit(world)
    assert fill(world, _GROWTH["long ids"][1], 9000)
    # Compressing the index makes a little room, too.
    limit(world, _MOST * 9 // 10)
    for seconds, is_refused in (100, True), (30, False):
        world.advance(seconds)
        world.jetstream.memory.tick(0, 0)
        world.advance()
        assert ("error" in world.publish(f"T.{'a' * 200}")) == is_refused


def test_the_log_warns_early_and_once_and_names_the_largest_streams(world):
    watch, released = world.jetstream.memory, []
    watch.release = lambda: released.append(True)
    for name, size in ("T", 100_000), ("S", 770_000):
        world.stream(name, storage="memory")
        world.publish(f"{name}.a", bytes(size))

    def logged(resident=0):
        with capturedLogs() as events:
            for _ in range(3):
                watch.tick(resident, 100 * _MIB)
                world.advance(1)
        return [*map(formatEvent, events)]

    largest = "The largest streams in memory: A > S (0.7 MiB), A > T (0.1 MiB)"
    assert logged(79 * _MIB) == []
    assert logged(81 * _MIB) == [f"The process uses 81 of 100 MiB of memory. {largest}"]
    assert not world.jetstream.problems()
    limit(world, _MIB)
    (line,) = logged()
    assert "memory budget of 1 MiB" in line
    assert line.endswith(largest)
    (problem,) = world.jetstream.problems()
    assert (problem.condition.name, problem.condition.fails) == ("memory_low", ())
    assert not released
    world.request("STREAM.PURGE.S")
    assert logged() == ["JetStream: the memory budget has room again"]
    assert released
    assert not world.jetstream.problems()


@pytest.mark.parametrize("backend", ["native"], indirect=True)
def test_compiled_code_stores_what_fits_and_overwrites_above_the_budget(world, monkeypatch):
    world.stream(**_BUCKET)
    limit(world, 4 * _MIB)
    monkeypatch.setattr(Intake, "answer", None)
    monkeypatch.setattr(IndexedStream, "subject_state", None)
    assert fill(world) is None
    limit(world, 100)
    assert fill(world) is None


@pytest.mark.parametrize(
    ("limit_", "workers", "most"), [(384, 1, 224), (512, 3, 224), (64, 1, 4), (256, 8, 16)]
)
@pytest.mark.parametrize("backend", ["python"], indirect=True)
def test_a_part_of_the_limit_stays_free_besides_the_processes(limit_, workers, most):
    assert budget_for(limit_ * _MIB, workers) == most * _MIB
    assert budget_for(0, workers) == -1


@pytest.mark.parametrize(
    ("queue", "dead", "moves", "moved"),
    [
        ("file", "file", "true", 3),
        ("file", "file", "false", 0),
        ("memory", "file", "true", 3),
        ("memory", "memory", "true", 3),
        ("file", "memory", "true", 0),
    ],
)
def test_a_failed_job_can_leave_its_queue_at_the_budget(world, queue, dead, moves, moved):
    world.stream("DEAD", "dead.>", storage=dead)
    world.stream("ORDERS", retention="workqueue", storage=queue)
    world.consumer(stream="ORDERS", max_deliver=1, metadata=jobs.MOVING | {jobs.MOVE: moves})
    for _ in range(3):
        world.publish("ORDERS.new", bytes(10))
    world.stream()
    budget = limit(world)
    assert fill(world)
    limit(world, budget.used)
    for job in world.pull({"batch": 3}, stream="ORDERS"):
        world.client().publish(job.reply.encode(), b"-NAK")
    world.advance(1)
    assert state(world, "DEAD")["messages"] == moved


_RING = {"storage": "memory", "max_bytes": _MOST + 1}


@pytest.mark.parametrize(
    ("change", "is_refused"),
    [
        ({}, True),
        ({"discard": "new"}, True),
        ({"max_bytes": _MOST}, False),
        ({"max_bytes": -1}, False),
        ({"storage": "file"}, False),
        ({"max_msgs": 10**9}, False),
        ({"max_msgs_per_subject": 1}, False),
        ({"max_age": 10**12}, False),
        ({"retention": "workqueue"}, False),
    ],
)
def test_only_a_ring_that_could_never_fill_is_refused(world, change, is_refused):
    """The others are accepted although the budget is used up, since nothing is reserved."""
    world.stream(**_RING | {"max_bytes": _MOST, "discard": "new"})
    limit(world)
    fill(world)
    world.request("STREAM.CREATE.U", {"name": "U"} | _RING | change | {"max_bytes": 1000})
    for verb, name in ("CREATE", "T"), ("UPDATE", "U"):
        answer = world.request(f"STREAM.{verb}.{name}", {"name": name} | _RING | change)
        assert answer.get("error", {}).get("err_code") == (10028 if is_refused else None)
        assert (f"memory budget of {_MOST} bytes" in str(answer)) == is_refused


def test_an_existing_ring_above_the_budget_can_be_created_again_and_updated(world):
    config = world.stream(**_RING | {"max_bytes": 2 * _MOST})["config"]
    world.publish("S.a")
    limit(world)
    assert "error" not in world.request("STREAM.CREATE.S", config)
    assert "error" not in world.request("STREAM.UPDATE.S", config | {"description": "changed"})
    assert "error" not in world.request("STREAM.UPDATE.S", config | _RING)


@pytest.mark.parametrize("most", [_MOST, _MOST // 3])
def test_a_ring_that_the_budget_stops_names_a_size_with_which_it_wraps(world, most):
    config = world.stream(storage="memory", max_bytes=_MOST)["config"]
    limit(world)
    answers = (world.publish("S.a", bytes(2000 + i % 7 * 900)) for i in range(1000))
    assert any("error" in each for each in answers)
    limit(world, most)
    text = world.publish("S.a", bytes(9000))["error"]["description"]
    assert text.startswith(f"{_REFUSAL['description']}; this stream would fit with a max_bytes of ")
    assert 0.8 * most < (fits := int(text.split()[-1])) < most
    assert "error" not in world.request("STREAM.UPDATE.S", config | {"max_bytes": fits})
    assert fill(world, lambda i: ("S.a", bytes(2000 + i % 7 * 900))) is None


@pytest.mark.parametrize(("purged", "is_copied"), [("S.1.>", True), (key(1)[0], False)])
def test_a_memory_stream_closes_its_gaps_after_a_purge_of_a_tenth(world, purged, is_copied):
    world.stream(storage="memory")
    (share,) = limit(world).shares
    world.jetstream.memory.tick(0, 0)
    fill(world)
    store = share.holdings().store
    packed, loaded = store._messages[2], store.load(3)
    assert world.request("STREAM.PURGE.S", {"filter": purged})["purged"]
    world.advance()
    assert (store._messages[2] is not packed, store.load(3)) == (is_copied, loaded)


def test_rows_are_compressed_when_the_budget_is_nearly_used(world, monkeypatch):
    # no hint compresses them
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 1 << 30)
    world.stream()
    budget, client = limit(world, 100 * _MIB), world.client()
    for i in range(3 * BLOCK):
        client.publish(b"S.%d" % (i * i % 97), b"")
    world.advance()
    world.jetstream.memory.tick(0, 0)
    world.advance()
    limit(world, budget.used * 9 // 10)
    assert world.publish("S.a")["error"] == _REFUSAL
    world.jetstream.memory.tick(0, 0)
    world.advance()
    assert "error" not in world.publish("S.a")


@pytest.mark.parametrize("part", ["streams.stream.Intake", "lifecycle.account.StreamOrigins"])
def test_a_stream_that_cannot_be_set_up_takes_nothing(world, monkeypatch, part):
    config = world.stream()["config"]
    world.publish("S.a")
    account = world.jetstream.accounts[next(iter(world.jetstream.accounts))]
    store, budget, usage = account.streams["S"].stream.store, limit(world), world.jetstream.usage
    before = budget.used, len(budget.shares), {**usage.stored}
    monkeypatch.setattr(f"pubsub.jetstream.{part}", lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        account.host(StreamConfig.from_json(config), store)
    assert (budget.used, len(budget.shares), usage.stored) == before
