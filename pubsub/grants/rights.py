"""The grants of a user, which are entries of its publish allow list::

    $GRANT.READ.<stream>.<subjects>
    $GRANT.WRITE.<stream>.<subjects>
    $GRANT.CONSUME.<stream>.<consumer>

An invalid entry grants nothing, but still makes its user a restricted one.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property, lru_cache
from hashlib import sha256
from typing import TYPE_CHECKING

from pubsub.grants.patterns import PatternSet
from pubsub.router.subjects import (
    has_wildcard,
    intersection,
    is_publishable,
    is_valid_pattern,
    overlaps,
)

if TYPE_CHECKING:
    from pubsub.values.identity import Permissions

__all__ = [
    "CONSUME",
    "FOR_MQTT",
    "INBOX",
    "MAX_GRANTS",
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
#: The server publishes a message again on the rest of the subject, as if from an MQTT client.
FOR_MQTT = b"$MQTT.pub."
#: No publish permission opens these to a restricted user, except one that names ``FOR_MQTT``.
RESERVED = (b"$JS.", b"$JSC.", b"$NRG.", b"$MQTT.", b"$GRANT.")
#: Nor does the server publish on these for it.
_NO_TARGETS = (*RESERVED, INBOX, b"$SYS.", b"_R_.", b"_GR_.", b"$GR.")
#: The most grants of a user. Its login, and a filter for all of them, take one turn of the reactor.
MAX_GRANTS = 4096
#: The most look-ups and comparisons in each phase of narrowing the filters of one request.
_MAX_STEPS = 2 * MAX_GRANTS
#: Wildcards in names would cover the streams of MQTT, and the consumers of other users.
_GRANT = re.compile(
    rb"\$GRANT\.(READ|WRITE|CONSUME)\.(?![*>]\.)([^. ]+)\.((?:(?!>\.)[^. ]+\.)*[^. ]+)"
)
_NOTHING = PatternSet(())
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


@lru_cache(maxsize=256)
def bucket_subjects(stream: bytes) -> bytes:
    """Return the subjects of a bucket or an object store; ``b""`` for any other stream."""
    kind, _, name = stream.partition(b"_")
    prefix = {b"KV": b"$KV", b"OBJ": b"$O"}.get(kind)
    return b"%b.%b.>" % (prefix, name) if prefix and is_publishable(name) else b""


# A login reads each entry several times, and users share most of theirs.
@lru_cache(maxsize=2 * MAX_GRANTS)
def parse_grant(entry: str) -> tuple[bytes, bytes, bytes] | None:
    """Return the kind, the stream and the rest of a grant; ``None`` if the entry is not one."""
    if not (entry.isprintable() and (found := _GRANT.fullmatch(entry.encode()))):
        return None
    kind, stream, rest = found.groups()
    if kind == WRITE:
        if not (keys := bucket_subjects(stream)):
            return None
        if not rest.startswith(keys[:-1]):
            rest = intersection(rest, keys)
    elif kind == CONSUME and (b"." in rest or has_wildcard(rest)):
        return None
    return (kind, stream, rest) if rest else None


class Grants:
    """What one restricted user may do. Immutable.

    :param owner: identifies the user in the metadata of its consumers.
    :param allow: and ``deny``: its publish lists.
    """

    def __init__(self, owner: str, allow: Iterable[str], deny: Iterable[str]) -> None:
        self.owner = owner
        self._lists = sorted(dict.fromkeys(allow)), sorted({*deny})
        words = (word for each in self._lists[1] for word in _encode(each).split()[:1])
        self._denied = PatternSet(filter(is_valid_pattern, words))
        self._indexes: dict[tuple[bytes, bytes], PatternSet] = {}
        #: the stream, the filter and the result of the last narrowing of a single filter
        self._last_narrowed: tuple[bytes, list[bytes], tuple[str, ...]] = b"", [], ()

    @cached_property
    def _granted(self) -> dict[tuple[bytes, bytes], list[bytes]]:
        granted: defaultdict[tuple[bytes, bytes], list[bytes]] = defaultdict(list)
        revoked = PatternSet(each for each in self._denied if each.startswith(b"$GRANT."))
        for kind, stream, rest in filter(None, map(parse_grant, self._lists[0])):
            for implied in (READ, WRITE) if kind == WRITE else (kind,):
                # A filter cannot have exceptions, so a denial of a part revokes the whole grant.
                if revoked.shapes:
                    entry = b".".join((b"$GRANT", implied, stream, rest))
                    if any(overlaps(entry, each) for each in revoked.candidates(entry)):
                        break
                granted[implied, stream].append(rest)
        return dict(granted)

    @cached_property
    def _allowed(self) -> PatternSet:
        listed = (_encode(each) for each in self._lists[0] if not each.startswith(_PREFIX))
        keys = (rest for _, rests in self.in_effect(WRITE) for rest in rests)
        return PatternSet((*filter(is_valid_pattern, listed), *keys))

    @cached_property
    def _allowed_for_mqtt(self) -> PatternSet:
        return PatternSet(each for each in self._allowed if each.startswith(b"$MQTT."))

    @cached_property
    def text(self) -> bytes:
        """The parameters as one line of JSON."""
        return json.dumps([self.owner, *self._lists], separators=(",", ":")).encode()

    @cached_property
    def inbox(self) -> bytes:
        """``_INBOX.<id>.``, the prefix of the user's inboxes. It changes with the grants."""
        return b"%b%b." % (INBOX, _digest([self.owner, *self.entries]).encode())

    @cached_property
    def id_scope(self) -> bytes:
        """The prefix of the user's message ids. It does not change with the grants."""
        return b"$USER.%b." % _digest([self.owner]).encode()

    def in_effect(self, kind: bytes) -> Iterator[tuple[bytes, Sequence[bytes]]]:
        """Each stream with the subjects or names in its grants of one kind that are not revoked."""
        return ((key[1], rests) for key, rests in self._granted.items() if key[0] == kind)

    @property
    def entries(self) -> list[str]:
        """The grants that are in effect, sorted."""
        entries: list[str] = []
        for (kind, stream), rests in self._granted.items():
            start = f"{_PREFIX}{kind.decode()}.{stream.decode()}."
            entries += map(start.__add__, map(bytes.decode, dict.fromkeys(rests)))
        return sorted(entries)

    @property
    def streams(self) -> set[str]:
        """The streams for which the user has any grant."""
        return {stream.decode() for _, stream in self._granted}

    def granted(self, kind: bytes, stream: bytes) -> PatternSet:
        """Return the subjects or names in the grants of one kind."""
        key = kind, stream
        if key not in self._indexes and key in self._granted:
            self._indexes[key] = PatternSet(self._granted[key])
        return self._indexes.get(key, _NOTHING)

    def sees(self, stream: bytes) -> bool:
        """Whether the user has any grant for a stream."""
        return (READ, stream) in self._granted or (CONSUME, stream) in self._granted

    def covers(self, kind: bytes, stream: bytes, pattern: bytes) -> bool:
        """Whether one grant covers all that a pattern matches."""
        return self.granted(kind, stream).covers(pattern)

    def require(self, kind: bytes, stream: bytes, pattern: bytes) -> None:
        """Raise :class:`NotGranted` unless one grant covers a pattern."""
        if not self.covers(kind, stream, pattern):
            raise missing(kind, stream, pattern)

    def require_message(self, stream: bytes, subject: bytes) -> None:
        """Raise :class:`NotGranted`, without the subject, unless the user may read a message."""
        if not self.granted(READ, stream).matches(subject):
            raise missing(READ, stream, b"<subject of the message>")

    def require_removal(self, stream: bytes, pattern: bytes) -> None:
        """Raise :class:`NotGranted` unless the user may write all keys that a pattern matches."""
        self.require(WRITE, stream, pattern)
        if any(overlaps(pattern, each) for each in self._denied):
            raise NotGranted(f"the deny list covers a part of {pattern.decode(errors='replace')}")

    def denies(self, subject: bytes) -> bool:
        """Whether the deny list covers a subject."""
        return bool(self._denied.shapes) and self._denied.matches(subject)

    def may_publish(self, subject: bytes) -> bool:
        """Whether the allow list or a write grant covers an ordinary subject."""
        # Streams would read a wildcard as a filter, for a rollup or an expected sequence.
        if subject.startswith(RESERVED) or not is_publishable(subject) or self.denies(subject):
            return False
        return self._allowed.matches(subject)

    def require_target(self, subject: bytes) -> None:
        """Raise :class:`NotGranted` unless the server may publish on a subject for the user."""
        if subject.startswith(_NO_TARGETS) or not self.may_publish(subject):
            raise NotGranted(f"missing permission to publish to {subject.decode(errors='replace')}")

    def require_for_mqtt(self, subject: bytes) -> None:
        """The same for a subject below ``FOR_MQTT``, which needs both permissions."""
        if self.denies(subject) or not self._allowed_for_mqtt.matches(subject):
            raise NotGranted(f"missing permission to publish to {subject.decode(errors='replace')}")
        self.require_target(subject.removeprefix(FOR_MQTT))

    def narrow(self, stream: bytes, filters: Sequence[str]) -> tuple[str, ...]:
        """Return the readable part of some filters, of which none means all subjects.

        :raises NotGranted: nothing is left. So the result is never empty.
        """
        granted = self.granted(READ, stream)
        if b">" in granted:
            return tuple(filters) or (">",)
        _check_steps(len(filters) * (len(granted.shapes) + 1))
        wanted = [_encode(each) or b">" for each in filters] or [b">"]
        if len(wanted) == 1 and granted.covers(wanted[0]):
            return tuple(filters)
        if self._last_narrowed[:2] == (stream, wanted):
            return self._last_narrowed[2]
        if not (parts := _widest(_intersections(wanted, granted))):
            raise missing(READ, stream, wanted[0])
        narrowed = tuple(part.decode(errors="replace") for part in parts)
        if len(wanted) == 1 and len(wanted[0]) <= _LONGEST:
            self._last_narrowed = stream, wanted, narrowed
        return narrowed


def _check_steps(count: int) -> None:
    if count > _MAX_STEPS:
        raise NotGranted("too many filters")


def _intersections(wanted: list[bytes], granted: PatternSet) -> list[bytes]:
    parts, steps = [], 0
    for one in wanted:
        if granted.covers(one):
            parts.append(one)
        elif has_wildcard(one) and is_valid_pattern(one):
            others = sorted(granted.candidates(one))
            # Each part can be as long as the filter.
            _check_steps(steps := steps + len(others) * (2 + len(one) // 64))
            parts += [intersection(other, one) for other in others]
    return [*filter(None, dict.fromkeys(parts))]


def _widest(parts: list[bytes]) -> list[bytes]:
    """Leave out the patterns that others cover: a consumer must not have such filters."""
    index = PatternSet(parts)
    if len(index.shapes) == 1:
        return parts
    _check_steps(len(parts) * len(index.shapes) // 4)
    return [part for part in parts if not index.has_wider(part)]


def _digest(texts: list[str]) -> str:
    return sha256(json.dumps(texts).encode()).hexdigest()[:32]


def _encode(text: str) -> bytes:
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return text.encode("utf-8", "surrogatepass")
