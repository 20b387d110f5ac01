"""Keeps from a restricted user the retained and queued messages that it would not receive live."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING

from pubsub.auth.permissions import Predicates, client_predicates
from pubsub.grants.rights import is_restricted
from pubsub.router.restrictions import HIDDEN

if TYPE_CHECKING:
    from pubsub.values.identity import Permissions

__all__ = ["HIDDEN_SUBJECTS", "mqtt_predicates"]

#: A deny list for the store, which then chooses other members of a shared subscription.
HIDDEN_SUBJECTS = tuple(prefix.decode().removesuffix(".") + ".>" for prefix in HIDDEN)


@lru_cache(maxsize=4096)
def mqtt_predicates(permissions: Permissions | None) -> Predicates:
    """Return the predicates of an MQTT client."""
    plain = client_predicates(permissions)
    if not is_restricted(permissions):
        return plain
    allows = plain.deliver

    def deliver(subject: bytes, queue: bytes) -> bool:
        return not subject.startswith(HIDDEN) and (allows is None or allows(subject, queue))

    return plain._replace(deliver=deliver)
