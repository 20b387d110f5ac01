"""The table of orders."""

from django.conf import settings
from django.db import models


class Order(models.Model):
    """An article that a customer wants."""

    class Status(models.TextChoices):
        """An order is new until the server has confirmed its job."""

        NEW = "new"
        QUEUED = "queued"
        PACKED = "packed"

    customer = models.ForeignKey(settings.AUTH_USER_MODEL, on_delete=models.CASCADE)
    article = models.CharField(max_length=100)
    status = models.CharField(max_length=10, choices=Status, default=Status.NEW)
