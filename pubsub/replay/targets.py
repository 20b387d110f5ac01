"""Decides whether a stream can take a job, and which side effects need the user's consent."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.streams.quota_rule import MAX_MSGS
from pubsub.replay.requests import checked, is_transient
from pubsub.router.subjects import is_valid_literal, matches

if TYPE_CHECKING:
    from pubsub.replay.letters import Letter
    from pubsub.replay.requests import Fields, ReplayRequests, Work

__all__ = ["MAX_REPORTED", "STREAM_NAME", "ReplayTargets"]

#: A name becomes a token of a request's subject.
STREAM_NAME = re.compile(r"[^\x00-\x20.*>\ufffd]{1,255}")
#: A longer subject would exceed the default ``max_control_line``, which closes the connection.
_SUBJECT = re.compile(rb"(?!\$JS\.|\$SYS\.)[^\x00-\x20]{1,3900}")
#: The characters of the names and filters that are cached, and the extra weight of each.
_MAX_CACHED, _OVERHEAD = 2**20, 32
#: The characters of a warning or a cause. Each report of progress repeats them.
MAX_REPORTED = 1000
#: More would not be read.
_MAX_WARNINGS = 20
#: The bytes that a job takes in a stream besides its subject and the size of its letter, at most.
_RECORD = 200


@dataclass
class _TargetStream:
    #: why it takes no job at all
    error: str = ""
    subjects: SubjectFilter | None = None
    transformed: bytes = b""
    needs_interest: bool = False
    #: the filter of each consumer; ``None`` if they cannot be listed
    consumers: dict[str, SubjectFilter] | None = None
    #: what is left of each limit at which it discards old messages
    room: dict[str, int] = field(default_factory=dict)


class ReplayTargets:
    """The streams that letters name. Any publisher can forge a letter, so its job goes only to a
    subject of the named stream.

    :param spares_keys: whether the jobs replace no newer message of their subject.
    :ivar warnings: the side effects of the jobs that were checked, as a set in their order.
    """

    def __init__(self, requests: ReplayRequests, *, spares_keys: bool = False) -> None:
        self._requests, self._spares_keys = requests, spares_keys
        self._streams: dict[str, _TargetStream] = {}
        self._cached = 0
        #: the last destination that was checked, with the result
        self._last: tuple[object, str] = None, ""
        self.warnings: dict[str, None] = {}

    def warn(self, text: str) -> None:
        """Add a side effect."""
        text = text[:MAX_REPORTED]
        self.warnings[
            text if len(self.warnings) < _MAX_WARNINGS or text in self.warnings else "and more"
        ] = None

    def check(self, letter: Letter) -> Work[str]:
        """Return why the job cannot be sent; empty if it can."""
        name = letter.stream
        if not STREAM_NAME.fullmatch(name):
            return "the name of the stream is invalid"
        if name not in self._streams:
            if self._cached > _MAX_CACHED:
                self._streams, self._cached = {}, 0
            self._streams[name] = yield from self._describe(name)
        target, destination = self._streams[name], (name, letter.subject, letter.consumer)
        if destination != self._last[0]:
            self._last = (
                destination,
                target.error or (yield from self._check_subject(target, letter)),
            )
        for limit in () if self._last[1] else target.room:
            target.room[limit] -= (
                1 if limit == "max_msgs" else letter.size + len(letter.subject) + _RECORD
            )
            if target.room[limit] < 0:
                self.warn(f"{name} may reach {limit}, and then discards its oldest messages")
        return self._last[1]

    def _check_subject(self, target: _TargetStream, letter: Letter) -> Work[str]:
        name, subject = letter.stream, letter.subject
        is_text = subject.decode(errors="ignore").encode() == subject
        if not (is_text and _SUBJECT.fullmatch(subject) and is_valid_literal(subject)):
            return "the subject is invalid or reserved"
        if target.subjects is None or not target.subjects.matches(subject):
            return f"the subject is not among those of {name}"
        if target.transformed and matches(subject, target.transformed):
            return f"{name} would transform the subject a second time"
        receivers = []
        for consumer, selected in (target.consumers or {}).items():
            if selected.matches(subject):
                receivers.append(consumer)
                if consumer != letter.consumer:
                    self.warn(f"the consumer {name} > {consumer} will receive the jobs again")
            yield None
        if target.needs_interest and not receivers:
            # The stream would acknowledge the job, and drop it.
            return f"{name} has interest retention, and no consumer is known to select the subject"
        if target.consumers is not None and not receivers:
            self.warn(f"{name} will get jobs that none of its consumers selects")
        return ""

    def _describe(self, name: str) -> Work[_TargetStream]:
        self._cached += len(name) + _OVERHEAD
        info = yield from self._requests.call("STREAM.INFO", name)
        if "error" in info and not is_transient(info):
            error = f"cannot read {name}: {info['error'].get('description')}"
            self._cached += len(error)
            return _TargetStream(error)
        config = checked(info, f"read {name}")["config"]
        if config.get("no_ack"):
            return _TargetStream(f"{name} does not acknowledge messages")
        target = _TargetStream(needs_interest=config.get("retention") == "interest")
        if subjects := config.get("subjects"):
            target.subjects = yield from self._filter(subjects)
        if transform := config.get("subject_transform"):
            target.transformed = (transform.get("src") or ">").encode()
            self._cached += len(target.transformed)
        for limit, used in ("max_msgs", "messages"), ("max_bytes", "bytes"):
            if config.get(limit, 0) > 0 and config.get("discard") != "new":
                target.room[limit] = config[limit] - info["state"][used]
        is_safe = self._spares_keys or config.get("discard_new_per_subject")
        if config.get("max_msgs_per_subject", 0) > 0 and not is_safe:
            self.warn(f"{name} has max_msgs_per_subject, so jobs may replace newer messages")
        if MAX_MSGS in config.get("metadata", {}) and config.get("discard") != "new":
            self.warn(f"{name} has {MAX_MSGS}, so jobs may replace newer messages")
        if config.get("republish"):
            self.warn(f"{name} will republish the jobs")
        target.consumers = yield from self._consumers(name)
        return target

    def _filter(self, patterns: list[str]) -> Work[SubjectFilter]:
        self._cached += sum(map(len, patterns)) + _OVERHEAD * len(patterns)
        selected = SubjectFilter(patterns)
        for _ in selected.prepare():
            yield None
        yield None
        return selected

    def _consumers(self, name: str) -> Work[dict[str, SubjectFilter] | None]:
        found: dict[str, SubjectFilter] = {}
        offset, reason = 0, "there are too many"
        while self._cached <= 2 * _MAX_CACHED:
            page: Fields = yield from self._requests.call("CONSUMER.LIST", name, offset=offset)
            if "error" in page or page.get("missing"):
                reason = page.get("error", {}).get("description", "some do not answer")
                break
            for each in page["consumers"] or ():
                config = each["config"]
                patterns = config.get("filter_subjects") or [config.get("filter_subject") or ">"]
                found[each["name"]] = yield from self._filter(patterns)
                self._cached += len(each["name"])
                offset += 1
            if not page["consumers"] or offset >= page["total"]:
                return found
        self.warn(
            f"other consumers of {name} may receive the jobs; they cannot be listed: {reason}"
        )
        return None
