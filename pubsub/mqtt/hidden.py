"""Keeps from a restricted user the retained and queued messages that it would not receive live."""

from __future__ import annotations

from functools import lru_cache

from pubsub.auth.permissions import Predicates, client_predicates, predicates
from pubsub.grants.rights import is_restricted
from pubsub.router.restrictions import HIDDEN
from pubsub.values.identity import Permissions

__all__ = ["HIDDEN_SUBJECTS", "member_predicates", "mqtt_predicates"]

#: Marks the deny list of a restricted user: no pattern covers all inboxes like ``_INBOX_eu``.
_RESTRICTED = "$GRANT.RESTRICTED"
#: A deny list for the store, which then chooses other members of a shared subscription.
HIDDEN_SUBJECTS = (
    *(prefix.decode().removesuffix(".") + ".>" for prefix in HIDDEN),
    *("_INBOX", _RESTRICTED),
)


@lru_cache(maxsize=4096)
def mqtt_predicates(permissions: Permissions | None) -> Predicates:
    """Return the predicates of an MQTT client."""
    plain = client_predicates(permissions)
    return _hiding(plain) if is_restricted(permissions) else plain


@lru_cache(maxsize=4096)
def member_predicates(denied: tuple[str, ...]) -> Predicates:
    """Return those of a member of a shared subscription, from the deny list that the store has."""
    plain = predicates(Permissions(subscribe_deny=denied))
    return _hiding(plain) if _RESTRICTED in denied else plain


def _hiding(plain: Predicates) -> Predicates:
    allows = plain.deliver

    def deliver(subject: bytes, queue: bytes) -> bool:
        return not subject.startswith(HIDDEN) and (allows is None or allows(subject, queue))

    return plain._replace(deliver=deliver)
