"""What the generator and the rules know about a run: its steps, and the state of nats-server."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from tests.oracle.setups import Site
from tests.oracle.side import Side, State
from tests.oracle.steps import Step

Info = Mapping[str, Any]


def origins(stream: Info) -> list[Info]:
    """The mirror or the sources in the configuration or the info of a stream."""
    return [stream["mirror"]] if stream.get("mirror") else list(stream.get("sources") or ())


def filters(config: Info) -> set[str]:
    """The filters in the configuration of a consumer."""
    return {*(config.get("filter_subjects") or [config.get("filter_subject") or ">"])}


class View:
    """:ivar steps: those that were performed, including the current one."""

    def __init__(self, site: Site, side: Side) -> None:
        self.site = site
        self.setup = site.setup
        self.state: State = {}
        self.steps: list[Step] = []
        self.deliveries = side.deliveries
        self.subscriptions = side.subscriptions
        #: by account and placeholder, the number of all deliveries before the last ``-NAK``
        self._rejected: dict[tuple[str, str], int] = {}
        self.backups = side.backups
        self.next_match = side.next_match
        #: what was last seen of nats-server: ``state``, and the messages of the current step
        self.seen: dict[str, Any] = {}

    def begin(self, step: Step) -> None:
        """Note a step that is performed."""
        self.steps.append(step)
        if step.messages and step.messages[0].body == "-NAK":
            count = len(self.deliveries[step.account])
            self._rejected[step.account, step.messages[0].subject] = count

    def awaited_redeliveries(self) -> list[str]:
        """The placeholders of the messages that were not delivered since their ``-NAK``."""
        return [
            placeholder
            for (account, placeholder), count in self._rejected.items()
            if placeholder not in self.deliveries[account][count:]
        ]

    def streams(self, account: str) -> Mapping[str, Info]:
        return self.state.get(account, {})

    def owner_of(self, path: str, depth: int) -> Any:
        """The object that is ``depth`` levels above the member with this path."""
        member: Any = self.seen
        for key in path.split(".")[:-depth]:
            member = member[int(key) if isinstance(member, list) else key]
        return member

    def has_removed(self, account: str, name: str) -> bool:
        """Whether any message of a stream was removed."""
        stream = self.streams(account)[name]
        before = max(stream["config"].get("first_seq", 0) - 1, 0)
        return bool(stream["state"]["messages"] != stream["state"]["last_seq"] - before)

    def selected(self, account: str, name: str, config: Info, seq: int) -> Iterator[int]:
        """The messages of a stream after ``seq`` that match the filters of a consumer."""
        while seq := min(
            filter(None, (self.next_match(account, name, f, seq + 1) for f in filters(config))),
            default=0,
        ):
            yield seq

    def all_streams(self) -> Iterator[Info]:
        return (stream for streams in self.state.values() for stream in streams.values())

    def all_consumers(self) -> Iterator[Info]:
        return (each for stream in self.all_streams() for each in stream["consumers"].values())

    def copies_of(self, account: str, name: str) -> list[Info]:
        """The streams that mirror or source a stream."""
        return [
            stream
            for owner, streams in self.state.items()
            for stream in streams.values()
            for origin in origins(stream["config"])
            if (origin["name"], "A" if "external" in origin else owner) == (name, account)
        ]

    def is_busy(self, step: Step, state: State) -> bool:
        """Whether a server in this state will certainly do more without a further step."""
        answers = self.seen.get(f"{step.account} answers-{step.number}-0", ())
        if step.until and not any("err_code" in str(answer["body"]) for answer in answers):
            member: Any = state.get(step.account, {})
            for key in step.until.path:
                member = (member or {}).get(key)
            if member is not None and member != step.until.value:
                return True
        streams = [stream for streams in state.values() for stream in streams.values()]
        return any(
            origin.get("lag") or (origin["active"] == -1 and "error" not in origin)
            for stream in streams
            for origin in origins(stream)
        ) or any(_delivers(each) for stream in streams for each in stream["consumers"].values())


def _delivers(consumer: Info) -> bool:
    """Whether a consumer has a message, a receiver for it, and nothing that stops it."""
    config = consumer["config"]
    if config["ack_policy"] == "flow_control" and consumer["num_ack_pending"]:
        return bool(consumer.get("push_bound"))
    if config.get("sourcing") and not consumer.get("push_bound"):
        return True
    limit = config.get("max_ack_pending", 0)
    return bool(
        consumer["num_pending"]
        and (consumer.get("push_bound") or consumer["num_waiting"])
        and not consumer.get("paused")
        and not 0 < limit <= consumer["num_ack_pending"]
        and config.get("priority_policy") not in ("overflow", "pinned_client")
    )
