"""The intended differences from nats-server. ``docs/topics/differences.rst`` describes them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from tests.interop.json_differences import MISSING, Difference
from tests.oracle.situation import Situation
from tests.oracle.view import Info


class Intended(NamedTuple):
    #: a regular expression for the end of the member's path
    path: str
    reason: str
    #: narrows the row to the situation that the reason describes
    applies: Callable[[Difference, Situation], object] = lambda difference, s: True
    #: whether the states differ from then on, which ends the history
    diverges: bool = False
    #: whether nats-server may still catch up, which is waited for
    may_be_late: bool = False


def _consumer(d: Difference, s: Situation) -> Info:
    """The consumer that the differing member belongs to, as nats-server describes it."""
    owners = (s.view.owner_of(d.path, depth) for depth in (1, 2))
    return next((owner for owner in owners if "stream_name" in owner), {})


def _stream(d: Difference, s: Situation) -> tuple[str, str]:
    """The account and the stream of that consumer."""
    return re.split(r"[ .]", d.path.removeprefix("state."))[0], _consumer(d, s)["stream_name"]


def _is_same_position(d: Difference, s: Situation) -> bool:
    """Whether no message that the consumer selects lies between both values."""
    consumer = _consumer(d, s)
    if ".ack_floor." in d.path and not d.theirs and not consumer["ack_floor"]["consumer_seq"]:
        return True
    low, high = (seq - d.path.endswith("reset_seq") for seq in sorted((d.ours, d.theirs)))
    return next(_selected(d, s, low), high + 1) > high


def _is_right_count(d: Difference, s: Situation) -> bool:
    """Whether our ``num_pending`` is the number of such messages that nats-server returns."""
    return bool(d.ours == len(list(_selected(d, s, _consumer(d, s)["delivered"]["stream_seq"]))))


def _selected(d: Difference, s: Situation, seq: int) -> Iterator[int]:
    """The messages after ``seq`` that match the filters of the consumer, in nats-server."""
    config = _consumer(d, s)["config"]
    subjects = config.get("filter_subjects") or [config.get("filter_subject", ">")]
    while seq := min(
        filter(None, (s.view.next_match(*_stream(d, s), each, seq + 1) for each in subjects)),
        default=0,
    ):
        yield seq


def _is_higher(d: Difference) -> bool:
    return d.theirs is MISSING or (d.only_in_value and d.ours > d.theirs)


def _code(error: object) -> int:
    return error.get("err_code", 0) if isinstance(error, dict) else 0


# fmt: off
INTENDED = [
    # what depends on the moment, or on the format of files
    Intended(r"api\.(total|errors|inflight)|RESTORE_COMPLETE.*bytes",
        "the number of observing requests, and the size of an archive, vary"),
    Intended(r"answers.*\.body\.(?!error|type|reset_seq).*",
        "the answer to a change of a consumer comes before or after the deliveries that follow",
        lambda d, s: s.consumer and s.request.endswith(("CREATE", "RESET"))),
    Intended(r"answers.*\.body\.(state|mirror|sources)\b.*",
        "the answer to a change of a stream comes before or after its timers and copies act",
        lambda d, s: s.request in ("STREAM.CREATE", "STREAM.UPDATE", "restore")),
    Intended(r"body\.error\.(code|err_code|description)",
        "if a request has several errors, either may be reported",
        lambda d, s: s.request.endswith(("CREATE", "UPDATE", "restore"))
        or any(len(m.headers) + bool(m.reply) > (s.request == "PUBLISH") for m in s.step.messages)),
    Intended(r"(delivered|ack_floor)\.stream_seq|reset_seq",
        "a position may be anywhere between two messages that the consumer selects",
        lambda d, s: d.only_in_value and _is_same_position(d, s)),
    # figures
    Intended(r"ack_floor\.(consumer|stream)_seq|reset_seq",
        "the ack floor passes messages that were removed or given up",
        lambda d, s: _is_higher(d)
        and (_consumer(d, s)["config"]["max_deliver"] > 0 or s.view.has_removed(*_stream(d, s)))),
    Intended(r"last_active", "only deliveries and acknowledgements count, and all of them"),
    Intended(r"last_ts",
        "it is the time of the last stored message, even if that was removed since",
        lambda d, s: s.view.owner_of(d.path, 2).get("config", s.config)["retention"] != "limits"
        or (s.has_restarted and d.ours.startswith("<time"))),
    Intended(r"state\.first_seq", "it stays 0 if a stream that never had a message is purged",
        lambda d, s: (d.ours, d.theirs) == (0, 1)),
    Intended(r"sources\.\d+\.seq", "it includes the messages that the source has passed",
        lambda d, s: _is_higher(d)),
    Intended(r"body\.domain", "the answer to a restore has it, too",
        lambda d, s: d.theirs is MISSING and s.request == "restore"),
    Intended(r"created|config\.(name|duplicate_window)",
        "a restart does not change the description of a consumer or a mirror",
        lambda d, s: s.has_restarted
        and (_consumer(d, s) or "mirror" in s.view.owner_of(d.path, 1))),
    Intended(r"headers", "with no_hdr, too, the end of a direct get counts what is left",
        lambda d, s: s.fields.get("no_hdr") and str((d.ours, d.theirs)).count("204 EOB") == 2),
    # advisories
    Intended(r"MSG_TERMINATED .*",
        "it is not sent for a purge, or for a message that is still to be delivered",
        lambda d, s: s.purges or (s.request == "ACK" and d.ours is MISSING
        and s.acknowledged > s.consumer["delivered"]["stream_seq"])),
    Intended(r"MSG_TERMINATED .*\.deliveries", "the first delivery of a removed message counts",
        lambda d, s: s.request != "ACK" and d.ours == d.theirs + 1),
    Intended(r"METRIC CONSUMER ACK [^.]*", "sample_freq also applies to the ack policy all",
        lambda d, s: d.theirs is MISSING and s.consumer["config"]["ack_policy"] == "all"),
    Intended(r"ADVISORY \w+ DELETED .*", "the advisories of a deleted stream are never lost",
        lambda d, s: d.theirs is MISSING and s.request in ("STREAM.DELETE", "ACCOUNT.PURGE"),
        may_be_late=True),
    Intended(r"ADVISORY CONSUMER \w+ \w+ JS_SRC_\w+", "a source with a new start asks again",
        lambda d, s: d.theirs is MISSING and s.request == "STREAM.UPDATE", may_be_late=True),
    Intended(r"ADVISORY API", "the requests of an account without JetStream are not audited",
        lambda d, s: s.grant is None),
    Intended(r"ADVISORY \w+ CREATED .*|answers[-\d]+(\.\d+)?",
        "if a reload stops streams, pull requests end; if it starts them, they are not new",
        lambda d, s: s.request == "grant"
        and (d.ours is MISSING if "events" in d.path else "409 Leadership" in str(d.ours))),
    # behaviour
    Intended(r"body\.error",
        "limits count what a request frees, so a stream can be created again at max_streams",
        lambda d, s: d.ours is MISSING
        and {10002: s.may_free, 10027: s.config}.get(_code(d.theirs)), diverges=True),
    Intended(r"state\.messages", "limits apply after a whole atomic batch, so more may stay",
        lambda d, s: _is_higher(d) and s.message.header("Nats-Batch-Commit")
        and s.config["max_msgs_per_subject"] > 0, diverges=True),
    Intended(r"body\.(duplicate|error|error\.description)|state\.last_seq",
        "message ids survive a restart even if their messages were removed",
        lambda d, s: s.has_restarted and "Msg-Id" in str(s.step.messages)
        and s.view.has_removed(s.step.account, s.name), diverges=True),
    Intended(r"^state\.\w+\.\w+", "streams in memory stay while their account has no JetStream",
        lambda d, s: s.request == "grant" and d.theirs is MISSING
        and d.ours["config"]["storage"] == "memory", diverges=True),
    Intended(r"state\.last_seq", "a source does not copy removed messages again after a restore",
        lambda d, s: s.request == "restore" and d.ours < d.theirs
        and "sources" in s.view.owner_of(d.path, 2), diverges=True),
    Intended(r"^state\.\w+\.\w+", "a restore that fails leaves no stream",
        lambda d, s: s.request == "restore" and d.ours is MISSING
        and "restore failed" in str(s.view.seen), diverges=True),
    Intended(r"body\.error", "the SQLite store does not compress",
        lambda d, s: s.view.setup.backend == "sqlite" and "support compression" in str(d.ours),
        diverges=True),
    Intended(r"(mirror|sources\.\d+)\.error", "a copy that cannot store a message says so",
        lambda d, s: "is not stored" in str(d.ours), diverges=True),
    Intended(r"num_pending", "it stays exact after a purge",
        lambda d, s: (s.purges or s.restarts) and _is_right_count(d, s), diverges=True),
    Intended(r"^state\..*\.num_pending",
        "a new filter applies from the position, which may be anywhere between selected messages",
        lambda d, s: s.consumer and s.request.endswith("CREATE") and s.has_new_filter(d.path)
        and s.consumer["config"].keys() & {"filter_subject", "filter_subjects"}, diverges=True),
    Intended(r"num_pending", "last_per_subject selects once, and counts only what it has selected",
        lambda d, s: _consumer(d, s)["config"]["deliver_policy"] == "last_per_subject"
        and _is_higher(d) and (s.restarts or s.view.has_removed(*_stream(d, s))), diverges=True),
    Intended(r"body\.num_pending", "the policy last starts at the last message that still exists",
        lambda d, s: (d.ours, d.theirs) == (1, 0) and '"last"' in s.message.body
        and s.stream["state"]["last_seq"] in s.stream["state"].get("deleted", ()), diverges=True),
    Intended(r"^state\..*\.num_ack_pending",
        "a removed message is not pending, even after a new filter or if many go at once",
        lambda d, s: d.ours < d.theirs and s.request != "ACK" and (s.has_new_filter(d.path)
        or d.theirs > s.view.owner_of(d.path, 3)["state"]["messages"]), diverges=True),
    Intended(r"answers[-\d]+(\.\d+(\.headers)?)?",
        "a request with no_wait ends when no message is left, even at max_ack_pending",
        lambda d, s: "404 No Messages" in str(d.ours) and any(
            not c["num_pending"] and c["num_ack_pending"] == c["config"].get("max_ack_pending")
            for c in s.view.all_consumers()), diverges=True),
    Intended(r"MAX_DELIVERIES .*",
        "a message is given up at the -NAK or the update, not at the next pull request",
        lambda d, s: d.theirs is MISSING and s.consumer and not s.step.until, diverges=True),
]
# fmt: on


def is_intended(difference: Difference, s: Situation) -> Intended | None:
    """The row that describes a difference, if any."""
    rows = (row for row in INTENDED if re.search(f"(?:{row.path})$", difference.path))
    return next((row for row in rows if row.applies(difference, s)), None)
