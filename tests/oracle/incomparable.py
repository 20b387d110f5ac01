"""What cannot be compared, because nats-server does not always give the same result either."""

from __future__ import annotations

import re

from tests.oracle.rows import Row, consumer_of, selected
from tests.oracle.situation import Situation
from tests.oracle.view import filters
from tests.support.json_differences import MISSING, Difference


def _is_same_position(d: Difference, s: Situation) -> bool:
    """Whether no message that the consumer selects lies between both values."""
    consumer = consumer_of(d, s)
    if ".ack_floor." in d.path and not d.theirs and not consumer["ack_floor"]["consumer_seq"]:
        return True
    low, high = (seq - d.path.endswith("reset_seq") for seq in sorted((d.ours, d.theirs)))
    return next(selected(d, s, low), high + 1) > high


def _depends_on_the_position(d: Difference, s: Situation) -> bool:
    """Whether the old filters left enough messages for the new ones around the position."""
    if not s.consumer or filters(s.consumer["config"]) == filters(consumer_of(d, s)["config"]):
        return False
    position = s.consumer["delivered"]["stream_seq"]
    old = [*s.view.selected(s.step.account, s.name, s.consumer["config"], 0)]
    low = max((seq for seq in old if seq <= position), default=0)
    high = min((seq for seq in old if seq > position), default=2**64)
    return bool(abs(d.ours - d.theirs) <= sum(seq < high for seq in selected(d, s, low)))


def _exceeds_two_limits(d: Difference, s: Situation) -> bool:
    """Whether the stream refuses a message for which nats-server names the limit of the account."""
    is_full = d.ours in (503, 10077) or str(d.ours).startswith("maximum")
    theirs = s.view.owner_of(d.path, 1).get("err_code")
    return is_full and theirs == 10002 and s.config.get("discard") == "new" and s.may_free


# fmt: off
INCOMPARABLE = [
    Row(r"api\.(total|errors|inflight)|RESTORE_COMPLETE.*bytes",
        "the number of observing requests, and the size of an archive, vary"),
    Row(r"answers.*\.body\.(?!error|type|reset_seq).*",
        "the answer to a change of a consumer comes before or after the deliveries that follow",
        lambda d, s: s.consumer and s.request.endswith(("CREATE", "RESET"))
        and not re.search(r"\.body\.(config\.|created)", d.path)),
    Row(r"answers.*\.body\.(config|created)\b.*",
        "nats-server answers the first update after a restart with the consumer as it was then",
        lambda d, s: s.consumer and s.request.endswith("CREATE") and s.has_restarted),
    Row(r"answers.*\.body\.(state|mirror|sources)\b.*",
        "the answer to a change of a stream comes before or after its timers and copies act",
        lambda d, s: s.request in ("STREAM.CREATE", "STREAM.UPDATE", "restore")),
    Row(r"body\.error\.(code|err_code|description)",
        "if a request has several errors, either may be reported",
        lambda d, s: s.request.endswith(("CREATE", "UPDATE", "restore"))
        or _exceeds_two_limits(d, s)
        or (s.message.header("Nats-TTL") and s.view.owner_of(d.path, 1)["err_code"] == 10002)
        or any(len(m.headers) + bool(m.reply) > (s.request == "PUBLISH") for m in s.step.messages)),
    Row(r"headers|hdrs", "the end of a batch and the sources of a counter are added in any order",
        lambda d, s: d.only_in_value and "Nats-Counter-Sources" in d.ours and "Commit" in d.ours
        and sorted(d.ours.split(" | ")) == sorted(d.theirs.split(" | "))),
    Row(r"(delivered|ack_floor)\.stream_seq|reset_seq",
        "a position may be anywhere between two messages that the consumer selects",
        lambda d, s: d.only_in_value and _is_same_position(d, s)),
    Row(r"^state\..*\.num_pending", "a new filter applies from such a position",
        _depends_on_the_position, diverges=True),
    Row(r"ADVISORY \w+ DELETED .*|answers[-\d]+(\.\d+)?",
        "nats-server may close the queue of a deleted stream before its last messages are sent",
        lambda d, s: d.theirs is MISSING and s.request in ("STREAM.DELETE", "ACCOUNT.PURGE")
        and ("events" in d.path or "409 Consumer Deleted" in str(d.ours)), may_be_late=True),
]
# fmt: on
