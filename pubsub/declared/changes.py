"""Decides what an entry changes in a stream or a consumer that exists. No I/O.

Its metadata have the digests of the entries that were applied, the latest last, and the fields and
the server of that one. So a server can tell that its file is outdated, or that it was rolled back;
and a field that leaves an entry returns to its default, while those that only an operator has set
stay.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING
from urllib.parse import quote

from pubsub.jetstream.declarations import quota_loss
from pubsub.jetstream.responses import parse_moment
from pubsub.router.subjects import is_subset
from pubsub.values.digests import short_hash

if TYPE_CHECKING:
    from pubsub.jetstream.declarations import ApiFields

__all__ = ["BLOCKS", "EntryChange", "consumer_loss", "stream_loss"]

_ENTRIES, _FIELDS = "pubsub-config.entries", "pubsub-config.fields"
#: Among the fields, this precedes the name of the server. 0.2.0 ignores that word, and drops it.
_AUTHOR = "@"
#: The number of digests that are kept.
_REMEMBERED = 16
#: The blocks whose members are independent, so that each counts as a field.
BLOCKS = ("metadata", "consumer_limits", "placement")
#: The default of ``duplicate_window`` in nanoseconds, unless ``max_age`` is shorter.
_WINDOW = 120 * 10**9
_FILTERS = {"filter_subject", "filter_subjects"}


def _member(block: str, key: str) -> str:
    return f"{block}.{quote(key, errors='replace')}"


class EntryChange:
    """An entry, and the present configuration of its stream or consumer.

    :param config: empty if there is none yet.
    :param defaults: those that differ from the defaults of the API.
    :ivar author: the server that applied the latest entry; ``""`` if that was 0.2.0, or none.
    """

    def __init__(self, config: ApiFields, entry: ApiFields, defaults: ApiFields) -> None:
        self._config, self._entry, self._defaults = config, entry, defaults
        metadata = config.get("metadata") or {}
        self._digest = short_hash(json.dumps(defaults | entry, sort_keys=True), 8).decode()
        self._applied: list[str] = metadata.get(_ENTRIES, "").split()
        fields, _, self.author = str(metadata.get(_FIELDS, "")).partition(_AUTHOR)
        self._former = {*fields.split()}

    @property
    def is_applied(self) -> bool:
        """Whether the entry is the latest one. The digest is blind to a default written out."""
        written = self._defaults.keys() & self._entry.keys()
        return self._digest in self._applied[-1:] and written <= self._former

    @property
    def is_superseded(self) -> bool:
        """Whether another entry was applied after this one."""
        return self._digest in self._applied[:-1]

    def result(self, server: str) -> ApiFields:
        """The configuration after this server has applied the entry."""
        config, entry, defaults = self._config, self._entry, self._defaults
        # 0.2.0 listed the defaults as if the entry had them
        former = self._former if self.author else self._former - defaults.keys()
        kept = {key: value for key, value in config.items() if key not in former}
        changed = kept | {k: v for k, v in defaults.items() if k in former or not config} | entry
        fields = [key for key in entry if key not in BLOCKS]
        for block in BLOCKS:
            members = {
                k: v for k, v in kept.get(block, {}).items() if _member(block, k) not in former
            }
            changed[block] = members | entry.get(block, {})
            fields += [_member(block, key) for key in entry.get(block, ())]
            if not changed[block]:
                del changed[block]
        for key in self._outdated(changed) - entry.keys():
            changed.pop(key, None)
        digests = [*(each for each in self._applied if each != self._digest), self._digest]
        marks = {
            _ENTRIES: " ".join(digests[-_REMEMBERED:]),
            _FIELDS: " ".join([*sorted(fields), _AUTHOR + server]),
        }
        return changed | {"metadata": changed.get("metadata", {}) | marks}

    def _outdated(self, new: ApiFields) -> set[str]:
        """The fields whose values followed from others that have changed."""
        old, found = self._config, set()
        window, age = old.get("duplicate_window", 0), new.get("max_age", 0)
        if 0 < age < window or (age != window == old.get("max_age") and 0 < window < _WINDOW):
            found.add("duplicate_window")
        if old.get("backoff") and not new.get("backoff"):
            found.add("ack_wait")
        if new.get("priority_policy", "none") == "none":
            found.add("priority_timeout")
        return found | _FILTERS if _FILTERS & self._entry.keys() else found


def _origin(source: ApiFields) -> tuple[str, str]:
    return source["name"], source.get("external", {}).get("api", "")


def _origins(fields: ApiFields) -> list[ApiFields]:
    return [fields["mirror"]] if "mirror" in fields else [*fields.get("sources", ())]


def stream_loss(
    info: ApiFields, config: ApiFields, most_per_subject: int = 0, most_per_prefix: int = 0
) -> str:
    """The field of a new configuration that may remove messages at once; ``""`` if none.

    :param most_per_subject: the messages of the fullest subject, if they were counted.
    :param most_per_prefix: likewise, what the fullest prefix has of the new quota.
    """
    old, state = info["config"], info["state"]
    # its consumer would be deleted, whose interest may keep messages in the origin
    if {_origin(each) for each in _origins(info) if each["lag"]} - {
        *map(_origin, _origins(config))
    }:
        return "list of sources"
    if not state["messages"]:
        return ""
    needed = {
        "max_msgs": state["messages"],
        "max_bytes": state["bytes"],
        "max_age": parse_moment(info["ts"]) - parse_moment(state["first_ts"]),
        # if all but one subject have a single message
        "max_msgs_per_subject": most_per_subject
        or state["messages"] - state.get("num_subjects", 1) + 1,
    }
    for name, least in needed.items():
        if 0 < config.get(name, 0) < least and not 0 < old[name] <= config[name]:
            return name
    if quota := quota_loss(old, config, most_per_prefix or state["messages"]):
        return quota
    retention = config.get("retention", "limits")
    return "retention" if retention not in ("limits", old["retention"]) else ""


def consumer_loss(stream: ApiFields, info: ApiFields, config: ApiFields) -> str:
    """The same for a consumer, which may expire, and whose interest may keep messages."""
    name = "inactive_threshold"
    threshold = max(config.get(name, 0), 0) or stream.get("consumer_limits", {}).get(name, 0)
    if threshold > 0 and not 0 < info["config"].get(name, 0) <= threshold:
        return name
    # a message that has reached max_deliver counts only as redelivered
    kept = info["num_pending"] + info["num_ack_pending"] + info["num_redelivered"]
    if stream["retention"] != "interest" or not kept:
        return ""
    before, after = (
        {*each.get("filter_subjects", ()), each.get("filter_subject", "")} - {""} or {">"}
        for each in (info["config"], config)
    )
    is_wider = all(any(is_subset(a.encode(), b.encode()) for b in after) for a in before - after)
    return "" if is_wider else "filter"
