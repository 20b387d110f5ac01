"""``python manage.py resubmit``."""

from typing import Any

from django.core.management.base import BaseCommand
from shop import jobs
from shop.models import Order


class Command(BaseCommand):
    """Closes the gap between the commit of an order and the publication of its job."""

    help = "Queue the orders whose job was lost to a crash or an outage."

    def handle(self, *args: Any, **options: Any) -> None:
        for order in Order.objects.filter(status=Order.Status.NEW):
            jobs.submit(order)
            self.stdout.write(f"Queued order {order.pk}")
