"""From an order to its parcel, through a real server."""

import asyncio
import signal
import threading
from contextlib import suppress
from unittest.mock import AsyncMock, Mock

from django.core.management import call_command
from django.db import transaction
from nats.aio.msg import Msg
from shop import jobs
from shop.connection import connect
from shop.management.commands import worker
from shop.models import Order


def stored(stream):
    """Return the number of messages in a stream."""

    async def count():
        async with await connect() as client:
            return (await client.jetstream().stream_info(stream)).state.messages

    return asyncio.run(count())


def last_reason():
    """Return why the last job has become a dead letter."""

    async def read():
        async with await connect() as client:
            return await client.jetstream().get_last_msg("FAILED", "failed.pack")

    return asyncio.run(read()).headers["Dead-Letter-Reason"]


def test_worker_packs_an_order(client, ann):
    client.force_login(ann)
    assert "tea: queued" in client.post("/", {"article": "tea"}, follow=True).text
    call_command("worker", "--burst")
    assert "tea: packed" in client.get("/").text


def test_job_is_published_only_after_the_commit(ann):
    with transaction.atomic():
        jobs.submit_on_commit(Order.objects.create(customer=ann, article="tea"))
        assert stored("JOBS") == 0
    assert stored("JOBS") == 1


def test_rollback_publishes_no_job(ann):
    with transaction.atomic():
        jobs.submit_on_commit(Order.objects.create(customer=ann, article="tea"))
        transaction.set_rollback(True)
    assert stored("JOBS") == 0


def test_order_during_an_outage_is_resubmitted(client, ann, server):
    client.force_login(ann)
    server.stop()
    assert "tea: new" in client.post("/", {"article": "tea"}, follow=True).text
    server.start()
    call_command("resubmit")
    call_command("resubmit")
    assert (Order.objects.get().status, stored("JOBS")) == ("queued", 1)


def test_failed_job_is_retried(ann, monkeypatch):
    order = Order.objects.create(customer=ann, article="tea")
    monkeypatch.setattr(jobs, "pack", pack := Mock(side_effect=[OSError("no boxes"), order]))
    jobs.submit(order)
    call_command("worker", "--burst")
    assert (pack.call_count, stored("FAILED")) == (2, 0)


def test_job_that_always_fails_becomes_a_dead_letter(ann, monkeypatch):
    monkeypatch.setattr(jobs, "pack", pack := Mock(side_effect=OSError("no boxes")))
    jobs.submit(Order.objects.create(customer=ann, article="tea"))
    call_command("worker", "--burst")
    assert (pack.call_count, stored("JOBS"), stored("FAILED")) == (4, 0, 1)
    assert last_reason() == "OSError: no boxes"


def test_only_a_burst_skips_the_retry_delays(ann, monkeypatch):
    def failing(number):
        signal.raise_signal(signal.SIGTERM)
        raise OSError("no boxes")

    monkeypatch.setattr(jobs, "pack", failing)
    monkeypatch.setattr(Msg, "nak", nak := AsyncMock())
    jobs.submit(Order.objects.create(customer=ann, article="tea"))
    call_command("worker")
    nak.assert_awaited_once_with(delay=None)


def test_long_job_gets_heartbeats(ann, monkeypatch):
    order, beating = Order.objects.create(customer=ann, article="tea"), threading.Event()
    monkeypatch.setattr(worker, "HEARTBEAT", 0.01)
    monkeypatch.setattr(Msg, "in_progress", AsyncMock(side_effect=beating.set))
    monkeypatch.setattr(jobs, "pack", lambda number: (beating.wait(10), order)[1])
    jobs.submit(order)
    call_command("worker", "--burst")
    assert beating.is_set()


def test_sigterm_lets_the_job_finish_and_leaves_the_next(ann, monkeypatch):
    def interrupted(number, pack=jobs.pack):
        signal.raise_signal(signal.SIGTERM)
        return pack(number)

    monkeypatch.setattr(jobs, "pack", interrupted)
    for article in ("tea", "cake"):
        jobs.submit(Order.objects.create(customer=ann, article=article))
    call_command("worker")
    assert [each.status for each in Order.objects.order_by("pk")] == ["packed", "queued"]


def test_sigterm_ends_a_worker_that_is_trying_to_connect(monkeypatch):
    async def connecting(**options):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        waits.append("after a missed cancellation")
        await asyncio.Event().wait()

    waits = []
    monkeypatch.setattr(worker, "connect", connecting)
    call_command("worker")
    assert waits


def test_job_without_an_order_becomes_a_dead_letter(ann):
    jobs.submit(Order.objects.create(customer=ann, article="tea"))
    Order.objects.all().delete()
    call_command("worker", "--burst")
    assert (stored("JOBS"), stored("FAILED")) == (0, 1)
    assert last_reason().startswith("DoesNotExist: ")
