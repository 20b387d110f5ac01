"""Feature flags: behaviours of JetStream that an operator enables by name (``feature_flags``).

Monitoring and system messages show all flags that this version knows, so that an operator can find
servers that differ before relying on a flag.

``js_ack_fc_v2``
    The server sends the long form of the subjects for acknowledgements and flow control:
    :mod:`pubsub.jetstream.consumers.subjects`.
``js_api_reply_v2``
    Mirrors and sources request their consumers with the long form of reply subjects:
    :mod:`pubsub.jetstream.origins.requests`.
``js_raft_delete_range`` and ``js_snapshot_sources``
    They select what nats-server's replicas send to each other. Replicas have another protocol
    here, so both flags have nothing to do.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

__all__ = ["DEFAULTS", "effective", "reload_texts"]

#: The flags of nats-server 2.15 and their defaults (``feature_flags.go``).
DEFAULTS: Mapping[str, bool] = MappingProxyType(
    {
        "js_ack_fc_v2": False,
        "js_api_reply_v2": False,
        "js_raft_delete_range": True,
        "js_snapshot_sources": False,
    }
)


def effective(configured: Mapping[str, bool]) -> dict[str, bool]:
    """Return every known flag with its value; unknown flags in the configuration are ignored."""
    return {name: configured.get(name, default) for name, default in DEFAULTS.items()}


def reload_texts(old: Mapping[str, bool], new: Mapping[str, bool]) -> list[str]:
    """Describe the changes of a reload for the log, as nats-server does.

    :param old: the configured flags before, and ``new`` after the reload.
    """
    before, after = effective(old), effective(new)
    texts = [
        f"feature_flags {name} = {str(after[name]).lower()}"
        for name in sorted(DEFAULTS)
        if before[name] != after[name]
    ]
    unknown = sorted(new.keys() - DEFAULTS.keys())
    if unknown:
        texts.append(f"feature_flags, unsupported: {', '.join(unknown)}")
    return texts or ["feature_flags"]
