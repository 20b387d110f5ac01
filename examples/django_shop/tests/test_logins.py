"""The authenticator. Its server is embedded, since only this process sees the test database."""

import asyncio

import nats
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.core.management import call_command
from shop import jobs
from shop.models import Order

from pubsub.embed import serve


@pytest.fixture
def server(settings, tmp_path):
    config = settings.BASE_DIR / "nats.conf"
    with serve(config, listen="127.0.0.1:-1", store_dir=tmp_path) as server:
        settings.NATS_URL = server.url
        yield server


def log_in(server, user, password, **options):
    return nats.connect(
        server.url,
        user=user,
        password=password,
        allow_reconnect=False,
        connect_timeout=10,
        **options,
    )


def test_customer_hears_of_her_parcel(server, ann):
    async def listen():
        async with await log_in(server, "ann", "secret") as client:
            news = await client.subscribe(f"customers.{ann.pk}.packed")
            await client.flush()
            await sync_to_async(call_command)("worker", "--burst")
            return (await news.next_msg(timeout=10)).data

    jobs.submit(Order.objects.create(customer=ann, article="tea"))
    assert async_to_sync(listen)() == b"tea"


def test_customer_can_neither_read_the_news_of_others_nor_submit_jobs(server, ann):
    async def trespass():
        errors = asyncio.Queue()
        async with await log_in(server, "ann", "secret", error_cb=errors.put) as client:
            await client.subscribe(f"customers.{ann.pk + 1}.packed")
            await client.publish("jobs.pack", b"1")
            return [str(await asyncio.wait_for(errors.get(), 10)) for _ in range(2)]

    subscribing, publishing = asyncio.run(trespass())
    assert "permissions violation for subscription" in subscribing
    assert "permissions violation for publish" in publishing


@pytest.mark.parametrize(
    ("user", "password", "is_active"),
    [("ann", "guess", True), ("bob", "secret", True), ("ann", "secret", False), (None, None, True)],
)
def test_others_are_refused(server, ann, user, password, is_active):
    ann.is_active = is_active
    ann.save()
    with pytest.raises(nats.errors.Error, match="Authorization Violation"):
        asyncio.run(log_in(server, user, password))
