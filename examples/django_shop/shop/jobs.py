"""The job of packing an order: how it enters the queue, and what it does."""

from asgiref.sync import async_to_sync
from django.db import transaction

from shop.connection import connect
from shop.models import Order


def submit_on_commit(order: Order) -> None:
    """Queue the job once workers can see the order, and never after a rollback."""
    # With robust, a failure is logged, and the order stays new for "manage.py resubmit".
    transaction.on_commit(lambda: submit(order), robust=True)


def submit(order: Order) -> None:
    """Return when the job is on the server's disk."""
    async_to_sync(_publish)(str(order.pk))
    Order.objects.filter(pk=order.pk, status=Order.Status.NEW).update(status=Order.Status.QUEUED)


async def _publish(number: str) -> None:
    # A connection for each job is safe in any thread, and after a fork.
    async with await connect(max_reconnect_attempts=1, reconnect_time_wait=0.1) as client:
        await client.jetstream().publish("jobs.pack", number.encode(), stream="JOBS")


def pack(number: int) -> Order:
    """Do the work. A job can run twice, so the second time changes nothing."""
    with transaction.atomic():
        order = Order.objects.select_for_update().get(pk=number)
        if order.status != Order.Status.PACKED:
            order.status = Order.Status.PACKED
            order.save()
    return order
