"""What a restricted user may do with consumers, whose configurations are JSON objects here.

A consumer is *shared* if a consume grant names it. Any other that the user creates is its *own*.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from pubsub.grants.requests import Rule
from pubsub.grants.rights import CONSUME, INBOX, READ, Grants, NotGranted, missing

__all__ = [
    "CHECKED",
    "FORBIDDEN",
    "FREE",
    "METADATA",
    "OWNER",
    "Existing",
    "StreamFacts",
    "check_use",
    "confine",
    "shown",
]

#: The key in the metadata of an own consumer. No update changes its value.
OWNER = "_pubsub.owner"
#: The fields that affect only the consumer itself.
FREE = frozenset(
    (
        *("description", "deliver_policy", "opt_start_seq", "opt_start_time", "replay_policy"),
        *("ack_wait", "backoff", "rate_limit_bps", "max_waiting", "max_ack_pending"),
        *("flow_control", "headers_only", "max_batch", "max_expires", "max_bytes", "deliver_group"),
        *("idle_heartbeat", "num_replicas", "mem_storage", "pause_until"),
        *("priority_groups", "priority_policy", "priority_timeout"),
    )
)
#: Those that :func:`confine` checks or changes.
CHECKED = frozenset(
    (
        *("name", "durable_name", "filter_subject", "filter_subjects", "deliver_subject"),
        *("ack_policy", "inactive_threshold", "max_deliver", "metadata"),
    )
)
#: Denied, like any field without a row. The first two escape limits; the third publishes metrics.
FORBIDDEN = frozenset(("direct", "sourcing", "sample_freq"))
_DEAD_LETTERS = "pubsub.dead_letter_subject"
#: The keys in metadata that configure the server, and whether it publishes to their values.
METADATA: Mapping[str, bool] = {
    _DEAD_LETTERS: True,
    # This acknowledges a message, which the user could do itself.
    "pubsub.dead_letter_move": False,
    "pubsub.retry_delays": False,
    "pubsub.max_ack_pending_per_key": False,
    "pubsub.key_tokens": False,
}
_SERVERS_KEYS = ("pubsub.", "pubsub-", "_pubsub.")
#: The default inactive threshold of an own durable consumer: 30 days, in nanoseconds.
_INACTIVE = 30 * 86_400 * 1_000_000_000


class StreamFacts(NamedTuple):
    """What the rules need to know of a stream."""

    name: bytes
    #: With any other retention, a consumer removes messages or holds them back.
    has_limits_retention: bool
    has_inactive_threshold: bool
    #: the number of the user's own consumers, and their limit; 0 or less for none
    owned: int
    most_owned: int


class Existing(NamedTuple):
    """What they need to know of a consumer."""

    name: str
    filters: Sequence[str]
    metadata: Mapping[str, str]


def check_use(grants: Grants, rule: Rule, stream: StreamFacts, consumer: Existing) -> None:
    """Raise :class:`NotGranted` unless a rule allows a request about an existing consumer."""
    name, owner = consumer.name.encode(), consumer.metadata.get(OWNER)
    if owner == grants.owner:
        if rule is not Rule.DELETE:
            _check_retention(stream, name)
            _check_filters(grants, stream, consumer)
        if rule in (Rule.PULL, Rule.ACK) and (target := consumer.metadata.get(_DEAD_LETTERS)):
            grants.require_target(target.encode())
    elif owner is not None:
        raise NotGranted(f"consumer {consumer.name} belongs to another user")
    elif rule in (Rule.DELETE, Rule.MANAGE):
        raise NotGranted(f"no grant allows this for the shared consumer {consumer.name}")
    else:
        grants.require(CONSUME, stream.name, name)
        if rule is Rule.CREATE:
            _check_filters(grants, stream, consumer)


def confine(
    grants: Grants, stream: StreamFacts, config: Mapping[str, Any], existing: Existing | None
) -> dict[str, Any]:
    """Return the fields to replace in a requested configuration.

    :param config: without the fields that are not set.
    :raises NotGranted: the user may not create this consumer, or update the existing one.
    """
    if unknown := config.keys() - FREE - CHECKED:
        raise NotGranted(f"no grant allows the consumer field {min(unknown)}")
    if config.get("ack_policy") not in ("none", "all", "explicit"):
        raise NotGranted("no grant allows this ack policy")
    name = (config.get("durable_name") or config.get("name", "")).encode()
    if existing is not None:
        check_use(grants, Rule.CREATE, stream, existing)
        is_own = OWNER in existing.metadata
    elif is_own := name not in grants.granted(CONSUME, stream.name):
        _check_retention(stream, name)
        if 0 < stream.most_owned <= stream.owned:
            raise NotGranted(f"max_consumers_per_user ({stream.most_owned}) is reached")
    changes = _narrowed(grants, stream, config)
    changes["metadata"] = _metadata(grants, config.get("metadata", {}), existing)
    _check_dead_letters(config, existing, is_own)
    if deliver := config.get("deliver_subject"):
        if not deliver.startswith(INBOX.decode()):
            raise NotGranted("the deliver subject must begin with _INBOX.")
        changes["deliver_subject"] = grants.inbox.decode() + deliver
    if is_own:
        changes["metadata"][OWNER] = grants.owner
        has_threshold = config.get("inactive_threshold", 0) > 0 or stream.has_inactive_threshold
        if "durable_name" in config and not has_threshold:
            changes["inactive_threshold"] = _INACTIVE
    return changes


def shown(grants: Grants, info: Mapping[str, Any]) -> dict[str, Any]:
    """Return the info of a consumer as the user sees it."""
    seen = {**info, "config": {**info["config"]}}
    if deliver := seen["config"].get("deliver_subject"):
        seen["config"]["deliver_subject"] = deliver.removeprefix(grants.inbox.decode())
    if "error" in seen.get("dead_letters", ()):
        # The text quotes the answer of another stream, or of any subscriber.
        seen["dead_letters"] = {**seen["dead_letters"], "error": "see the log of the server"}
    return seen


def _check_dead_letters(config: Mapping[str, Any], existing: Existing | None, is_own: bool) -> None:
    """Allow only the dead letters that end with the user's rights: those that follow a labelled
    ``+TERM``. Others would go on copying messages to a subject of its choice."""
    target = config.get("metadata", {}).get(_DEAD_LETTERS)
    if is_own and target and config.get("max_deliver", 0) > 0:
        raise NotGranted(f"no grant allows {_DEAD_LETTERS} with max_deliver on an own consumer")
    if not is_own and target != (existing.metadata.get(_DEAD_LETTERS) if existing else None):
        raise NotGranted(f"no grant allows changing {_DEAD_LETTERS} of a shared consumer")


def _check_retention(stream: StreamFacts, name: bytes) -> None:
    if not stream.has_limits_retention:
        raise missing(CONSUME, stream.name, name or b"<name>")


def _check_filters(grants: Grants, stream: StreamFacts, consumer: Existing) -> None:
    if not grants.covers(READ, stream.name, b">"):
        for each in consumer.filters or (">",):
            grants.require(READ, stream.name, each.encode())


def _narrowed(grants: Grants, stream: StreamFacts, config: Mapping[str, Any]) -> dict[str, Any]:
    one, several = config.get("filter_subject"), config.get("filter_subjects", ())
    if grants.covers(READ, stream.name, b">"):
        return {}
    filters = grants.narrow(stream.name, [one, *several] if one else several)
    # nats.go takes an answer without the list for that of a server that does not know lists.
    if several or len(filters) > 1:
        return {"filter_subject": "", "filter_subjects": filters}
    return {"filter_subject": filters[0]}


def _metadata(
    grants: Grants, given: Mapping[str, str], existing: Existing | None
) -> dict[str, str]:
    # Clients send back what an info has shown.
    before = existing.metadata if existing is not None else {}
    kept = {key: value for key, value in given.items() if key != OWNER}
    for key, value in kept.items():
        if METADATA.get(key):
            grants.require_target(value.encode())
        elif key.startswith(_SERVERS_KEYS) and key not in METADATA and before.get(key) != value:
            raise NotGranted(f"no grant allows the metadata {key}")
    return kept
