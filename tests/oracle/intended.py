"""The intended differences from nats-server. ``docs/topics/differences.rst`` describes them."""

from __future__ import annotations

from tests.oracle.rows import Row, code_of, consumer_of, is_higher, selected, stream_of
from tests.oracle.situation import Situation
from tests.oracle.view import origins
from tests.support.json_differences import MISSING, Difference


def _counts_removed_messages(d: Difference, s: Situation) -> bool:
    """Whether nats-server has missed removals: many at once, or after a new filter."""
    if not d.only_in_value:
        return False
    if d.path.endswith("num_ack_pending"):
        position = consumer_of(d, s)["delivered"]["stream_seq"]
        many = d.theirs > sum(seq <= position for seq in selected(d, s, 0))
        return bool(d.ours < d.theirs and s.request != "ACK" and (many or s.has_new_filter(d.path)))
    left = selected(d, s, consumer_of(d, s)["delivered"]["stream_seq"])
    return bool((s.purges or s.restarts) and d.ours == len([*left]))


def _is_limit_of_the_stream(d: Difference, s: Situation) -> bool:
    """Whether nats-server has given a consumer the threshold that its stream got later."""
    updates = (m.fields for step in s.view.steps for m in step.messages if ".UPDATE." in m.subject)
    limits = (fields.get("consumer_limits") or {} for fields in updates)
    return d.ours is MISSING and any(each.get("inactive_threshold") == d.theirs for each in limits)


def _is_other_activity(d: Difference, s: Situation) -> bool:
    """nats-server counts a removal as an acknowledgement, but not one that changes nothing. A
    changed deadline counts as a delivery there, which shows if a restart has cleared the time."""
    if ".ack_floor." in d.path:
        return d.theirs is MISSING or s.view.has_removed(*stream_of(d, s))
    is_copying = consumer_of(d, s)["config"]["ack_policy"] == "flow_control"
    return is_copying or (d.ours is MISSING and s.has_restarted)


def _is_wrong_termination(d: Difference, s: Situation) -> bool:
    """nats-server also announces some purged messages, and ``+TERM`` for one that is still to come.
    For a removed message, it does not count the first of several deliveries."""
    if s.request == "ACK":
        return d.ours is MISSING and s.acknowledged > s.consumer["delivered"]["stream_seq"]
    return (s.purges and d.theirs is not MISSING) or (
        d.path.endswith(".deliveries") and d.ours == d.theirs + 1
    )


def _had_interest(d: Difference, s: Situation) -> bool:
    """Whether the stream may have passed over messages, which sets the time in nats-server."""
    name = s.view.owner_of(d.path, 2).get("config", s.config)["name"]
    configs = (step.messages[0].fields for step in s.view.steps if step.messages)
    return any((each.get("name"), each.get("retention")) == (name, "interest") for each in configs)


def _exceeds_the_account(s: Situation) -> bool:
    """Whether the messages of the step may pass the storage limit, unless they replace others."""
    storage = s.config["storage"]
    limit = (s.grant or {}).get("mem_storage" if storage == "memory" else "disk_storage", -1)
    streams = s.view.streams(s.step.account).values()
    used = sum(each["state"]["bytes"] for each in streams if each["config"]["storage"] == storage)
    return bool(0 <= limit < used + sum(len(repr(message)) for message in s.step.messages))


def _may_add_nothing(d: Difference, s: Situation) -> object:
    """At a limit, nats-server refuses a stream that exists, an update that reserves no more, a
    message that replaces others, and one of a batch before it knows whether it will be stored."""
    if "BATCH_ABANDONED" in d.path:
        return (
            d.theirs is MISSING
            and s.config.get("allow_rollup_hdrs")
            and "10002" in str(s.view.seen)
        )
    if d.path.startswith("state"):
        is_silent = s.config.get("no_ack") or any(m.reply is None for m in s.step.messages)
        config = s.view.owner_of(d.path, 2)["config"]
        may_free = max(config["max_msgs"], config["max_bytes"], config["max_msgs_per_subject"]) > 0
        is_copy = s.config and origins(config) and may_free
        return ((is_silent and s.may_free) or is_copy) and is_higher(d) and _exceeds_the_account(s)
    if "err_code" in str(d.ours):
        return False
    if s.request.startswith("STREAM.") and s.config and code_of(d.theirs) in (10028, 10047):
        return s.fields.get("max_bytes", 0) <= max(s.config["max_bytes"], 0)
    if code_of(d.theirs) == 10027:
        return s.config
    is_open = s.message.header("Nats-Batch-Id") and s.config.get("allow_rollup_hdrs")
    is_unwanted = s.message.reply and s.config.get("retention") == "interest"
    return "'err_code': 10002" in str(d.theirs) and (s.may_free or is_open or is_unwanted)


def _trims_subjects_first(d: Difference, s: Situation) -> object:
    """nats-server may remove the oldest messages for ``max_msgs`` or ``max_bytes``, and then make
    room by ``max_msgs_per_subject``."""
    is_update = s.request == "STREAM.UPDATE"
    if not is_higher(d) or not (is_update or s.message.header("Nats-Batch-Commit")):
        return False
    config = s.view.owner_of(d.path, 2)["config"]
    most, limit = config["max_msgs_per_subject"], max(config["max_msgs"], config["max_bytes"])
    is_new = not is_update or most != s.config["max_msgs_per_subject"]
    return is_new and most > 0 and limit > 0 and not 0 < config["max_msgs"] < d.ours


def _remembers_removed_messages(d: Difference, s: Situation) -> object:
    """nats-server reads both from the messages that remain."""
    if "JS_SRC_" in d.path:
        return s.request == "restore" and d.path.endswith("opt_start_seq") and is_higher(d)
    if s.restarts and d.path.endswith("last_seq"):
        return d.ours < d.theirs and "sources" in s.view.owner_of(d.path, 2)
    has_id = "Msg-Id" in str(s.step.messages) and s.config
    return s.has_restarted and has_id and s.view.has_removed(s.step.account, s.name)


def _restores_all_or_nothing(d: Difference, s: Situation) -> object:
    if s.request != "restore" or d.ours is not MISSING:
        return False
    if d.path.startswith("state"):
        return "restore failed" in str(s.view.seen)
    config = s.view.backups[s.step.account, s.name][0]["config"]
    too_many = "maximum consumers limit" in str(d.theirs) and config["max_consumers"] > 0
    return too_many or "exceeds maximum message size" in str(d.theirs)


def _keeps_skipped_messages(d: Difference, s: Situation) -> object:
    """At its start, nats-server removes all selected messages below the ack floor of a consumer."""
    stream = s.view.owner_of(d.path, 2)
    if not (s.restarts and is_higher(d)) or stream["config"]["retention"] != "workqueue":
        return False
    name = stream["config"]["name"]
    resets = (m for step in s.view.steps for m in step.messages if f"RESET.{name}." in m.subject)
    return any(message.fields.get("seq") for message in resets) or any(
        s.has_new_filter(f"state.A.{name}.consumers.{consumer}") for consumer in stream["consumers"]
    )


def _keeps_unselected_messages(d: Difference, s: Situation) -> object:
    """A change to ``interest`` leaves them. nats-server removes them when any consumer ends or
    changes; in a cluster, also those at the beginning of the stream when it checks its state."""
    stream = s.view.owner_of(d.path, 2)
    if not (s.request.startswith("CONSUMER.") or s.view.setup.servers > 1) or not is_higher(d):
        return False
    config = stream["config"]
    return config["retention"] == "interest" and s.has_new_retention(config["name"])


def _begins_at_one(d: Difference, s: Situation) -> bool:
    """With ``first_seq`` 1, a mirror of nats-server asks for that sequence instead of all."""
    if d.path.endswith("first_seq"):
        return (d.ours, d.theirs) == (0, 1)
    return d.ours in ("all", MISSING) and s.view.owner_of(d.path, 1).get("opt_start_seq") == 1


# fmt: off
INTENDED = [
    # figures
    Row(r"ack_floor\.(consumer|stream)_seq|reset_seq",
        "the ack floor passes messages that were removed or given up",
        lambda d, s: is_higher(d) and (consumer_of(d, s)["config"]["max_deliver"] > 0
        or s.view.has_removed(*stream_of(d, s)))),
    Row(r"last_active", "only deliveries and acknowledgements count, and all of them",
        _is_other_activity),
    Row(r"last_ts", "it is the time of the last stored message, even if that was removed since",
        lambda d, s: _had_interest(d, s) or (s.has_restarted and d.ours.startswith("<time"))),
    Row(r"state\.first_seq|JS_MIRROR_\w+\.config\.(deliver_policy|opt_start_seq)",
        "first_seq stays 0 if a stream that never had a message is purged or restored",
        _begins_at_one),
    Row(r"sources\.\d+\.seq", "it includes the messages that the source has passed",
        lambda d, s: is_higher(d)),
    Row(r"created|config\.(name|duplicate_window|inactive_threshold)|body\.error",
        "a restart does not change the description of a consumer or a mirror",
        lambda d, s: s.has_restarted and (
            code_of(d.ours) == 10148 and s.consumer_name.startswith("<") if "error" in d.path
            else _is_limit_of_the_stream(d, s) if "inactive" in d.path
            else consumer_of(d, s) or "mirror" in s.view.owner_of(d.path, 1))),
    Row(r"headers", "with no_hdr, too, the end of a direct get counts what is left",
        lambda d, s: s.fields.get("no_hdr") and str((d.ours, d.theirs)).count("204 EOB") == 2),
    # advisories
    Row(r"MSG_TERMINATED .*", "it is sent only for a delivery that has ended, and counts all",
        _is_wrong_termination),
    Row(r"METRIC CONSUMER ACK [^.]*", "sample_freq also applies to the ack policy all",
        lambda d, s: d.theirs is MISSING and s.consumer["config"]["ack_policy"] == "all"),
    Row(r"ADVISORY \w+ CREATED .*|answers[-\d]+(\.\d+)?",
        "if a reload stops streams, pull requests end; if it starts them, they are not new",
        lambda d, s: s.request == "grant"
        and (d.ours is MISSING if "events" in d.path else "409 Leadership" in str(d.ours))),
    # behaviour
    Row(r"answers[-\d]+(\.\d+(\.body(\.error)?)?)?|^state\..*state\.last_seq|BATCH_ABANDONED .*",
        "limits count only what a request adds", _may_add_nothing, diverges=True),
    Row(r"state\.messages", "max_msgs_per_subject applies first, to a whole batch or update",
        _trims_subjects_first, diverges=True),
    Row(r"body\.(duplicate|error|error\.description)|state\.last_seq|JS_SRC_\w+\.config\.opt_.*",
        "ids and positions in sources outlast their messages, also in a restart or a restore",
        _remembers_removed_messages, diverges=True),
    Row(r"^state\.\w+\.\w+", "streams in memory stay while their account has no JetStream",
        lambda d, s: s.request == "grant" and d.theirs is MISSING
        and d.ours["config"]["storage"] == "memory", diverges=True),
    Row(r"^state\.\w+\.\w+|body\.error",
        "a restore takes what the stream had, also above lowered limits, or leaves no stream",
        _restores_all_or_nothing, diverges=True),
    Row(r"state\.messages", "a work queue keeps the messages that a consumer has skipped",
        _keeps_skipped_messages, diverges=True),
    Row(r"state\.messages", "messages from before a change to interest wait for their consumer",
        _keeps_unselected_messages, diverges=True),
    Row(r"body\.error", "the SQLite store does not compress",
        lambda d, s: s.view.setup.backend == "sqlite" and "support compression" in str(d.ours),
        diverges=True),
    Row(r"(mirror|sources\.\d+)\.error", "a copy that cannot store a message says so",
        lambda d, s: "is not stored" in str(d.ours), diverges=True),
    Row(r"num_pending|^state\..*\.num_ack_pending",
        "the counts stay exact when messages are removed, and after a restart",
        _counts_removed_messages, diverges=True),
    Row(r"num_pending", "last_per_subject selects once, and counts only what it has selected",
        lambda d, s: d.only_in_value
        and consumer_of(d, s)["config"]["deliver_policy"] == "last_per_subject"
        and is_higher(d)
        and (s.restarts or s.request == "step_down" or s.view.has_removed(*stream_of(d, s))),
        diverges=True),
    Row(r"body\.num_pending", "the policy last starts at the last message that still exists",
        lambda d, s: (d.ours, d.theirs) == (1, 0) and '"last"' in s.message.body
        and s.stream["state"]["last_seq"] in s.stream["state"].get("deleted", ()), diverges=True),
    Row(r"MAX_DELIVERIES .*",
        "a message is given up at the -NAK or the update, not at the next pull request",
        lambda d, s: d.theirs is MISSING and s.consumer and not s.step.until, diverges=True),
    Row(r"ADVISORY .*\.client\.\w+", "the first worker knows only the account of another's client",
        lambda d, s: d.ours is MISSING and s.view.setup.way == "worker"),
]
# fmt: on
