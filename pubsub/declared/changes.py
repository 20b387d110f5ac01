"""Decides what an entry changes in a stream or a consumer that exists. No I/O.

Its metadata have the digests of the entries that were applied, the latest last, and the fields of
that one. So a server can tell that its file is outdated, and a field that leaves an entry returns
to its default, while those that only an operator has set stay.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from pubsub.jetstream.fields import parse_moment
from pubsub.values.digests import short_hash

if TYPE_CHECKING:
    from pubsub.declared.entries import ApiFields

__all__ = ["applied_entries", "consumer_loss", "entry_digest", "stream_loss", "with_entry"]

_ENTRIES, _FIELDS = "pubsub-config.entries", "pubsub-config.fields"
#: The number of digests that are kept.
_REMEMBERED = 16


def entry_digest(entry: ApiFields) -> str:
    """A short text that differs for other fields or values."""
    return short_hash(json.dumps(entry, sort_keys=True), 8).decode()


def applied_entries(config: ApiFields) -> list[str]:
    """The digests of the entries that a configuration has had."""
    return str((config.get("metadata") or {}).get(_ENTRIES, "")).split()


def with_entry(config: ApiFields, entry: ApiFields) -> ApiFields:
    """The configuration after an entry is applied to it."""
    metadata = config.get("metadata") or {}
    former = metadata.get(_FIELDS, "").split()
    changed = {key: value for key, value in config.items() if key not in former} | entry
    if "duplicate_window" not in entry and 0 < changed.get("max_age", 0) < config.get(
        "duplicate_window", 0
    ):
        # its default follows max_age
        changed.pop("duplicate_window", None)
    digest = entry_digest(entry)
    digests = [*(each for each in applied_entries(config) if each != digest), digest]
    marks = {_ENTRIES: " ".join(digests[-_REMEMBERED:]), _FIELDS: " ".join(sorted(entry))}
    return changed | {"metadata": changed.get("metadata", {}) | marks}


def stream_loss(info: ApiFields, config: ApiFields) -> str:
    """The field of a new configuration that may remove messages at once; ``""`` if none."""
    old, state = info["config"], info["state"]
    if not state["messages"]:
        return ""
    needed = {
        "max_msgs": state["messages"],
        "max_bytes": state["bytes"],
        "max_age": parse_moment(info["ts"]) - parse_moment(state["first_ts"]),
        # if all but one subject have a single message
        "max_msgs_per_subject": state["messages"] - state.get("num_subjects", 1) + 1,
    }
    for name, least in needed.items():
        if 0 < config.get(name, 0) < least and not 0 < old[name] <= config[name]:
            return name
    retention = config.get("retention", "limits")
    return "retention" if retention not in ("limits", old["retention"]) else ""


def consumer_loss(stream: ApiFields, info: ApiFields, config: ApiFields) -> str:
    """The same for a consumer, whose interest may keep messages in its stream."""
    if stream["retention"] != "interest" or not info["num_pending"] + info["num_ack_pending"]:
        return ""
    before, after = (
        {*each.get("filter_subjects", ()), each.get("filter_subject", "")} - {""}
        for each in (info["config"], config)
    )
    return "" if not after or (before and before <= after) else "filter"
