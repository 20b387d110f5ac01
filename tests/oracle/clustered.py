"""The further differences of three servers from those of nats-server, and the steps left out."""

from __future__ import annotations

from tests.interop.json_differences import MISSING, Difference
from tests.oracle.rows import Row
from tests.oracle.situation import Rules, Situation
from tests.oracle.view import Info

RULES = Rules()


def has_group(consumer: Info, stream: Info) -> bool:
    """Whether nats-server replicates a consumer. Ours always does."""
    config = consumer["config"]
    inherits = "durable_name" in config or stream["config"]["retention"] != "limits"
    return bool(config["num_replicas"] > 1 or (not config["num_replicas"] and inherits))


def _singles(stream: Info) -> list[Info]:
    """The consumers that nats-server has on one server, which it chooses by chance."""
    return [each for each in stream["consumers"].values() if not has_group(each, stream)]


@RULES.add
def backup_with_a_single_consumer(s: Situation) -> object:
    """The backup of nats-server has it only if it is on the leader of the stream."""
    return (
        s.request == "STREAM.SNAPSHOT" and _singles(s.stream) and not s.fields.get("no_consumers")
    )


@RULES.add
def step_down_with_a_single_reader(s: Situation) -> object:
    """The consumer stays where it is in nats-server, and keeps its pull requests."""
    return s.request == "step_down" and any(each["num_waiting"] for each in _singles(s.stream))


def _has_stepped_down(d: Difference, s: Situation) -> bool:
    return any(step.action == "step_down" for step in s.view.steps)


def _is_single(d: Difference, s: Situation) -> bool:
    """Whether the advisory is about a consumer without a group in nats-server."""
    account, *_, stream, name = d.path.replace("<name ", "<name_").split()
    singles = _singles(s.view.streams(account)[stream])
    return name.replace("<name_", "<name ") in (each["name"] for each in singles)


# fmt: off
CLUSTERED = [
    Row(r"ADVISORY CONSUMER LEADER_ELECTED [^.]*", "each consumer moves with its stream",
        lambda d, s: d.theirs is MISSING and s.request in ("step_down", "restore")
        and _is_single(d, s)),
    Row(r"ADVISORY CONSUMER CREATED \S+ JS_(MIRROR|SRC)_\w+",
        "the consumers of mirrors and sources are announced, as on a single server",
        lambda d, s: d.theirs is MISSING),
    Row(r"alternates(\.\d+(\.name)?)?", "nats-server takes a mirror of another account's stream "
        "for one of the stream with that name",
        lambda d, s: d.path.split(".")[1] == "B" or d.path.startswith("B ")),
    Row(r"last_active", "a new leader does not know when its consumers were last active",
        lambda d, s: d.ours is MISSING and _has_stepped_down(d, s)),
    Row(r"answers[-\d]+", "a fast batch ends with its leader, so the next one does not confirm it",
        lambda d, s: s.request == "step_down" and d.ours is MISSING and "$FI" in str(d.theirs)),
]
# fmt: on
