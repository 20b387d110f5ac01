"""The grants of a user, which are entries of its publish allow list::

    $GRANT.READ.<stream>.<subjects>
    $GRANT.WRITE.<stream>.<subjects>
    $GRANT.CONSUME.<stream>.<consumer>

An invalid entry grants nothing, but still makes its user a restricted one.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import TYPE_CHECKING

from pubsub.router.subjects import is_publishable, is_subset, is_valid, matches, overlaps

if TYPE_CHECKING:
    from pubsub.values.identity import Permissions

__all__ = [
    "CONSUME",
    "INBOX",
    "NO_GRANT",
    "READ",
    "RESERVED",
    "WRITE",
    "NotGranted",
    "Grants",
    "bucket_subjects",
    "grants_of",
    "is_restricted",
    "missing",
    "parse_grant",
]

_PREFIX = "$GRANT."
#: Restricts a user, and grants nothing. In a label, 0.4.0 takes it for an invalid entry, which has
#: the same effect.
NO_GRANT = "$GRANT.NONE"
READ, WRITE, CONSUME = b"READ", b"WRITE", b"CONSUME"
INBOX = b"_INBOX."
#: No publish permission opens these to a restricted user.
RESERVED = (b"$JS.", b"$JSC.", b"$NRG.", b"$MQTT.", b"$GRANT.")
#: Nor does the server publish on these for it.
_NO_TARGETS = (*RESERVED, INBOX, b"$SYS.", b"_R_.", b"_GR_.", b"$GR.")
#: The most comparisons of filters with grants, or with each other, for one request.
_MOST_PAIRS = 4096
#: The most characters of a reason: a client chooses parts of it.
_LONGEST = 300


class NotGranted(Exception):
    """A restricted user may not do this. The text is one line, for the user and for the log."""

    def __init__(self, reason: str) -> None:
        shown = "".join(each if each.isprintable() else "?" for each in reason[:_LONGEST])
        super().__init__(f"permission denied: {shown}")


def missing(kind: bytes, stream: bytes, rest: bytes) -> NotGranted:
    """Return the denial that names a grant."""
    grant = b".".join((kind, stream, rest)).decode(errors="replace")
    return NotGranted(f"missing grant {_PREFIX}{grant}")


def is_restricted(permissions: Permissions | None) -> bool:
    """Whether permissions contain a grant."""
    return permissions is not None and permissions.has_grants


def grants_of(permissions: Permissions | None, login: Sequence[str]) -> Grants | None:
    """Return the grants of a user; ``None`` if it is not restricted.

    :param login: what tells it from all other users: the kind of login, the issuer and the name.
    """
    if permissions is None or not is_restricted(permissions):
        return None
    return Grants(_digest([*login]), permissions.publish_allow or (), permissions.publish_deny)


def bucket_subjects(stream: bytes) -> bytes:
    """Return the subjects of a bucket or an object store; ``b""`` for any other stream."""
    kind, _, name = stream.partition(b"_")
    prefix = {b"KV": b"$KV", b"OBJ": b"$O"}.get(kind)
    return b"%b.%b.>" % (prefix, name) if prefix and is_publishable(name) else b""


def parse_grant(entry: str) -> tuple[bytes, bytes, bytes] | None:
    """Return the kind, the stream and the rest of a grant; ``None`` if the entry is not one."""
    if not (entry.startswith(_PREFIX) and entry.isprintable() and entry.count(".") >= 3):
        return None
    _, kind, stream, rest = entry.encode().split(b".", 3)
    # Wildcards in names would cover the streams of MQTT, and the consumers of other users.
    if not is_publishable(stream) or not is_valid(rest):
        return None
    if kind == WRITE:
        rest = _intersection(rest, bucket_subjects(stream))
    elif kind != READ and (kind != CONSUME or b"." in rest or not is_publishable(rest)):
        return None
    return (kind, stream, rest) if rest else None


class Grants:
    """What one restricted user may do. Immutable.

    :param owner: identifies the user in the metadata of its consumers.
    :param allow: and ``deny``: its publish lists.
    :ivar inbox: ``_INBOX.<id>.``, the prefix of its inboxes. It changes with the grants.
    :ivar text: the parameters as one line of JSON.
    """

    __slots__ = ("_allowed", "_denied", "_granted", "inbox", "owner", "text")

    def __init__(self, owner: str, allow: Iterable[str], deny: Iterable[str]) -> None:
        allow, deny = sorted({*allow}), sorted({*deny})
        self.owner = owner
        self.text = json.dumps([owner, allow, deny], separators=(",", ":")).encode()
        self._allowed = [_encode(each) for each in allow if not each.startswith(_PREFIX)]
        self._denied = [word for each in deny for word in _encode(each).split()[:1]]
        self._granted: dict[tuple[bytes, bytes], list[bytes]] = {}
        revoked = [each for each in self._denied if each.startswith(b"$GRANT.")]
        for kind, stream, rest in filter(None, map(parse_grant, allow)):
            for implied in (READ, WRITE) if kind == WRITE else (kind,):
                # A filter cannot have exceptions, so a denial of a part revokes the whole grant.
                entry = b".".join((b"$GRANT", implied, stream, rest))
                if any(overlaps(entry, each) for each in revoked):
                    break
                self._granted.setdefault((implied, stream), []).append(rest)
                if implied == WRITE:
                    self._allowed.append(rest)
        self.inbox = b"%b%b." % (INBOX, _digest([owner, *self.entries]).encode())

    @property
    def entries(self) -> list[str]:
        """The grants that are in effect, sorted."""
        found = {(*key, rest) for key, rests in self._granted.items() for rest in rests}
        return sorted(_PREFIX + b".".join(each).decode() for each in found)

    @property
    def streams(self) -> set[str]:
        """The streams for which the user has any grant."""
        return {stream.decode() for _, stream in self._granted}

    def granted(self, kind: bytes, stream: bytes) -> Sequence[bytes]:
        """Return the subjects or names in the grants of one kind."""
        return self._granted.get((kind, stream), ())

    def sees(self, stream: bytes) -> bool:
        """Whether the user has any grant for a stream."""
        return (READ, stream) in self._granted or (CONSUME, stream) in self._granted

    def covers(self, kind: bytes, stream: bytes, pattern: bytes) -> bool:
        """Whether one grant covers all that a pattern matches."""
        granted = self.granted(kind, stream)
        return pattern in granted or any(is_subset(pattern, each) for each in granted)

    def require(self, kind: bytes, stream: bytes, pattern: bytes) -> None:
        """Raise :class:`NotGranted` unless one grant covers a pattern."""
        if not self.covers(kind, stream, pattern):
            raise missing(kind, stream, pattern)

    def require_message(self, stream: bytes, subject: bytes) -> None:
        """Raise :class:`NotGranted`, without the subject, unless the user may read a message."""
        if not any(matches(subject, each) for each in self.granted(READ, stream)):
            raise missing(READ, stream, b"<subject of the message>")

    def require_removal(self, stream: bytes, pattern: bytes) -> None:
        """Raise :class:`NotGranted` unless the user may write all keys that a pattern matches."""
        self.require(WRITE, stream, pattern)
        if any(overlaps(pattern, each) for each in self._denied):
            raise NotGranted(f"the deny list covers a part of {pattern.decode(errors='replace')}")

    def denies(self, subject: bytes) -> bool:
        """Whether the deny list covers a subject."""
        return any(matches(subject, each) for each in self._denied)

    def may_publish(self, subject: bytes) -> bool:
        """Whether the allow list or a write grant covers an ordinary subject."""
        # Streams would read a wildcard as a filter, for a rollup or an expected sequence.
        if subject.startswith(RESERVED) or not is_publishable(subject) or self.denies(subject):
            return False
        return any(matches(subject, each) for each in self._allowed)

    def require_target(self, subject: bytes) -> None:
        """Raise :class:`NotGranted` unless the server may publish on a subject for the user."""
        if subject.startswith(_NO_TARGETS) or not self.may_publish(subject):
            raise NotGranted(f"missing permission to publish to {subject.decode(errors='replace')}")

    def narrow(self, stream: bytes, filters: Sequence[str]) -> tuple[str, ...]:
        """Return the readable part of some filters, of which none means all subjects.

        :raises NotGranted: nothing is left. So the result is never empty.
        """
        granted = self.granted(READ, stream)
        if b">" in granted:
            return tuple(filters) or (">",)
        if len(filters) * max(len(granted), 1) > _MOST_PAIRS:
            raise NotGranted("too many filters")
        wanted = [_encode(each) or b">" for each in filters] or [b">"]
        if len(wanted) == 1 and self.covers(READ, stream, wanted[0]):
            return tuple(filters)
        parts = dict.fromkeys(_intersection(one, other) for one in wanted for other in granted)
        parts.pop(b"", None)
        if not parts:
            raise missing(READ, stream, wanted[0])
        wide = [each for each in parts if not is_publishable(each)]
        if len(parts) * len(wide) > _MOST_PAIRS:
            raise NotGranted("too many filters")
        return tuple(
            part.decode(errors="replace")
            for part in parts
            if not any(part != other and is_subset(part, other) for other in wide)
        )


def _intersection(one: bytes, other: bytes) -> bytes:
    """Return the pattern for the subjects that match both; ``b""`` if there are none."""
    if not overlaps(one, other):
        return b""
    left, right = one.split(b"."), other.split(b".")
    common: list[bytes] = []
    for at, (mine, yours) in enumerate(zip(left, right, strict=False)):
        if b">" in (mine, yours):
            return b".".join(common + (right if mine == b">" else left)[at:])
        common.append(yours if mine == b"*" else mine)
    return b".".join(common)


def _digest(texts: list[str]) -> str:
    return sha256(json.dumps(texts).encode()).hexdigest()[:32]


def _encode(text: str) -> bytes:
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return text.encode("utf-8", "surrogatepass")
