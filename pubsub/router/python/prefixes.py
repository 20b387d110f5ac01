"""Reply subjects in messages through gateways: ``_GR_.<cluster>.<server>.<reply>``.

A request can be answered in another cluster before that cluster knows the subscription for the
reply subject. So the reply subject of a new subscription crosses a gateway with a prefix: the
hashes of the cluster's name and of the server's id, 6 characters each. The responder does not see
the prefix; its server remembers it for a short time (:class:`MappedReplies`). Servers before 2.2
use ``$GR.<cluster>.<reply>``, with 4 characters of another hash, which responders see.
(nats-server: ``isGWRoutedReply``, ``trackGWReply``.)
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pubsub.interfaces import ServerPeer

__all__ = [
    "MAPPED_SECONDS",
    "MappedReplies",
    "GatewayPrefix",
    "ack_end",
    "has_prefix",
    "imported_reply",
    "without_prefix",
    "gateway_prefix_of",
]

#: Seconds for which a subscription is new, and for which the prefix of a reply subject is stored:
#: nats-server's defaultGatewayRecentSubExpiration.
MAPPED_SECONDS = 2.0

_PREFIX = b"_GR_."
_PREFIX_LENGTH = len(b"_GR_.cccccc.ssssss.")
_OLD_PREFIX = b"$GR."
_OLD_PREFIX_LENGTH = len(b"$GR.cccc.")
#: acknowledgements of JetStream: two tokens, then stream, consumer and four numbers, each with
#: its dot, and one more number
_ACK = b"$JS.ACK."
_ACK_DOTS = 8


class GatewayPrefix(NamedTuple):
    """The parts of a prefixed subject."""

    #: hash of the cluster's name
    cluster: bytes
    #: hash of the server's id, ``b""`` in the old form
    server: bytes
    #: the subject without prefix
    subject: bytes

    def leads_to(self, peer: ServerPeer) -> bool:
        """Whether this names the cluster at the other end of a gateway."""
        return self.cluster == (peer.hash if self.server else peer.old_hash)


def has_prefix(reply: bytes) -> bool:
    """Whether a reply subject has a prefix in the new form."""
    return reply.startswith(_PREFIX) and len(reply) > _PREFIX_LENGTH


def gateway_prefix_of(subject: bytes) -> GatewayPrefix | None:
    """The prefix of a subject, in either form."""
    if has_prefix(subject):
        return GatewayPrefix(subject[5:11], subject[12:18], subject[_PREFIX_LENGTH:])
    if subject.startswith(_OLD_PREFIX) and len(subject) > _OLD_PREFIX_LENGTH:
        return GatewayPrefix(subject[4:8], b"", subject[_OLD_PREFIX_LENGTH:])
    return None


def without_prefix(subject: bytes) -> bytes:
    """The subject without its prefix, if it has one."""
    prefix = gateway_prefix_of(subject)
    return subject if prefix is None else prefix.subject


def imported_reply(reply: bytes) -> bytes:
    """The reply subject with which another account gets a message.

    Those of JetStream lose their prefix. The answer has to return through an import of this server,
    and the prefix would take it to the other cluster in the wrong account.
    """
    is_own = has_prefix(reply) and reply.startswith(b"$JS.", _PREFIX_LENGTH)
    return reply[_PREFIX_LENGTH:] if is_own else reply


def ack_end(reply: bytes) -> int:
    """The position of the ``@`` in ``$JS.ACK.<seven tokens>@<subject>``; 0 for another reply.

    JetStream writes the subject for the subscribers there, since a line has no other field for it.
    (nats-server: ``jsAckDeliverIdx``.)
    """
    start = _PREFIX_LENGTH if has_prefix(reply) else 0
    if not reply.startswith(_ACK, start):
        return 0
    at = start
    for _ in range(_ACK_DOTS):
        at = reply.find(b".", at) + 1
        if not at:
            return 0
    end = reply.find(b"@", at)
    return end if 0 < end < len(reply) - 1 else 0


class MappedReplies:
    """Reply subjects by their form without prefix, each for :data:`MAPPED_SECONDS`.

    It never contains more than were stored in that time.
    """

    __slots__ = ("_known", "_monotonic")

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        #: the time of storing, and the prefixed reply subject; the oldest first
        self._known: dict[bytes, tuple[float, bytes]] = {}

    def remember(self, reply: bytes) -> bytes:
        """Store a prefixed reply, and remove outdated ones; return the reply without prefix."""
        known, now = self._known, self._monotonic()
        subject = reply[_PREFIX_LENGTH:]
        known.pop(subject, None)
        while known:
            oldest = next(iter(known))
            if now - known[oldest][0] < MAPPED_SECONDS:
                break
            del known[oldest]
        known[subject] = (now, reply)
        return subject

    def find(self, subject: bytes) -> bytes | None:
        """The reply subject with its prefix, if ``subject`` was sent to a responder recently."""
        since, reply = self._known.get(subject, (0.0, b""))
        if not reply:
            return None
        if self._monotonic() - since < MAPPED_SECONDS:
            return reply
        del self._known[subject]
        return None

    def __contains__(self, subject: bytes) -> bool:
        """Whether ``subject`` is stored, outdated or not."""
        return subject in self._known

    def __len__(self) -> int:
        return len(self._known)
