"""The rows for the features of consumers. In most, one job stays open while the others pass."""

from __future__ import annotations

from typing import Any

from tests.simulation.memory.app import DAY, EACH, FIRST, SECOND, App


def _queue(app: App, pull: dict[str, Any] | None = None, **config: Any) -> None:
    app.stream(retention="workqueue")
    app.consumer(**config)
    app.put(range(1), subject="S.long")
    app.pull(1, **pull or {})


def jobs_that_report_progress(app: App) -> None:
    _queue(app)
    for numbers in app.rounds():
        app.put(numbers)
        jobs = app.pull()
        app.answer(jobs, b"+WPI")
        app.answer(jobs)


def long_jobs_that_report_progress(app: App) -> None:
    _queue(app)
    app.put(range(EACH))
    jobs = app.pull()
    for _ in app.rounds():
        app.answer(jobs, b"+WPI")


def acks_without_confirmations(app: App) -> None:
    _queue(app)
    for numbers in app.rounds():
        app.put(numbers)
        for job in app.pull():
            app.client.connection.publish(job.reply)


def naks_and_terms(app: App) -> None:
    _queue(app)
    for numbers in app.rounds():
        app.put(numbers)
        app.answer(app.pull(), b'-NAK {"delay": 1000000}')
        jobs = app.pull()
        app.answer(jobs, b'-NAK {"delay": %d}' % (2 * DAY))
        app.answer(jobs, b"+TERM")


def backoff_and_samples(app: App) -> None:
    _queue(app, backoff=[SECOND // 50, DAY], max_deliver=5, sample_freq="100%")
    app.pull(1)
    for numbers in app.rounds():
        app.put(numbers)
        app.pull()
        app.answer(app.pull())


def max_deliver(app: App) -> None:
    app.stream(max_msgs_per_subject=1)
    app.consumer(max_deliver=1)
    app.put(range(1), subject="S.long")
    app.pull(1)
    for numbers in app.rounds():
        app.put(numbers)
        app.answer(app.pull(), b"-NAK")


def dead_letters(app: App) -> None:
    app.stream("D", max_msgs=EACH, duplicate_window=SECOND // 10)
    app.stream(max_msgs_per_subject=1)
    app.consumer(max_deliver=1, metadata={"pubsub.dead_letter_subject": "D.a"})
    for numbers in app.rounds():
        app.put(numbers)
        app.answer(app.pull(), b"-NAK")
        app.cluster.advance(0.15)
    assert app.api([("STREAM.INFO.D", b"")])[0]["state"]["last_seq"] == 10 * FIRST * EACH


def retries_and_moved_dead_letters(app: App) -> None:
    app.stream("D", max_msgs=EACH, duplicate_window=SECOND // 10)
    entries = {"retry_delays": "1ms", "dead_letter_subject": "D.a", "dead_letter_move": "true"}
    _queue(app, max_deliver=2, metadata={f"pubsub.{key}": each for key, each in entries.items()})
    for numbers in app.rounds():
        app.put(numbers)
        app.answer(app.pull(), b"-NAK")
        app.answer(app.pull(), b"-NAK")
        app.cluster.advance(0.15)


def order_per_key(app: App) -> None:
    _queue(app, metadata={"pubsub.max_ack_pending_per_key": "1"})
    app.put(range(1), subject="S.long")
    for numbers in app.rounds():
        app.put([*numbers, *numbers], subject="S.{n}")
        app.answer(app.pull())
        app.answer(app.pull())


def priority_groups(app: App) -> None:
    _queue(app, {"group": "g"}, priority_groups=["g"], priority_policy="prioritized")
    for numbers in app.rounds():
        app.put(numbers)
        app.answer(app.pull(group="g", priority=numbers[0] // EACH % 10, expires=DAY))


def pinned_clients(app: App) -> None:
    app.stream(retention="workqueue")
    app.consumer(priority_groups=["g"], priority_policy="pinned_client", priority_timeout=DAY)
    for numbers in app.rounds(3):
        for n in numbers:
            app.put([n])
            app.answer(app.pull(1, group="g"))
            app.api([("CONSUMER.UNPIN.S.c", {"group": "g"})])


def pauses_and_updates(app: App) -> None:
    _queue(app)
    for numbers in app.rounds():
        app.api(("CONSUMER.PAUSE.S.c", {"pause_until": "2100-01-01T00:00:00Z"}) for _ in numbers)
        app.put(numbers)
        app.consumer(ack_wait=DAY + numbers[0], description=f"{numbers}")
        app.api([("CONSUMER.PAUSE.S.c", {})])
        app.answer(app.pull())


def pulls_that_expire(app: App) -> None:
    _queue(app)
    subject = "$JS.API.CONSUMER.MSG.NEXT.S.c"
    app.ask([(subject, {"expires": DAY})], 0)
    for _ in app.rounds():
        app.ask([(subject, {"expires": SECOND // 50}), (subject, {"no_wait": True})] * EACH)


def ack_all_and_ack_none(app: App) -> None:
    app.stream(max_msgs=EACH)
    app.consumer("all", ack_policy="all", filter_subjects=["S.*.a", "S.b"])
    app.consumer("none", ack_policy="none", ack_wait=0, filter_subject="S.*.a")
    for numbers in app.rounds():
        app.put(numbers, subject="S.{n}.a")
        app.pull(name="none")
        app.answer(app.pull(name="all")[-1:])


def pending_messages_that_are_overwritten(app: App) -> None:
    app.stream(max_msgs_per_subject=1)
    app.consumer()
    app.put(range(1), subject="S.long")
    app.pull(1)
    for numbers in app.rounds():
        app.put(numbers)
        app.pull()


def push_with_flow_control(app: App) -> None:
    app.stream(retention="workqueue")
    got = app.client.listen("pushed")
    app.consumer(deliver_subject="pushed", flow_control=True, idle_heartbeat=DAY)
    app.put(range(1), subject="S.long")
    app.take(got, 1)
    for numbers in app.rounds():
        app.must(("S.a", bytes(1000)) for _ in numbers)
        jobs: list[Any] = []
        while len(jobs) < EACH:
            (message,) = app.take(got, 1)
            if message.payload:
                jobs.append(message)
            else:
                app.client.connection.publish(message.reply)
        app.answer(jobs)


def consumers_that_come_and_go(app: App) -> None:
    app.stream(max_msgs_per_subject=1)
    app.put(range(EACH))
    for numbers in app.rounds(4):
        for n in numbers:
            # half of them are deleted, and the others become inactive
            config = {
                "name": f"c{n}",
                "ack_policy": "explicit",
                "deliver_policy": "last_per_subject",
                "filter_subjects": ["S.*", f"S.{n}.>"],
                "inactive_threshold": DAY if n % 2 else SECOND // 10,
                "mem_storage": n % 4 > 1,
            }
            app.api([(f"CONSUMER.CREATE.S.c{n}", {"stream_name": "S", "config": config})])
            if n % 2:
                app.pull(1, f"c{n}")
                app.api([(f"CONSUMER.DELETE.S.c{n}", b"")])


def turns_between_ever_new_keys(app: App) -> None:
    _queue(app, metadata={"pubsub.key_order": "turns"})
    for numbers in app.rounds():
        app.put([*numbers, *numbers], subject="S.{n}")
        app.answer(app.pull())
        app.answer(app.pull())


def priorities(app: App) -> None:
    _queue(app, metadata={"pubsub.priorities": "urgent,bulk", "pubsub.priority_token": "2"})
    for numbers in app.rounds():
        for subject in ("S.bulk", "S.urgent"):
            app.put(numbers, subject=subject)
        app.answer(app.pull())
        app.answer(app.pull())
