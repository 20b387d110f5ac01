"""Waits for the work that follows a server's start, such as creating the declared streams."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from twisted.internet.defer import ensureDeferred
from twisted.internet.task import deferLater

from pubsub.health.conditions import CHANGE_REJECTED, CONFIG_DRIFT, classified

if TYPE_CHECKING:
    from pubsub.server import PubSubServer

__all__ = ["report_parts", "wait_for_parts", "wait_until_open"]

#: Seconds for the work of parts, for the routes to servers that run, and between two looks.
_PARTS, _ROUTES, _GLANCE = 30.0, 1.0, 0.005


async def wait_until_open(server: PubSubServer) -> None:
    """Wait until clients can connect. A failed start has to stop the reactor."""
    while server.not_ready():
        await deferLater(server.clock, _GLANCE)


def _awaits_servers(server: PubSubServer) -> bool:
    """Whether a configured server that JetStream may need is not connected."""
    options = server.options
    clusters = {options.gateway.name, *(each.name for each in server.gateways.outbound())}
    return bool(
        server.cluster.members.unreached()
        or any(each.name not in clusters for each in options.gateway.gateways)
        or (not options.jetstream.enabled and [*server.leafs.disconnected_remotes()])
    )


async def wait_for_parts(server: PubSubServer) -> str:
    """Wait for the streams of the configuration, unless the application has yet to start other
    servers of the cluster. Return what has failed, or ``""``."""
    parts, began = server.reporting_parts(), server.clock.seconds()
    while any(part.is_busy for part in parts):
        waited = server.clock.seconds() - began
        if waited > _ROUTES and _awaits_servers(server):
            parts = [part for part in parts if not part.is_busy]
        elif waited > _PARTS:
            break
        await deferLater(server.clock, _GLANCE)
    return "; ".join(
        f"{problem.stream}: {problem.text}"
        for part in parts
        # the parts of other packages may depend on servers of which we know nothing
        if not server.options.has_links or getattr(part, "name", "") == "streams"
        for problem in map(classified, part.problems())
        if problem.condition.fails
        or (part.is_busy and problem.condition not in (CHANGE_REJECTED, CONFIG_DRIFT))
    )


def report_parts(server: PubSubServer, name: str) -> None:
    """Create an empty file beside the ports file, which later gets the result of
    :func:`wait_for_parts` and a newline. Call this before the reactor runs.

    A fixture reads it, since it may have neither a login nor a monitoring port.
    """
    path = Path(server.options.ports_file_dir, name)
    path.write_bytes(b"")

    async def report() -> None:
        await wait_until_open(server)
        line = f"{await wait_for_parts(server)}\n".encode(errors="replace")
        await server.security.access.defer_to_thread(lambda: path.write_bytes(line))

    ensureDeferred(report())
