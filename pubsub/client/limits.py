"""The limits of one client or leaf node (nats-server: ``applyAccountLimits``)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.values.accounts import LARGEST_LIMIT, AccountLimits

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.interfaces import Identity
    from pubsub.values.accounts import AccountOptions

__all__ = ["connection_limits", "least"]

_NO_LIMITS = AccountLimits()


def connection_limits(
    identity: Identity, account: AccountOptions | None, options: Options
) -> tuple[int, int]:
    """Return the largest payload and the most subscriptions that the user, the account and the
    server all allow; -1 for no limit."""
    own, shared = identity.limits, account.limits if account is not None else _NO_LIMITS
    of_server = options.max_subscriptions if options.max_subscriptions > 0 else -1
    return (
        least(own.get("max_payload", -1), shared.max_payload, max(options.max_payload, -1)),
        least(own.get("max_subscriptions", -1), shared.max_subscriptions, of_server),
    )


def least(*limits: int) -> int:
    """Return the lowest limit, -1 for none. As in nats-server, only -1 means no limit: a lower
    number, such as an overdrawn quota, allows nothing."""
    found = -1
    for limit in limits:
        if limit != -1 and (found < 0 or limit < found):
            found = max(limit, 0)
    return min(found, LARGEST_LIMIT)
