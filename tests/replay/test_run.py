"""A replay against JetStream in this process, with a driver that can fail at each request."""

from __future__ import annotations

import random
from itertools import count

import pytest

from pubsub.jetstream.consumers.dead_letters import SUBJECT
from pubsub.jetstream.fields import parse_moment
from pubsub.replay import cache
from pubsub.replay import run as run_module
from pubsub.replay.letters import ReasonGroups
from pubsub.replay.requests import UNANSWERED, JobPublish, ReplayFailed
from tests.replay.queues import Queue

QUOTA = {"pubsub.max_msgs_per_prefix": "3", "pubsub.prefix_tokens": "2"}
LOST = {"error": {"kind": UNANSWERED, "description": "no answer"}}
REFUSED = {"error": {"err_code": 10167, "description": "too many requests"}}


class Killed(Exception):
    pass


@pytest.fixture(params=[0, 3000, 2**20], ids=["no cache", "small cache", "cache"])
def cache_bytes(request, monkeypatch):
    if request.param:
        monkeypatch.setattr(Queue, "source", cache.CachedLetters)
        monkeypatch.setattr(cache, "_MAX_BYTES", request.param)
    return request.param


with_caches = pytest.mark.usefixtures("cache_bytes")


@with_caches
@pytest.mark.parametrize("pause", [0, 121])
def test_a_kill_at_any_request_loses_nothing_and_doubles_nothing_in_the_window(pause, monkeypatch):
    monkeypatch.setattr(run_module, "_BATCH", 2)
    doubled = False
    for limit in count():
        queue = Queue(3)

        def network(request, queue=queue, limit=limit):
            if len(queue.sent) == limit:
                raise Killed
            return queue.perform(request)

        queue.network = network
        try:
            queue.replay()
            break
        except Killed:
            queue.network = queue.perform
        queue.advance(pause)
        queue.replay()
        jobs, letters = queue.numbers()
        assert ({*jobs}, letters) == ({1, 2, 3}, [])
        doubled |= jobs != [1, 2, 3]
    assert limit > 12
    assert doubled == bool(pause)


@with_caches
@pytest.mark.parametrize("seed", range(5))
def test_refusals_lost_answers_and_gaps_change_nothing(seed):
    queue, chance = Queue(60), random.Random(seed)
    kept = sorted(chance.sample(range(1, 61), 5 + 12 * seed))
    for seq in {*range(1, 61)} - {*kept}:
        queue.request("STREAM.MSG.DELETE.D", {"seq": seq})
    queue.network = lambda request: (
        REFUSED if chance.random() < 0.2 else chance.choice([LOST, *[queue.perform(request)] * 4])
    )
    assert queue.replay().done == len(kept)
    assert [*map(sorted, queue.numbers())] == [kept, []]


@pytest.mark.parametrize("answer", [LOST, REFUSED])
def test_a_queue_that_stays_unavailable_ends_the_run_and_its_letters_stay(answer):
    queue = Queue(3)
    queue.network = lambda each: answer if getattr(each, "seq", 0) == 2 else queue.perform(each)
    with pytest.raises(ReplayFailed, match=answer["error"]["description"]):
        queue.replay()
    assert queue.numbers() == [[1, 3], [2]]


@with_caches
def test_jobs_that_fail_again_wait_for_the_next_run_and_keep_their_first_id():
    queue = Queue()
    queue.fail(1, "boom", "S.a", "Nats-Msg-Id: order-7", "Trace: 1")

    def network(request):
        answer = queue.perform(request)
        if isinstance(request, JobPublish):
            queue.send(queue.pull()[0].reply, b"+TERM")
        return answer

    queue.network = network
    assert (queue.replay().done, queue.numbers()) == (1, [[], [1]])
    queue.network = queue.perform
    run = queue.survey()
    queue.fail(2)
    queue.drive(run.run())
    assert queue.numbers() == [[1], [2]]
    lines = queue.messages("S")[0].headers.split(b"\r\n")[1:-2]
    assert [each for each in lines if not each.startswith(b"Nats-")] == [
        b"Trace: 1",
        b"Replay-Original-Msg-Id: order-7",
    ]


@pytest.mark.parametrize(
    ("selection", "jobs"),
    [
        ({"reason_part": "Error"}, [1, 2, 3]),
        ({"reason_prefix": "KeyError:"}, [1, 3]),
        ({"reason": "KeyError: 1"}, [1]),
        ({"subject": "*.b"}, [2, 4]),
        ({"first": 2, "last": 3}, [2, 3]),
        ({"since": 2, "until": 3}, [2, 3]),
        ({"since": 3, "until": 4, "subject": "S.a"}, [3]),
        ({"consumer": "other"}, []),
        ({"first": 9}, []),
    ],
)
@with_caches
def test_only_the_selected_letters_move(selection, jobs):
    queue = Queue()
    for number, reason in enumerate(["KeyError: 1", "OSError", "KeyError: 12", "late"], 1):
        queue.fail(number, reason, "S.a" if number % 2 else "S.b")
        queue.advance(1)
    times = {
        name: parse_moment(queue.request("STREAM.MSG.GET.D", {"seq": seq})["message"]["time"])
        for name, seq in selection.items()
        if name in ("since", "until")
    }
    queue.replay(**selection | times)
    assert queue.numbers() == [jobs, sorted({1, 2, 3, 4} - {*jobs})]


@pytest.mark.parametrize(
    ("headers", "config", "cause"),
    [
        ({"Subject": ""}, {}, "Dead-Letter-Subject is missing"),
        ({"Stream": ""}, {}, "Dead-Letter-Stream is missing"),
        ({"Stream": "T.x"}, {}, "name of the stream is invalid"),
        ({"Stream": "GONE"}, {}, "stream not found"),
        ({"Subject": "$JS.API.STREAM.PURGE.D"}, {}, "invalid or reserved"),
        ({"Subject": "T.a b"}, {}, "invalid or reserved"),
        ({"Subject": "T.*"}, {}, "invalid or reserved"),
        ({"Subject": "T." + "a" * 5000}, {}, "invalid or reserved"),
        ({"Subject": "S.a"}, {}, "not among those of T"),
        ({"Omitted-Headers": "1"}, {}, "lacks some headers"),
        ({}, {"no_ack": True}, "does not acknowledge"),
        ({}, {"retention": "interest"}, "interest retention"),
        ({}, {"subject_transform": {"src": "T.>", "dest": "T.x.>"}}, "a second time"),
        ({}, {"max_msg_size": 1}, "message size exceeds"),
    ],
)
def test_a_letter_that_cannot_be_sent_stays_and_is_reported(headers, config, cause):
    queue = Queue(1)
    queue.stream("T", **config)
    headers = {"Stream": "T", "Subject": "T.a", **headers}
    queue.publish("D.a", b"2", *(f"Dead-Letter-{k}: {v}" for k, v in headers.items() if v))
    queue.fail(3)
    (line,) = queue.replay().skipped.lines()
    assert cause in line
    assert line.endswith("(sequence 2)")
    assert (queue.numbers(), queue.messages("T")) == ([[1, 3], [2]], [])


def test_a_letter_cannot_instruct_the_stream():
    queue = Queue(1, "limits", allow_rollup_hdrs=True)
    queue.request("STREAM.UPDATE.D", {"name": "D", "subjects": ["D.>"], "allow_rollup_hdrs": True})
    queue.publish(
        "D.a", b"2", "Dead-Letter-Stream: S", "Dead-Letter-Subject: S.a", "Nats-Rollup: all"
    )
    queue.replay()
    assert queue.numbers() == [[1, 2], []]


@pytest.mark.parametrize(
    ("config", "subject", "warning"),
    [
        ({}, "S.b", ""),
        ({}, "S.a", "S > audit will receive"),
        ({"max_msgs": 4}, "S.b", ""),
        ({"max_msgs": 3}, "S.b", "discards its oldest"),
        ({"max_msgs_per_subject": 3}, "S.b", "replace newer"),
        ({"metadata": QUOTA}, "S.b", "replace newer"),
        ({"republish": {"src": ">", "dest": "copy.>"}}, "S.b", "will republish"),
    ],
)
def test_the_survey_warns_of_side_effects_and_changes_nothing(config, subject, warning):
    queue = Queue(2, "limits", **config)
    queue.consumer("audit", filter_subject=subject)
    assert [warning in each for each in queue.survey().targets.warnings] == [True] * bool(warning)
    assert queue.numbers() == [[1, 2], [1, 2]]


def test_no_job_is_sent_if_letters_cannot_be_deleted():
    queue = Queue(1)
    queue.request("STREAM.UPDATE.D", {"name": "D", "subjects": ["D.>"], "deny_delete": True})
    with pytest.raises(ReplayFailed, match="deny_delete"):
        queue.replay()
    assert queue.numbers() == [[], [1]]


@pytest.mark.parametrize(("rate", "seconds"), [(0, 0), (0.25, 40), (20, 0.5)])
def test_the_rate_spreads_the_jobs(rate, seconds):
    queue = Queue(11)
    assert (queue.replay(rate=rate).done, queue.now) == (11, pytest.approx(seconds))


def test_reading_stays_at_most_two_batches_ahead_of_removing():
    queue, ahead = Queue(800), 0
    run = queue.survey()
    queue.sent.clear()
    queue.drive(run.run())
    for request in queue.sent:
        ahead += {"STREAM.MSG.GET": 1, "STREAM.MSG.DELETE": -1}.get(request[0], 0)
        assert ahead <= 512
    assert run.done == 800


def test_reasons_that_name_their_jobs_form_one_group_and_groups_are_bounded():
    groups = ReasonGroups()
    for reason in ["OSError: a"] * 3 + ["OSError: b"] * 2:
        groups.add(reason)
    for number in range(1000):
        groups.add(f"KeyError: {number}")
        groups.add(f"job {number} failed")
    listed = groups.listed()
    assert listed[:3] == [
        (1000, "KeyError:", "KeyError: 0"),
        (3, "OSError: a", ""),
        (2, "OSError: b", ""),
    ]
    assert (len(listed), groups.others) == (101, 902)


def test_only_letters_beyond_the_cache_are_read_again(cache_bytes):
    queue = Queue(9)
    run = queue.survey(rate=1)
    queue.sent.clear()
    queue.drive(run.run())
    gets = sum(each[0] == "STREAM.MSG.GET" for each in queue.sent)
    assert (run.done, gets) == (9, {0: 9, 3000: 6, 2**20: 0}[cache_bytes])


@with_caches
def test_a_letter_that_is_deleted_after_the_survey_is_not_sent():
    queue = Queue(3)
    run = queue.survey()
    queue.request("STREAM.MSG.DELETE.D", {"seq": 2})
    queue.fail(4)
    queue.drive(run.run())
    assert queue.numbers() == [[1, 3], [4]]


@pytest.mark.parametrize("limit", [{"max_msgs": 3}, {"metadata": QUOTA}])
def test_a_job_that_a_full_queue_has_rejected_is_no_duplicate_later(limit):
    queue = Queue(4, discard="new", **limit)
    assert (queue.replay().done, queue.numbers()) == (3, [[1, 2, 3], [4]])
    queue.send(queue.pull()[0].reply, b"+ACK")
    assert (queue.replay().done, queue.numbers()) == (1, [[2, 3, 4], []])


def test_a_report_has_only_the_start_of_a_long_error():
    queue, error = Queue(1), {"error": {"description": "x" * 100_000}}
    queue.network = lambda each: (
        error if isinstance(each, JobPublish) or "LIST" in each.verb else queue.perform(each)
    )
    run = queue.replay()
    assert [len(each) < 2000 for each in (*run.skipped.lines(), *run.targets.warnings)] == [
        True
    ] * 2


def test_the_job_of_a_restricted_user_is_no_duplicate_of_its_first_publish():
    queue, ids = Queue(), ("Nats-Msg-Id: 7", f"Pubsub-Scoped-Id: $USER.{'0' * 32}.7")
    queue.fail(1, "boom", "S.a", *ids)
    assert queue.publish("S.a", b"1", *ids)["duplicate"]
    assert (queue.replay().duplicates, queue.numbers()) == (0, [[1], []])


def kept_jobs(retention="workqueue"):
    """A queue that has kept three jobs beside their letters."""
    queue = Queue(retention=retention)
    metadata = {SUBJECT: "D.a", "pubsub.dead_letter_move": "false"}
    queue.consumer(metadata=metadata, filter_subject="S.*", max_deliver=1)
    for number in b"1", b"2", b"3":
        queue.publish("S.a", number)
        queue.send(queue.pull()[0].reply, b"-NAK")
    assert queue.numbers() == [[1, 2, 3], [1, 2, 3]]
    return queue


@with_caches
@pytest.mark.parametrize(("retention", "originals"), [("workqueue", 3), ("limits", 0)])
def test_a_work_queue_loses_the_originals_of_replayed_jobs(retention, originals):
    queue = kept_jobs(retention)
    assert queue.replay().originals == originals
    assert [each.seq for each in queue.messages("S")] == [*range(1 + originals, 7)]


@pytest.mark.parametrize(
    ("subject", "payload", "is_older"),
    [("S.b", b"1", True), ("S.a", b"2", True), ("S.a", b"1", False)],
)
def test_another_job_at_the_sequence_of_a_letter_stays(subject, payload, is_older):
    queue = Queue()
    claims = {"Reason": "max_deliver", "Stream": "S", "Subject": "S.a", "Sequence": 1}
    letter = ("D.a", b"1", *(f"Dead-Letter-{name}: {value}" for name, value in claims.items()))
    for message in [(subject, payload), letter][:: 1 if is_older else -1]:
        queue.publish(*message)
        queue.advance(1)
    assert (queue.replay().originals, len(queue.messages("S"))) == (0, 2)


def test_originals_that_the_user_may_not_remove_are_a_warning():
    queue, denied = kept_jobs(), {"error": {"kind": "denied", "description": "not permitted"}}
    queue.network = lambda it: denied if it[:2] == ("STREAM.MSG.DELETE", "S") else queue.perform(it)
    run = queue.survey()
    assert "the jobs that S has kept stay there" in next(iter(run.targets.warnings))
    queue.drive(run.run())
    assert queue.numbers() == [[1, 2, 3, 1, 2, 3], []]
