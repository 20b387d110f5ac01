"""Publishes events of streams and consumers: advisories (``$JS.EVENT.ADVISORY.…``) and metrics."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.interfaces import IAdvisories
from pubsub.wire.event_ids import EventIds
from pubsub.wire.gojson import InvalidJson, decode_object, go_json
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.interfaces import ILinkHandler
    from pubsub.router_interfaces import IOutlet

__all__ = ["Advisories", "describe_client"]

#: event kinds that are metrics, not advisories
_METRICS = ("consumer_ack",)
_WITH_ACCOUNT = ("consumer_group_pinned", "consumer_group_unpinned")


def describe_client(
    requester: ILinkHandler | None, headers: bytes, account: str, server: str
) -> dict[str, Any]:
    """The ``client`` of an advisory about a request in an account.

    A client of another account is described only as far as its import shares that. A JWT is left
    out, as it may be a bearer token.

    :param server: the name of this server.
    """
    own = requester.request_info(True) if requester is not None else b""
    client = dict(decode_object(own)) if own else {}
    if client.get("acc") != account:
        try:
            client = dict(decode_object(get_header(headers, b"Nats-Request-Info") or b"{}"))
        except InvalidJson:
            client = {}
        if client.get("acc", account) != account:
            client = {**client, "svc": account, "server": client.get("server", server)}
        elif not client:
            # the reader of a mirror or a source, or a client of another server
            kind = (
                {} if hasattr(requester, "remote_id") else {"server": server, "kind": "JetStream"}
            )
            client = {"acc": account, **kind}
    return {name: value for name, value in client.items() if name not in ("jwt", "alts")}


@implementer(IAdvisories)
class Advisories:
    """The events of one account.

    :param domain: the JetStream domain, ``""`` if there is none.
    :param now: returns the time in nanoseconds since 1970.
    :param account: its name, which some events contain.
    """

    def __init__(
        self, outlet: IOutlet, domain: str, now: Callable[[], int], account: str = ""
    ) -> None:
        self._account = account
        self._outlet = outlet
        self._domain = domain
        self._now = now
        self._ids = EventIds()

    def is_wanted(self, subject: str) -> bool:
        """Whether there are subscriptions for an advisory."""
        return self._outlet.has_interest(f"$JS.EVENT.ADVISORY.{subject}".encode())

    def publish(self, kind: str, subject: str, fields: Mapping[str, Any]) -> None:
        """Publish an event if there are subscriptions for it."""
        family = "metric" if kind in _METRICS else "advisory"
        target = f"$JS.EVENT.{family.upper()}.{subject}".encode()
        if not self._outlet.has_interest(target):
            return
        event: dict[str, Any] = {
            "type": f"io.nats.jetstream.{family}.v1.{kind}",
            "id": self._ids.next(),
            "timestamp": render_moment(self._now()),
            **({"account": self._account} if kind in _WITH_ACCOUNT else {}),
            **fields,
        }
        if self._domain:
            event["domain"] = self._domain
        self._outlet.publish(target, go_json(event))
