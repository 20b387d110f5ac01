"""Evaluates the permissions of an identity for subjects.

The rules are nats-server's (``canSubscribeInternal``, ``pubAllowedFullCheck``,
``checkDenySub``):

* denied subjects take precedence over allowed ones;
* a subscription is allowed if everything that it can match is allowed, and denied if everything
  that it can match is denied; if only a part is denied, those messages are not delivered;
* ``"subject queue"`` in the subscribe lists applies to members of that queue group, which may be a
  pattern. If any such entry matches a subject, only the named queue groups are allowed on it:
  ``["foo", "foo v1"]`` allows ``foo`` and ``foo v1``, but not ``foo v2``;
* with permission to respond, an empty publish list no longer allows everything.

For a user with grants, an absent list allows nothing, and no list opens ``$JS.`` or the inboxes of
others. Its requests need :mod:`pubsub.client.restriction`.

``foo.*`` does not cover ``foo.>`` (in nats-server since 2.15.4).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from pubsub.grants.rights import grants_of, is_restricted
from pubsub.interfaces import Permissions, ResponsePermission
from pubsub.router.reserved import COPIES
from pubsub.router.restrictions import HIDDEN, INBOX, is_labelled, unlabelled
from pubsub.router.subjects import has_empty_token, has_wildcard, is_valid
from pubsub.values.accounts import LARGEST_LIMIT

__all__ = [
    "AUTH_SUBJECT",
    "Predicates",
    "client_predicates",
    "hidden_from_streams",
    "predicates",
    "subjects_of",
]

#: Maximum number of cached predicates: enough for the users of a server, or for the roles from
#: templates in JWTs. Predicates beyond this number still work, but are not shared.
_KEPT = 4096

#: the subject of requests to the service of an auth callout
AUTH_SUBJECT = "$SYS.REQ.USER.AUTH"

_ANY = b"*"
_REST = b">"
_AS_MQTT = b"$MQTT.pub."
_RETAINED = b"$MQTT.rmsgs."


class Predicates(NamedTuple):
    """For :meth:`pubsub.interfaces.ILink.set_permissions`; ``None`` allows all."""

    #: (subject)
    publish: Callable[[bytes], bool] | None
    #: (subject, queue): whether the subscription is allowed
    subscribe: Callable[[bytes, bytes], bool] | None
    #: (subject, queue): whether a message on that subject may be delivered to a subscription in
    #: that queue group
    deliver: Callable[[bytes, bytes], bool] | None
    responses: ResponsePermission | None = None


def predicates(permissions: Permissions | None) -> Predicates:
    """Return the predicates of a link for ``permissions``.

    Equal permissions have the same predicate objects, because routers cache results by predicate.
    """
    return _NOTHING_FORBIDDEN if permissions is None else _predicates(permissions)


@lru_cache(maxsize=_KEPT)
def client_predicates(permissions: Permissions | None) -> Predicates:
    """The same for a client, whose deny list also covers what a consumer delivers from the retained
    messages of MQTT. With grants, it may subscribe to inboxes, since it has its own."""
    plain = predicates(permissions)
    if permissions is not None and is_restricted(permissions):
        plain = plain._replace(subscribe=_restricted_subscribe(permissions, has_inboxes=True))
    if (may_deliver := plain.deliver) is None:
        return plain

    def deliver(subject: bytes, queue: bytes) -> bool:
        return may_deliver(subject, queue) and (
            not subject.startswith(_RETAINED) or may_deliver(subject[len(_RETAINED) :], queue)
        )

    return plain._replace(deliver=deliver)


@lru_cache(maxsize=_KEPT)
def subjects_of(entries: tuple[str, ...]) -> tuple[bytes, ...]:
    """Return the subjects of a list's valid entries, without their queue groups."""
    return tuple(subject for subject, _ in _pairs(entries))


@lru_cache(maxsize=_KEPT)
def hidden_from_streams(permissions: Permissions) -> tuple[bytes, ...]:
    """Return the patterns that a user must not read through JetStream: its subscribe deny list, and
    MQTT's copies of those messages.

    A publish allow list that names the API has asked for that access, though not for the passwords
    in the requests of an auth callout. Grants decide by themselves.
    """
    if is_restricted(permissions):
        return ()
    denied = [subject for subject, queue in _pairs(permissions.subscribe_deny) if not queue]
    if any(entry.startswith("$JS.") for entry in permissions.publish_allow or ()):
        denied = [each for each in denied if each == AUTH_SUBJECT.encode()]
    return (*denied, *(prefix + each for prefix in COPIES for each in denied))


_NOTHING_FORBIDDEN = Predicates(None, None, None)


@lru_cache(maxsize=_KEPT)
def _predicates(permissions: Permissions) -> Predicates:
    allow = permissions.publish_allow
    if allow is None and permissions.responses is not None:
        allow = ()
    denied = _Entries(_pairs(permissions.subscribe_deny))
    if (responses := permissions.responses) and abs(responses.max_messages) > LARGEST_LIMIT:
        responses = replace(responses, max_messages=-1)
    if (grants := grants_of(permissions, ())) is not None:
        subscribe = _restricted_subscribe(permissions, has_inboxes=False)
        return Predicates(grants.may_publish, subscribe, _deliver(denied), responses)
    allowed = None if allow is None else _Entries(_subjects(allow))
    return Predicates(
        _publish(allowed, _Entries(_publish_denials(permissions.publish_deny))),
        _subscribe(permissions.subscribe_allow, denied),
        _deliver(denied),
        responses,
    )


def _publish(allowed: _Entries | None, denied: _Entries) -> Callable[[bytes], bool] | None:
    if allowed is None and not denied:
        return None

    def may_publish(subject: bytes) -> bool:
        if allowed is not None and not allowed.has(subject):
            return False
        if subject.startswith(_AS_MQTT):
            # the server publishes the message again, on the rest of the subject
            rest = subject[len(_AS_MQTT) :]
            if rest.startswith(_AS_MQTT) or not may_publish(rest):
                return False
        if is_labelled(subject):
            # A label must not take a request past the permissions of a link between servers.
            rest = unlabelled(subject)
            if is_labelled(rest) or not may_publish(rest):
                return False
        return not denied.has(subject)

    return may_publish


def _subscribe(
    allow: Iterable[str] | None, denied: _Entries
) -> Callable[[bytes, bytes], bool] | None:
    allowed = None if allow is None else _Entries(_pairs(allow))
    if allowed is None and not denied:
        return None

    def may_subscribe(subject: bytes, queue: bytes) -> bool:
        if allowed is not None:
            groups = list(allowed.groups(subject, strict=True))
            may = b"" in groups
            named = [group for group in groups if group]
            if queue and named:
                may = _in_group(queue, named)
            if not may:
                return False
        return not _denied(denied, subject, queue, strict=True)

    return may_subscribe


def _restricted_subscribe(
    permissions: Permissions, has_inboxes: bool
) -> Callable[[bytes, bytes], bool]:
    denied = _Entries(_pairs(permissions.subscribe_deny))
    listed = _subscribe(permissions.subscribe_allow or (), denied)
    assert listed is not None

    def may_subscribe(subject: bytes, queue: bytes) -> bool:
        if has_inboxes and subject.startswith(INBOX):
            return not _denied(denied, subject, queue, strict=True)
        return not subject.startswith(HIDDEN) and listed(subject, queue)

    return may_subscribe


def _deliver(denied: _Entries) -> Callable[[bytes, bytes], bool] | None:
    if not denied:
        return None

    def may_deliver(subject: bytes, queue: bytes) -> bool:
        return not _denied(denied, subject, queue)

    return may_deliver


def _denied(denied: _Entries, subject: bytes, queue: bytes, strict: bool = False) -> bool:
    groups = list(denied.groups(subject, strict))
    return b"" in groups or (bool(queue) and _in_group(queue, [g for g in groups if g]))


class _Entries:
    """Patterns and their queue groups, ``b""`` for none; entries without wildcards are in a
    dictionary."""

    def __init__(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        self._literals: dict[bytes, list[bytes]] = {}
        self._patterns: list[tuple[list[bytes], bytes]] = []
        for pattern, group in pairs:
            if has_wildcard(pattern):
                self._patterns.append((pattern.split(b"."), group))
            else:
                self._literals.setdefault(pattern, []).append(group)

    def __bool__(self) -> bool:
        return bool(self._literals or self._patterns)

    def has(self, subject: bytes) -> bool:
        """Whether any entry covers ``subject``."""
        return next(self.groups(subject), None) is not None

    def groups(self, subject: bytes, strict: bool = False) -> Iterator[bytes]:
        """Yield the queue groups of the entries that cover ``subject``.

        No entry covers a subject with an empty token. With ``strict``, ``*`` does not cover ``>``.
        """
        yield from self._literals.get(subject, ())
        if self._patterns and not has_empty_token(subject):
            row = subject.split(b".")
            for pattern, group in self._patterns:
                if _covers(pattern, row, strict):
                    yield group


def _covers(pattern: list[bytes], row: list[bytes], strict: bool) -> bool:
    for at, expected in enumerate(pattern):
        if at == len(row):
            return False
        if expected == _REST:
            return True
        if expected == _ANY:
            if strict and row[at] == _REST:
                return False
        elif expected != row[at]:
            return False
    return len(row) == len(pattern)


def _in_group(queue: bytes, groups: Iterable[bytes]) -> bool:
    """Whether the group matches one of ``groups``, which may be patterns (``queueMatches``)."""
    row = queue.split(b".")
    return any(
        queue == group or (has_wildcard(group) and _group_covers(group.split(b"."), row))
        for group in groups
    )


def _group_covers(pattern: list[bytes], row: list[bytes]) -> bool:
    """Whether a pattern covers a group. The rules are those for subjects, except that names of
    groups can have empty tokens, which ``>`` matches: if ``>`` is denied, so is ``a..b``.
    """
    for at, expected in enumerate(pattern):
        if at == len(row):
            return False
        if expected == _REST:
            return True
        token = row[at]
        if not token or token == _REST or expected not in (_ANY, token):
            return False
    return len(row) == len(pattern)


def _subjects(entries: Iterable[str]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the entries that are valid subjects; others allow nothing."""
    for entry in entries:
        subject = _encode(entry)
        if is_valid(subject):
            yield subject, b""


def _publish_denials(entries: Iterable[str]) -> Iterator[tuple[bytes, bytes]]:
    """Return the denied subjects for publishing, where the queue group of an entry is ignored."""
    return ((subject, b"") for subject, _ in _pairs(entries))


def _pairs(entries: Iterable[str]) -> Iterator[tuple[bytes, bytes]]:
    """Yield subject and queue group of each entry (``splitSubjectQueue``); invalid entries are
    ignored."""
    for entry in entries:
        words = _encode(entry).split()
        if 1 <= len(words) <= 2 and all(map(is_valid, words)):
            yield words[0], words[1] if len(words) == 2 else b""


def _encode(entry: str) -> bytes:
    """Encode an entry to its original bytes in the configuration file, or as UTF-8 if it is JSON
    text without any."""
    try:
        return entry.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return entry.encode("utf-8", "surrogatepass")
