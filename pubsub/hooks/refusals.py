"""Tells a publisher that a hook has refused its message, in the terms of its protocol.

========================= ================================= ==================================
publisher                 final                             temporary
========================= ================================= ==================================
NATS, to a stream         JetStream's error with code 400   the same with 503
NATS, otherwise           ``Permissions Violation``         the same
MQTT, HTTP, other ports   as for a permission               as for a stream that is unavailable
leaf node                 only JetStream's error, since ``-ERR`` would close the link
========================= ================================= ==================================
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from pubsub.errors import MessageRefused
    from pubsub.interfaces import ILink

__all__ = ["FOR_MQTT", "SilentLink", "answer_publish", "explain"]

#: The server publishes such a message again, on the rest of the subject, and answers like a stream.
FOR_MQTT = b"$MQTT.pub."

#: Those of a stream for a bad request, and for a message that it cannot store at present.
_FINAL, _TEMPORARY = {"code": 400, "err_code": 10003}, {"code": 503, "err_code": 10077}


def explain(client: object, refusal: MessageRefused) -> None:
    """Pass a temporary refusal to a client of another protocol, which would take a dropped message
    for a forbidden one."""
    if refusal.is_temporary and (method := getattr(client, "explain", None)) is not None:
        method(refusal)


def answer_publish(
    server: Any, link: ILink, subject: bytes, reply: bytes, refusal: MessageRefused
) -> bool:
    """Answer in the place of a stream, if the publisher waits for one; return whether it does.

    Any other requester would take the answer for that of its service.

    :param server: the plugin's :class:`pubsub.parts.access.ServerAccess`.
    """
    # a consumer's delivery has a reply subject, too
    if not reply or reply.startswith(b"$JS.") or subject.startswith(b"$JS."):
        return False
    client = server.client_of(link)
    if hasattr(client, "explain"):
        return False
    stored = server.accounts.outlines.stored(link.account)
    if not (subject.startswith(FOR_MQTT) or stored.includes(subject)):
        return False
    error = {**(_TEMPORARY if refusal.is_temporary else _FINAL), "description": refusal.reason}
    # hooks see the reply subject of a restricted user without its namespace
    inbox = getattr(getattr(client, "restriction", None), "inbox", b"")
    server.router.publish(link.account, inbox + reply, b"", b"", go_json({"error": error}))
    return True


class SilentLink:
    """The link of a leaf node as a hook gets it."""

    def __init__(self, link: ILink) -> None:
        self._link = link

    def __getattr__(self, name: str) -> Any:
        return getattr(self._link, name)

    def write(self, data: bytes) -> None:
        """Send nothing: the other server would close the link after an error."""
