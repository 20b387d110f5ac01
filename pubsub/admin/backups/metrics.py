"""Tells Prometheus when the last run has succeeded."""

from __future__ import annotations

import os
from collections.abc import Sequence
from urllib.parse import urlsplit

from prometheus_client import CollectorRegistry, Gauge, start_http_server, write_to_textfile

from pubsub.errors import UsageError

__all__ = ["BackupMetrics"]


class BackupMetrics:
    """One gauge, which is 0 until a run is known.

    :param path: a file for the node exporter's textfile collector, or ``""``.
    :param address: ``HOST:PORT`` to listen on until the process ends, or ``""``.
    """

    def __init__(self, place: str, patterns: Sequence[str], path: str, address: str) -> None:
        self._registry, self._path = CollectorRegistry(), path
        self._gauge = Gauge(
            "pubsub_backup_last_success_timestamp_seconds",
            "When the last run ended that backed up all chosen streams",
            ["place", "streams"],
            registry=self._registry,
        ).labels(place, " ".join(patterns) or "*")
        if address:
            try:
                url = urlsplit(f"//{address}")
                host, port = url.hostname, url.port
            except ValueError:
                host = port = None
            if not host or not port:
                raise UsageError("--metrics-listen needs HOST:PORT, such as 0.0.0.0:9464")
            start_http_server(port, host, self._registry)

    def succeeded(self, time: int) -> None:
        """Note the end of a run, in nanoseconds since 1970."""
        self._gauge.set(time / 1e9)
        if self._path:
            write_to_textfile(self._path, self._registry)
            # the exporter runs as another user
            os.chmod(self._path, 0o644)
