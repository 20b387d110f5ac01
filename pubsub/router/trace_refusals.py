"""What both routers do about traced messages that they refuse."""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.errors import MaximumPayloadViolation, TracePermissionViolation
from pubsub.router.on_behalf import is_api_request
from pubsub.router.reserved import is_for_mqtt

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.interfaces import ILink, ILinkHandler, IMessageTracer, IRestriction

__all__ = ["is_reserved_destination", "refuse_destination", "report_oversized"]

_log = Logger()


def is_reserved_destination(subject: bytes) -> bool:
    """Whether reports may not go there: only servers may publish there, or they would be
    requests."""
    is_internal = subject.startswith((b"_GR_.", b"$GR.", b"$NRG.")) or is_for_mqtt(subject)
    return is_internal or is_api_request(subject)


def refuse_destination(
    handler: ILinkHandler,
    restriction: IRestriction | None,
    subject: bytes,
    reply: bytes,
    destination: bytes,
) -> None:
    """Report a message whose trace may not go to its destination."""
    if restriction is None:
        handler.fault(TracePermissionViolation(destination))
    else:
        reason = f"missing permission to publish to {destination.decode(errors='replace')}"
        restriction.refuse(handler, subject, reply, reason)


def report_oversized(
    tracer: IMessageTracer,
    link: ILink,
    handler: ILinkHandler,
    may_publish: Callable[[bytes], bool] | None,
    subject: bytes,
    headers: bytes,
    size: int,
) -> None:
    """Report a client's message above ``max_payload``, if its headers request a trace.

    :param headers: the part that has arrived with the line; the refusal waits for no more.
    """
    # half a line could name another destination
    headers = b"".join(headers.rpartition(b"\r\n")[:2])
    try:
        trace = tracer.begin(link, handler.peer_name(), link.account, subject, headers, size)
    except Exception:  # noqa: BLE001 (the client still has to be refused)
        _log.failure("Starting a message trace failed")
        return
    if trace is None or isinstance(trace, bytes) or not (destination := trace.destination):
        return
    if is_reserved_destination(destination) or not (
        may_publish is None or may_publish(destination)
    ):
        handler.fault(TracePermissionViolation(destination))
    else:
        trace.refused(MaximumPayloadViolation())
        trace.finish()
