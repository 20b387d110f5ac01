"""The intended differences from nats-server. ``docs/topics/differences.rst`` describes them."""

from __future__ import annotations

from tests.interop.json_differences import MISSING, Difference
from tests.oracle.rows import Row, code_of, consumer_of, is_higher, selected, stream_of
from tests.oracle.situation import Situation


def _counts_removed_messages(d: Difference, s: Situation) -> bool:
    """Whether nats-server has missed removals: many at once, or after a new filter."""
    if d.path.endswith("num_ack_pending"):
        many = d.theirs > s.view.owner_of(d.path, 3)["state"]["messages"]
        return bool(d.ours < d.theirs and s.request != "ACK" and (many or s.has_new_filter(d.path)))
    left = selected(d, s, consumer_of(d, s)["delivered"]["stream_seq"])
    return bool((s.purges or s.restarts) and d.ours == len([*left]))


def _is_wrong_termination(d: Difference, s: Situation) -> bool:
    """nats-server also announces some purged messages, and ``+TERM`` for one that is still to come.
    For a removed message, it does not count the first of several deliveries."""
    if s.request == "ACK":
        return d.ours is MISSING and s.acknowledged > s.consumer["delivered"]["stream_seq"]
    return s.purges or (d.path.endswith(".deliveries") and d.ours == d.theirs + 1)


# fmt: off
INTENDED = [
    # figures
    Row(r"ack_floor\.(consumer|stream)_seq|reset_seq",
        "the ack floor passes messages that were removed or given up",
        lambda d, s: is_higher(d) and (consumer_of(d, s)["config"]["max_deliver"] > 0
        or s.view.has_removed(*stream_of(d, s)))),
    Row(r"last_active", "only deliveries and acknowledgements count, and all of them"),
    Row(r"last_ts",
        "it is the time of the last stored message, even if that was removed since",
        lambda d, s: s.view.owner_of(d.path, 2).get("config", s.config)["retention"] != "limits"
        or (s.has_restarted and d.ours.startswith("<time"))),
    Row(r"state\.first_seq", "it stays 0 if a stream that never had a message is purged",
        lambda d, s: (d.ours, d.theirs) == (0, 1)),
    Row(r"sources\.\d+\.seq", "it includes the messages that the source has passed",
        lambda d, s: is_higher(d)),
    Row(r"body\.domain", "the answer to a restore has it, too",
        lambda d, s: d.theirs is MISSING and s.request == "restore"),
    Row(r"created|config\.(name|duplicate_window)|body\.error",
        "a restart does not change the description of a consumer or a mirror",
        lambda d, s: s.has_restarted and (
            code_of(d.ours) == 10148 and s.consumer_name.startswith("<") if "error" in d.path
            else consumer_of(d, s) or "mirror" in s.view.owner_of(d.path, 1))),
    Row(r"headers", "with no_hdr, too, the end of a direct get counts what is left",
        lambda d, s: s.fields.get("no_hdr") and str((d.ours, d.theirs)).count("204 EOB") == 2),
    # advisories
    Row(r"MSG_TERMINATED .*", "it is sent only for a delivery that has ended, and counts all",
        _is_wrong_termination),
    Row(r"METRIC CONSUMER ACK [^.]*", "sample_freq also applies to the ack policy all",
        lambda d, s: d.theirs is MISSING and s.consumer["config"]["ack_policy"] == "all"),
    Row(r"ADVISORY CONSUMER \w+ \w+ JS_SRC_\w+", "a source with a new start asks again",
        lambda d, s: d.theirs is MISSING and s.request == "STREAM.UPDATE", may_be_late=True),
    Row(r"ADVISORY API", "the requests of an account without JetStream are not audited",
        lambda d, s: s.grant is None),
    Row(r"ADVISORY \w+ CREATED .*|answers[-\d]+(\.\d+)?",
        "if a reload stops streams, pull requests end; if it starts them, they are not new",
        lambda d, s: s.request == "grant"
        and (d.ours is MISSING if "events" in d.path else "409 Leadership" in str(d.ours))),
    # behaviour
    Row(r"body\.error",
        "limits count what a request frees, so a stream can be created again at max_streams",
        lambda d, s: d.ours is MISSING
        and {10002: s.may_free, 10027: s.config}.get(code_of(d.theirs)), diverges=True),
    Row(r"state\.messages", "limits apply after a whole atomic batch, so more may stay",
        lambda d, s: is_higher(d) and s.message.header("Nats-Batch-Commit")
        and s.config["max_msgs_per_subject"] > 0, diverges=True),
    Row(r"body\.(duplicate|error|error\.description)|state\.last_seq",
        "message ids survive a restart even if their messages were removed",
        lambda d, s: s.has_restarted and "Msg-Id" in str(s.step.messages)
        and s.view.has_removed(s.step.account, s.name), diverges=True),
    Row(r"^state\.\w+\.\w+", "streams in memory stay while their account has no JetStream",
        lambda d, s: s.request == "grant" and d.theirs is MISSING
        and d.ours["config"]["storage"] == "memory", diverges=True),
    Row(r"state\.last_seq", "a source does not copy removed messages again after a restore",
        lambda d, s: s.request == "restore" and d.ours < d.theirs
        and "sources" in s.view.owner_of(d.path, 2), diverges=True),
    Row(r"^state\.\w+\.\w+", "a restore that fails leaves no stream",
        lambda d, s: s.request == "restore" and d.ours is MISSING
        and "restore failed" in str(s.view.seen), diverges=True),
    Row(r"body\.error", "the SQLite store does not compress",
        lambda d, s: s.view.setup.backend == "sqlite" and "support compression" in str(d.ours),
        diverges=True),
    Row(r"(mirror|sources\.\d+)\.error", "a copy that cannot store a message says so",
        lambda d, s: "is not stored" in str(d.ours), diverges=True),
    Row(r"num_pending|^state\..*\.num_ack_pending", "a consumer never counts a removed message",
        _counts_removed_messages, diverges=True),
    Row(r"num_pending", "last_per_subject selects once, and counts only what it has selected",
        lambda d, s: consumer_of(d, s)["config"]["deliver_policy"] == "last_per_subject"
        and is_higher(d) and (s.restarts or s.view.has_removed(*stream_of(d, s))), diverges=True),
    Row(r"body\.num_pending", "the policy last starts at the last message that still exists",
        lambda d, s: (d.ours, d.theirs) == (1, 0) and '"last"' in s.message.body
        and s.stream["state"]["last_seq"] in s.stream["state"].get("deleted", ()), diverges=True),
    Row(r"MAX_DELIVERIES .*",
        "a message is given up at the -NAK or the update, not at the next pull request",
        lambda d, s: d.theirs is MISSING and s.consumer and not s.step.until, diverges=True),
]
# fmt: on
