"""The subjects that may cross a leaf node link, for each direction.

Both ends enforce these permissions. The accepting end uses those of the leaf node's user: it
accepts subjects that the user may publish, and sends subjects that the user may subscribe to. It
sends the permissions in the INFO after CONNECT, and the other end adds its own ``deny_imports`` and
``deny_exports`` (nats-server: setPermissions, processLeafnodeInfo, mergeDenyPermissions,
leafMsgAllowed, canSubscribe).

:mod:`pubsub.cluster.leafnodes.domains` selects the subjects of JetStream that do not cross. Replies
that crossed gateways have the prefix ``_GR_.<cluster>.<server>.`` or ``$GR.<cluster>.``.
Permissions apply to the subject after this prefix.

A copy of an MQTT message crosses only if the message does. An allow list need not name the copies,
unless the hub is a nats-server, which would close the link.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache

from pubsub.auth.permissions import predicates
from pubsub.cluster.leafnodes.domains import NOTHING_DENIED, Denied
from pubsub.router.reserved import COPIES, split_carrier
from pubsub.router.subjects import has_wildcard, is_subset, overlaps
from pubsub.values.identity import Permissions, ResponsePermission

__all__ = ["LOOP_PREFIX", "DirectionPermissions", "LeafPermissions", "as_accepted", "as_solicited"]

#: the prefix of subjects that detect loops of leaf node links
LOOP_PREFIX = b"$LDS."
#: allowed regardless of permissions: replies to services, whose subjects cannot be guessed
_SERVICE_REPLY = b"_R_."
_GATEWAY_REPLY, _OLD_GATEWAY_REPLY = b"_GR_.", b"$GR."
_ALWAYS_ANNOUNCED = (LOOP_PREFIX, _GATEWAY_REPLY, _OLD_GATEWAY_REPLY)


@dataclass(frozen=True)
class DirectionPermissions:
    """The permissions for one direction; ``allow`` is ``None`` if everything is allowed."""

    allow: tuple[str, ...] | None = None
    deny: tuple[str, ...] = ()
    #: entries ``"subject queue"``: subjects that members of that queue group do not receive
    deny_queues: tuple[str, ...] = ()
    #: whether ``allow`` implies the copies of MQTT
    copies: bool = True

    def denying(self, subjects: Iterable[str]) -> DirectionPermissions:
        """Return a copy that also denies these subjects."""
        return replace(self, deny=(*self.deny, *subjects))


@dataclass(frozen=True)
class LeafPermissions:
    """The permissions of one link.

    :ivar inbound: for messages from the other end.
    :ivar interest: for interest that may be announced to the other end.
    :ivar outbound: for messages to the other end, and for its interest.
    """

    inbound: DirectionPermissions = DirectionPermissions()
    interest: DirectionPermissions = DirectionPermissions()
    outbound: DirectionPermissions = DirectionPermissions()
    responses: ResponsePermission | None = None
    #: the permissions of the user, for INFO
    user: Permissions | None = field(default=None, compare=False)
    #: the part of ``outbound`` that the user's permissions give
    user_outbound: DirectionPermissions = DirectionPermissions()

    @property
    def receive(self) -> Callable[[bytes], bool] | None:
        """The predicate that the router applies to messages from the other end."""
        return _receive(self.inbound)

    @property
    def deliver(self) -> Callable[[bytes, bytes], bool] | None:
        """The predicate that the router applies to messages to the other end."""
        return _deliver(self.outbound)

    @property
    def user_may_send(self) -> Callable[[bytes, bytes], bool] | None:
        """The same without the filters of the remote and of JetStream, which are no violations."""
        return _deliver(self.user_outbound)

    @cached_property
    def may_announce(self) -> Callable[[bytes], bool]:
        """The predicate for whether a subscription may be announced to the other end.

        Interest may be broader than the permissions, since each message is checked, too.
        """
        return _announce(self.interest)

    def may_subscribe(self, subject: bytes) -> bool:
        """Whether the other end may subscribe to ``subject``; patterns are always allowed."""
        if subject.startswith(_ALWAYS_ANNOUNCED) or has_wildcard(subject):
            return True
        deliver = self.deliver
        return deliver is None or deliver(subject, b"")


def as_accepted(
    user: Permissions | None,
    deny_pub: Iterable[str],
    jetstream: Denied = NOTHING_DENIED,
    copies: bool = True,
) -> LeafPermissions:
    """Return the permissions for the end that accepted the connection.

    :param user: the permissions of the leaf node's user, from the user's point of view.
    :param deny_pub: subjects that the leaf node does not want to receive.
    :param jetstream: the JetStream subjects that must not cross.
    """
    mine = user if user is not None else Permissions()
    inbound = DirectionPermissions(mine.publish_allow, mine.publish_deny, copies=copies)
    outbound = DirectionPermissions(
        None if mine.subscribe_allow is None else _plain(mine.subscribe_allow),
        _plain(mine.subscribe_deny),
        tuple(entry for entry in mine.subscribe_deny if len(entry.split()) > 1),
        copies,
    )
    return LeafPermissions(
        inbound,
        inbound.denying(jetstream.both),
        outbound.denying((*deny_pub, *jetstream.both, *jetstream.outgoing)),
        predicates(mine).responses,
        user,
        outbound,
    )


def as_solicited(
    imports: tuple[tuple[str, ...] | None, tuple[str, ...]] | None,
    exports: tuple[tuple[str, ...] | None, tuple[str, ...]] | None,
    deny_imports: Iterable[str],
    deny_exports: Iterable[str],
    jetstream: Denied = NOTHING_DENIED,
    copies: bool = True,
) -> LeafPermissions:
    """Return the permissions for the end that opened the connection.

    :param imports: the subjects that the other end sends here, as allow and deny; ``None`` if it
        sent no lists.
    :param exports: the subjects that the other end accepts.
    :param jetstream: the JetStream subjects that must not cross.
    """
    allow, deny = imports or (None, ())
    inbound = DirectionPermissions(None if allow is None else _plain(allow), _plain(deny))
    inbound = replace(inbound, copies=copies).denying((*deny_imports, *jetstream.both))
    granted = DirectionPermissions(*(exports or (None, ())), copies=copies)
    outbound = granted.denying((*deny_exports, *jetstream.both, *jetstream.outgoing))
    # Even with an empty ``default_js_domain`` here, other hubs would close the link for this one.
    interest = inbound.denying(("$JS.API.INFO",))
    return LeafPermissions(inbound, interest, outbound, user_outbound=granted)


def _plain(entries: Iterable[str]) -> tuple[str, ...]:
    """Return the entries without a queue group, since the others do not apply to messages."""
    return tuple(entry for entry in entries if len(entry.split()) < 2)


def _covered(allow: Iterable[bytes] | None, subject: bytes) -> bool:
    if allow is None:
        return True
    if any(is_subset(subject, each) for each in allow):
        return True
    return has_wildcard(subject) and any(overlaps(subject, each) for each in allow)


@lru_cache(maxsize=1024)
def _announce(direction: DirectionPermissions) -> Callable[[bytes], bool]:
    def encode(entries: Iterable[str]) -> tuple[bytes, ...]:
        return tuple(entry.encode("utf-8", "surrogateescape") for entry in entries)

    listed, deny = _with_copies(direction), encode(direction.deny)
    allow = None if listed is None else encode(listed)
    # most subjects differ from most entries before the first wildcard
    denied_starts = tuple(map(_start, deny))
    doubtful = *denied_starts, *COPIES
    allowed_starts = [(_start(each), each) for each in allow or ()]

    def is_listed(subject: bytes) -> bool:
        if subject.startswith(denied_starts) and any(is_subset(subject, each) for each in deny):
            return False
        if allow is None:
            return True
        own = _start(subject)
        near = [it for start, it in allowed_starts if own.startswith(start[: len(own)])]
        return bool(near) and _covered(near, subject)

    def may_announce(subject: bytes) -> bool:
        if allow is None and not subject.startswith(doubtful):
            return True
        if subject.startswith(COPIES):
            return is_listed(subject) and is_listed(split_carrier(subject)[1])
        return subject.startswith(_ALWAYS_ANNOUNCED) or is_listed(subject)

    return may_announce


def _start(pattern: bytes) -> bytes:
    """The beginning of all subjects that match a pattern."""
    return pattern.partition(b"*")[0].partition(b">")[0]


def _with_copies(direction: DirectionPermissions) -> tuple[str, ...] | None:
    """Add the copies of MQTT to an allow list that has none of them. If it has some, a nats-server
    announces its interest in all, and closes the link for one of the others."""
    allow = direction.allow
    if not direction.copies:
        return allow
    listed = [entry.encode("utf-8", "surrogateescape") for entry in allow or ()]
    missing = (each + b">" for each in COPIES if not _covered(listed, each + b">"))
    return allow and (*allow, *map(bytes.decode, missing))


def _allowed(direction: DirectionPermissions) -> Callable[[bytes], bool] | None:
    allow = _with_copies(direction)
    allowed = predicates(Permissions(publish_allow=allow, publish_deny=direction.deny)).publish
    if allowed is None:
        return None
    return lambda subject: (
        allowed(subject) and (not subject.startswith(COPIES) or allowed(split_carrier(subject)[1]))
    )


# Routers cache results by predicate, so links with equal permissions share one.


@lru_cache(maxsize=1024)
def _receive(direction: DirectionPermissions) -> Callable[[bytes], bool] | None:
    allowed = _allowed(direction)
    if allowed is None:
        return None

    def may_receive(subject: bytes) -> bool:
        subject = _without_gateway(subject)
        return subject.startswith(_SERVICE_REPLY) or allowed(subject)

    return may_receive


@lru_cache(maxsize=1024)
def _deliver(direction: DirectionPermissions) -> Callable[[bytes, bytes], bool] | None:
    allowed = _allowed(direction)
    in_queue = predicates(Permissions(subscribe_deny=direction.deny_queues)).deliver
    if allowed is None and in_queue is None:
        return None

    def may_send(subject: bytes, queue: bytes) -> bool:
        subject = _without_gateway(subject)
        return (allowed is None or allowed(subject)) and (
            in_queue is None or not queue or in_queue(subject, queue)
        )

    return may_send


def _without_gateway(subject: bytes) -> bytes:
    """Return the subject without the prefix of replies that crossed gateways."""
    if subject.startswith(_GATEWAY_REPLY):
        tokens = subject.split(b".", 3)
        return tokens[3] if len(tokens) == 4 else subject
    if subject.startswith(_OLD_GATEWAY_REPLY):
        tokens = subject.split(b".", 2)
        return tokens[2] if len(tokens) == 3 else subject
    return subject
