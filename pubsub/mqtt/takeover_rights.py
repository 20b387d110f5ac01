"""Decides whether a user may take the client id of another, and so resume or discard its session.

A device may change its user, so a different name alone is no reason to refuse. The session is
foreign only if it also has a filter that the new user may not subscribe to.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pubsub.auth.permissions import predicates
from pubsub.grants.rights import is_restricted
from pubsub.values.identity import Permissions
from pubsub.wire.mqtt.topics import Filter

__all__ = ["may_take_over", "takeover_rights"]

_ALLOW, _DENY = "+", "-"


def takeover_rights(user: str, permissions: Permissions | None) -> list[str]:
    """Return the user's name and its subscribe lists, with a sign before each entry.

    The result is empty for a user that may take each session in its reach. That includes a
    restricted user, whose client ids are its own.
    """
    if permissions is None or is_restricted(permissions):
        return []
    allow, deny = permissions.subscribe_allow, permissions.subscribe_deny
    if allow is None and not deny:
        return []
    allowed = (">",) if allow is None else allow
    return [user, *(_ALLOW + each for each in allowed), *(_DENY + each for each in deny)]


def may_take_over(
    rights: Sequence[str], owner: str, filters: Iterable[tuple[bytes, bytes]]
) -> bool:
    """Whether a user with these :func:`takeover_rights` may have a session.

    :param owner: the user that the session records; ``""`` for none.
    :param filters: its subjects and queue groups.
    """
    if not rights or owner in ("", rights[0]):
        return True
    allow, deny = (
        tuple(each[1:] for each in rights[1:] if each.startswith(sign)) for sign in (_ALLOW, _DENY)
    )
    allows = predicates(Permissions(subscribe_allow=allow, subscribe_deny=deny)).subscribe
    return allows is None or all(
        allows(each, queue) for subject, queue in filters for each in Filter(subject).subjects
    )
