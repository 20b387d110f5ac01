"""The application's own connections to the server."""

import logging
from typing import Any

import nats
from django.conf import settings
from nats.aio.client import Client

#: ``listen`` in nats.conf
EMBEDDED_URL = "nats://127.0.0.1:4222"

_log = logging.getLogger(__name__)


async def connect(**options: Any) -> Client:
    """Connect to ``NATS_URL``, or else to the server in the web process."""
    urls = (settings.NATS_URL or EMBEDDED_URL).split(",")
    return await nats.connect(urls, token=settings.NATS_TOKEN, error_cb=_report, **options)


async def _report(error: Exception) -> None:
    """By default, nats-py logs a traceback at each reload of ``runserver``."""
    _log.warning("The NATS connection has failed: %r", error)
