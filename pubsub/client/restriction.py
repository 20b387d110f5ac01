"""Applies the policy of :mod:`pubsub.grants` to what a restricted client publishes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.auth.permissions import subjects_of
from pubsub.client.grant_probes import GrantProbe
from pubsub.client.login_notices import LoginNotices
from pubsub.errors import GrantViolation
from pubsub.grants.labels import label
from pubsub.grants.publishing import (
    HEADERS,
    Need,
    needs_label,
    own_headers,
    refusal,
    service_error,
)
from pubsub.grants.requests import classify
from pubsub.grants.rights import CONSUME, READ, RESERVED, WRITE, NotGranted, grants_of, missing
from pubsub.interfaces import IRestriction
from pubsub.router.restrictions import INBOX, is_forbidden_rename, without_domain

if TYPE_CHECKING:
    from pubsub.client.registration import RegisteredClient
    from pubsub.interfaces import Permissions

__all__ = ["Restriction", "shared_restriction"]

_PLAIN_HEADERS = tuple(name for name, need in HEADERS.items() if need is Need.NOTHING)
#: The reply subjects of a consumer's messages and flow control requests, in both forms.
_DELIVERIES = (
    *(b"$JS.ACK.%b.%b.*.*.*.*.*", b"$JS.ACK.*.*.%b.%b.*.*.*.*.>"),
    *(b"$JS.FC.%b.%b.*", b"$JS.FC.*.*.%b.%b.*"),
)


@implementer(IRestriction)
class Restriction:
    """The restriction of one user, which its connections share.

    :param permissions: they contain a grant.
    :param login: the user's account, kind of login, issuer and name.
    :param is_mqtt: its clients have no inboxes, so they cannot make requests to JetStream.
    """

    __slots__ = ("_is_mqtt", "allowed", "deliveries", "denied", "grants", "id_scope", "inbox")

    plain_headers: Sequence[bytes] = _PLAIN_HEADERS

    def __init__(
        self, permissions: Permissions, login: Sequence[str], is_mqtt: bool = False
    ) -> None:
        grants = grants_of(permissions, login)
        assert grants is not None
        self.grants, self.inbox, self._is_mqtt = grants, grants.inbox, is_mqtt
        self.allowed: Sequence[bytes] = tuple(self._patterns(permissions.publish_allow or ()))
        words = tuple(word for entry in permissions.publish_deny for word in entry.split()[:1])
        self.denied: Sequence[bytes] = subjects_of(permissions.publish_deny + words)
        self.id_scope = grants.id_scope
        consumed = () if is_mqtt else grants.in_effect(CONSUME)
        shared = [(stream, name) for stream, names in consumed for name in names]
        self.deliveries = tuple(form % names for form in _DELIVERIES for names in shared)

    def _patterns(self, allow: Sequence[str]) -> Iterator[bytes]:
        """Yield patterns for which :func:`needs_label` returns False, apart from the deny list."""
        others = (entry for entry in allow if not entry.startswith("$GRANT."))
        listed = (entry.encode() for entry in others if entry.isprintable())
        yield from (each for each in listed if not each.startswith(RESERVED))
        for _, rests in self.grants.in_effect(WRITE):
            yield from rests
        if self._is_mqtt:
            return
        for stream, rests in self.grants.in_effect(READ):
            yield from map((b"$JS.API.DIRECT.GET.%b." % stream).__add__, rests)
        for stream, rests in self.grants.in_effect(CONSUME):
            for rest in rests:
                yield b"$JS.ACK.%b.%b.*.*.*.*.*" % (stream, rest)
                yield b"$JS.API.CONSUMER.MSG.NEXT.%b.%b" % (stream, rest)

    def admit(
        self,
        sender: Any,
        written: bytes,
        subject: bytes,
        reply: bytes,
        headers: bytes,
        is_response: bool,
    ) -> bool | tuple[bytes, bytes]:
        """Decide about a message (IRestriction)."""
        try:
            if reply and not reply.startswith(INBOX):
                raise NotGranted("the reply subject of a user with grants must begin with _INBOX.")
            if subject != written:
                if is_forbidden_rename(written, subject, True):
                    raise NotGranted("no grant allows a request through a mapping")
                if without_domain(subject) == written:
                    # This is the mapping of ``default_js_domain``.
                    subject = written
            if self._is_mqtt and subject.startswith(RESERVED):
                raise NotGranted("no grant allows this topic")
            if is_response or not needs_label(self.grants, subject):
                own = own_headers(self.grants, subject, reply, headers, is_mqtt=self._is_mqtt)
                return True if own == headers else (subject, own)
            # The label would replace Nats-Trace-Only, and another server would carry it out.
            if b"Nats-Trace-Dest" in headers:
                raise NotGranted("no grant allows a trace of this request")
            if reply:
                _watch(sender, subject, self.inbox + reply)
            return label(
                self.grants, subject, reply and self.inbox + reply, headers, sender.identity.user
            )
        except NotGranted as denied:
            self._deny(sender, written, reply, denied)
            return False

    def announce(self, client: RegisteredClient) -> LoginNotices:
        """Let the user's push consumers learn of a login."""
        return LoginNotices(client, self.grants)

    def label_report(self, ack: bytes) -> tuple[bytes, bytes]:
        """Return the subject and headers for what the server tells a consumer about this user."""
        return label(self.grants, ack, b"", b"")

    def why_withheld(self, reply: bytes) -> str:
        """Explain why a subscription does not get a message with this reply subject."""
        _, stream, consumer, _ = classify(reply)
        if not consumer:
            return "it looks like an answer of JetStream, which only the user's inboxes receive"
        if consumer not in self.grants.granted(CONSUME, stream):
            return str(missing(CONSUME, stream, consumer))
        return "a consume grant does not cover MQTT, imports, or a leading wildcard"

    def refuse(self, sender: Any, subject: bytes, reply: bytes, reason: str) -> None:
        """Report a message that the router has refused (IRestriction)."""
        self._deny(sender, subject, reply, NotGranted(reason))

    def _deny(
        self, client: RegisteredClient, subject: bytes, reply: bytes, denied: NotGranted
    ) -> None:
        fault, link = GrantViolation(subject, str(denied)), client.link
        headers, payload = refusal(subject, denied)
        is_request = reply.startswith(INBOX) and not self._is_mqtt
        if link is None or not is_request or (headers and not link.options.headers):
            client.fault(fault)
            return
        if subject.startswith((b"$JS.", b"$KV.", b"$O.")):
            client.log(*client.describe_fault(fault))
            client.table.count(fault)
        else:
            # It may be a request to a service, whose client expects the usual error.
            client.fault(fault)
            headers = service_error(denied)
        client.context.router.publish(link.account, self.inbox + reply, b"", headers, payload)


def _watch(client: RegisteredClient, subject: bytes, reply: bytes) -> None:
    """Keep a labelled request from timing out, unless this server's own JetStream answers it."""
    context, name = client.context, client.identity.account
    # A leaf node can leave all requests to its hub.
    is_local = context.options.jetstream.enabled and not context.options.leafnodes.remotes
    # So does a server whose JetStream stays off beside that of nats-server.
    is_local = is_local and not context.accounts.passes_jetstream
    if is_local and context.accounts.jetstream_limits(name) is not None:
        return
    if name not in context.grant_probes:
        context.grant_probes[name] = GrantProbe(context, name)
    context.grant_probes[name].watch(subject, reply)


shared_restriction = lru_cache(maxsize=4096)(Restriction)
