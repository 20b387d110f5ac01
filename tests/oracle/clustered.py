"""The further differences of three servers from those of nats-server."""

from __future__ import annotations

from tests.interop.json_differences import MISSING, Difference
from tests.oracle.rows import Row
from tests.oracle.situation import Situation


def _has_stepped_down(d: Difference, s: Situation) -> bool:
    return any(step.action == "step_down" for step in s.view.steps)


# fmt: off
CLUSTERED = [
    Row(r"ADVISORY CONSUMER (CREATED|LEADER_ELECTED) .*",
        "consumers have no groups and no assignments, each of which nats-server announces"),
    Row(r"ADVISORY STREAM UPDATED [^.]*\.\d+", "one server announces an update, not each replica",
        lambda d, s: d.ours is MISSING),
    Row(r"state\.consumer_count", "a backup has all consumers, not only those of one server",
        lambda d, s: s.request == "STREAM.SNAPSHOT" and d.ours > d.theirs, diverges=True),
    Row(r"last_active", "a new leader does not know when its consumers were last active",
        lambda d, s: d.ours is MISSING and _has_stepped_down(d, s)),
    Row(r"body\.error\.(code|err_code|description)",
        "in a cluster, nats-server checks a message for a counter in another order",
        lambda d, s: s.request == "PUBLISH" and s.config.get("allow_msg_counter")),
]
# fmt: on
