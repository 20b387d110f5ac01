"""Relates a step to the state before it, for the tables of avoided steps and of differences."""

from __future__ import annotations

import re
from collections.abc import Callable

from tests.oracle.steps import API, Message, Step
from tests.oracle.view import Info, View

#: the actions whose argument is the name of a stream
_NAMING = ("restore", "step_down")
_NO_STREAM: Info = {"config": {}, "state": {}, "consumers": {}}


def matches(pattern: str, subject: str) -> bool:
    wanted, tokens = pattern.split("."), subject.split(".")
    if wanted[-1] == ">" and len(tokens) >= len(wanted):
        wanted, tokens = wanted[:-1], tokens[: len(wanted) - 1]
    pairs = zip(wanted, tokens, strict=False)
    return len(wanted) == len(tokens) and all(each in ("*", token) for each, token in pairs)


class Situation:
    """A step, and the stream and the consumer that its first message is for.

    :ivar request: the words in capitals of a request to the API, such as ``STREAM.PURGE``; else
        ``ACK``, ``PUBLISH``, or the action of the step.
    """

    def __init__(self, step: Step, view: View) -> None:
        self.step, self.view = step, view
        self.message = step.messages[0] if step.messages else Message("")
        self.fields = self.message.fields
        streams, subject = view.streams(step.account), self.message.subject
        if subject.startswith(API):
            tokens = subject.removeprefix(API).split(".")
            words = [token for token in tokens if token.isalpha() and token.isupper() and token[1:]]
            self.request, names = ".".join(words), tokens[len(words) :]
        elif subject.startswith("<ack "):
            self.request, names = "ACK", subject[5:-1].split(".")
        elif subject:
            self.request = "PUBLISH"
            names = [
                name
                for name, stream in streams.items()
                if any(
                    matches(each, message.subject)
                    for each in stream["config"].get("subjects", ())
                    for message in step.messages
                )
            ]
        else:
            self.request, names = step.action, [step.argument] * (step.action in _NAMING)
        self.name, self.consumer_name, *_ = (*names, "", "")
        self.stream = streams.get(self.name, _NO_STREAM)
        self.config = self.stream["config"]
        self.consumer = self.stream["consumers"].get(self.consumer_name, {})
        self.grant = view.site.grants.get(step.account)
        self.copies = view.copies_of(step.account, self.name)

    @property
    def acknowledged(self) -> int:
        """The stream sequence in an acknowledgement."""
        return int(self.message.subject[:-1].rpartition(".")[2])

    @property
    def has_restarted(self) -> bool:
        """Whether the servers have read streams from disk or from a backup."""
        steps = self.view.steps
        return any(
            step.action in ("restart", "crash", "restore")
            or (step.action, step.argument) == ("grant", None)
            for step in steps
        )

    @property
    def purges(self) -> bool:
        """Whether the step is a purge, or may cause one."""
        headers = "".join(line for message in self.step.messages for line in message.headers)
        return self.request == "STREAM.PURGE" or bool(re.search("Rollup|Schedule|Commit", headers))

    @property
    def may_free(self) -> bool:
        """Whether storing a message may remove others."""
        limits = ("max_msgs", "max_bytes", "max_msgs_per_subject")
        return self.purges or any(self.config.get(limit, 0) > 0 for limit in limits)

    @property
    def restarts(self) -> bool:
        """Whether streams stop, or are read from disk or from a backup."""
        grants = (self.step.argument, self.grant)
        switches = self.request == "grant" and None in grants and self.view.setup.accounts != "none"
        return switches or self.request in ("restart", "crash", "restore")

    def has_new_filter(self, path: str) -> bool:
        """Whether the history has several filters for the consumer of a member of the state."""
        stream, _, name = path.split(".")[2:5]
        bodies = (step.messages[0] for step in self.view.steps if step.messages)
        configs = (m.fields.get("config", {}) for m in bodies if f"CREATE.{stream}." in m.subject)
        filters = {
            str(config.get("filter_subject") or config.get("filter_subjects"))
            for config in configs
            if name.startswith("<") or name in (config.get("name"), config.get("durable_name"))
        }
        return len(filters) > 1

    def has_new_retention(self, stream: str) -> bool:
        """Whether the history has several retention policies for a stream."""
        bodies = (step.messages[0] for step in self.view.steps if step.messages)
        subjects = (f"{API}STREAM.CREATE.{stream}", f"{API}STREAM.UPDATE.{stream}")
        return (
            len({m.fields.get("retention", "limits") for m in bodies if m.subject in subjects}) > 1
        )

    @property
    def has_readers(self) -> bool:
        """Whether a new message of the stream may be delivered at once."""
        consumers = self.stream["consumers"].values()
        return bool(self.copies) or any(c["num_waiting"] or c.get("push_bound") for c in consumers)


Rule = Callable[[Situation], object]


class Rules(list[Rule]):
    """Situations in which nats-server is wrong or not deterministic.

    The docstring of each rule is its reason.
    """

    def add(self, rule: Rule) -> Rule:
        self.append(rule)
        return rule
