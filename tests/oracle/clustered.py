"""The further differences of three servers from those of nats-server, and the steps left out."""

from __future__ import annotations

import re
from itertools import dropwhile

from tests.oracle.rows import Row, code_of
from tests.oracle.situation import Rules, Situation, matches
from tests.oracle.steps import API
from tests.oracle.view import Info
from tests.support.json_differences import MISSING, Difference

RULES = Rules()
_TTL_ERRORS = (10165, 10166), ("invalid per-message TTL", "per-message TTL is disabled")
_GET_ERRORS = (400, 404), (10003, 10059), ("bad request", "stream not found")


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
def backup_before_the_first_acknowledgement(s: Situation) -> object:
    """If the stream does not begin at 1, nats-server restores the consumer without progress."""
    return s.request == "STREAM.SNAPSHOT" and any(
        each["delivered"]["consumer_seq"] and not each["ack_floor"]["consumer_seq"]
        for each in s.stream["consumers"].values()
        if s.stream["state"]["first_seq"] > 1
    )


@RULES.add
def backup_with_pending_acknowledgements(s: Situation) -> object:
    """A cluster of nats-server rolls such a consumer back to its ack floor; one server does not."""
    has_pending = any(each["num_ack_pending"] for each in s.stream["consumers"].values())
    return s.request == "STREAM.SNAPSHOT" and has_pending and not s.fields.get("no_consumers")


@RULES.add
def backup_of_a_missing_stream(s: Situation) -> object:
    """No server in a cluster of nats-server answers."""
    return s.request == "STREAM.SNAPSHOT" and not s.config


@RULES.add
def mirror_with_a_late_start_and_a_gap(s: Situation) -> object:
    """Only nats-server's leader skips to the start. Its followers fail at the gap, and stop."""
    mirror = s.fields.get("mirror") or {}
    if s.request != "STREAM.CREATE" or not mirror or s.fields.get("num_replicas", 1) < 2:
        return False
    streams = s.view.streams("A" if "external" in mirror else s.step.account)
    state = streams.get(mirror.get("name"), {}).get("state", {})
    is_late = state.get("first_seq", 0) > 1 or mirror.keys() & {"opt_start_seq", "opt_start_time"}
    is_filtered = mirror.keys() & {"filter_subject", "subject_transforms"}
    return is_late and (is_filtered or state.get("num_deleted"))


@RULES.add
def subject_filter_with_a_copy(s: Situation) -> object:
    """A cluster of nats-server takes the name of a stream without subjects for its subject."""
    configs = (each["config"] for each in s.view.streams(s.step.account).values())
    return s.request in ("STREAM.NAMES", "STREAM.LIST") and any(
        not each.get("subjects") and matches(s.fields.get("subject") or "", each["name"])
        for each in configs
    )


@RULES.add
def step_down_with_a_reader(s: Situation) -> object:
    """nats-server ends the pull requests; our next leader takes them over."""
    consumers = s.stream["consumers"].values()
    return s.request == "step_down" and any(each["num_waiting"] for each in consumers)


@RULES.add
def step_down_without_waiting(s: Situation) -> object:
    """That of a consumer moves our stream, too. ``step_down`` moves all on both sides."""
    exists = s.consumer if s.request.startswith("CONSUMER") else s.config
    return s.request.endswith("LEADER.STEPDOWN") and exists


@RULES.add
def expected_last_id(s: Situation) -> object:
    """If it is wrong, all replicas of nats-server fail to apply the message, and stop."""
    return any(message.header("Nats-Expected-Last-Msg-Id") for message in s.step.messages)


@RULES.add
def increments_in_flight_beyond_a_limit(s: Situation) -> object:
    """nats-server adds to a total that awaits its commit, even if a limit will remove it first."""
    subjects = [message.subject for message in s.step.messages if message.header("Nats-Incr")]
    is_limited = any(s.config.get(limit, 0) > 0 for limit in ("max_msgs", "max_bytes"))
    return s.config.get("allow_msg_counter") and is_limited and 1 < len({*subjects}) < len(subjects)


@RULES.add
def restart_with_a_consumer_in_memory(s: Situation) -> object:
    """nats-server keeps the consumer without its progress. Ours is stored like its stream."""
    return s.request in ("restart", "crash") and any(
        stream["config"]["storage"] == "memory"
        or (each["config"].get("mem_storage") and each["delivered"]["stream_seq"])
        for stream in s.view.all_streams()
        for each in stream["consumers"].values()
    )


@RULES.add
def new_leader_for_a_pinned_client(s: Situation) -> object:
    """nats-server forgets the pin; ours is replicated."""
    consumers = s.view.all_consumers() if s.restarts else s.stream["consumers"].values()
    return (s.restarts or s.request == "step_down") and any(
        "pinned_client_id" in group
        for each in consumers
        for group in each.get("priority_groups", ())
    )


def _is_level_of_the_request(d: Difference, s: Situation) -> bool:
    requests = [m for step in s.view.steps for m in step.messages if ".CONSUMER." in m.subject]
    if d.theirs is MISSING:
        has_action = any(message.fields.get("action") == "create" for message in requests)
        return has_action and ("<name" in d.path or s.request.startswith("CONSUMER"))
    return {str(d.ours), str(d.theirs)} == {"0", "1"} and "pause_until" in str(requests)


def _was_lost(d: Difference, s: Situation) -> bool:
    # an answer of nats-server without a configuration is another difference
    config = s.view.owner_of(d.path, 1).get("config", {})
    return s.has_restarted and config.get("storage") == "memory"


def _ends_a_request_again(d: Difference, s: Situation) -> bool:
    if s.request != "step_down" or d.ours is not MISSING or "409 Leadership" not in str(d.theirs):
        return False
    asked = int(d.path.split("-")[1])
    return any(
        step.number > asked and (step.action, step.argument) == ("step_down", s.name)
        for step in s.view.steps[:-1]
    )


def _has_stepped_down(d: Difference, s: Situation) -> bool:
    return any(step.action == "step_down" for step in s.view.steps)


def _has_left_a_fast_batch(s: Situation) -> bool:
    """Whether a leader has stepped down after a message of a fast batch."""
    later = dropwhile(lambda step: "$FI" not in str(step.messages), s.view.steps)
    return any(step.action == "step_down" for step in later)


def _follows_a_move(d: Difference, s: Situation) -> bool:
    """Whether the step before has set a placement for the stream of the advisory."""
    subject = f"{API}STREAM.UPDATE.{d.path.split()[-1]}"
    before = (message for step in s.view.steps[-2:-1] for message in step.messages)
    return any(each.subject == subject and "placement" in each.fields for each in before)


def _is_single(d: Difference, s: Situation) -> bool:
    """Whether the advisory is about a consumer without a group in nats-server."""
    account, *_, stream, name = d.path.replace("<name ", "<name_").split()
    # nats-server lists no stream that is electing a leader
    singles = _singles(s.view.streams(account).get(stream, {"consumers": {}}))
    return name.replace("<name_", "<name ") in (each["name"] for each in singles)


# fmt: off
CLUSTERED = [
    Row(r"ADVISORY CONSUMER LEADER_ELECTED [^.]*", "each consumer moves with its stream",
        lambda d, s: d.theirs is MISSING and s.request in ("step_down", "restore")
        and _is_single(d, s)),
    Row(r"ADVISORY CONSUMER LEADER_ELECTED [^.]*",
        "more replicas cause no election for a consumer, which shares its stream's group",
        lambda d, s: d.ours is MISSING and s.request.endswith("CREATE") and s.consumer
        and not has_group(s.consumer, s.stream)
        and s.fields.get("config", {}).get("num_replicas", 0) > 1),
    Row(r"ADVISORY CONSUMER CREATED \S+ JS_(MIRROR|SRC)_\w+",
        "the consumers of mirrors and sources are announced, as on a single server",
        lambda d, s: d.theirs is MISSING),
    Row(r"ADVISORY CONSUMER DELETED \S+ JS_(MIRROR|SRC)_\w+(\.\d+)?",
        "the consumer of the former leader of a copy ends after a time, not with a step",
        _has_stepped_down),
    Row(r"state\.consumer_count", "a snapshot counts all consumers, not only those of one server",
        lambda d, s: s.request == "STREAM.SNAPSHOT" and not d.path.startswith("state")
        and 0 < d.ours - d.theirs <= len(_singles(s.stream))),
    Row(r"answers[-\d]+", "a later leader of nats-server may end a request once more",
        _ends_a_request_again),
    Row(r"config\.duplicate_window", "in a cluster, nats-server drops that of a mirror",
        lambda d, s: d.theirs is MISSING and "mirror" in s.view.owner_of(d.path, 1)),
    Row(r"ADVISORY STREAM UPDATED [^.]*\.\d+",
        "nats-server announces each stage of a new placement or retention",
        lambda d, s: d.ours is MISSING and s.request == "STREAM.UPDATE"
        and any(s.fields.get(name) != s.config.get(name) for name in ("placement", "retention"))),
    Row(r"ADVISORY STREAM UPDATED [^.]*", "on a busy machine, it does so during the next step",
        lambda d, s: d.ours is MISSING and s.request != "STREAM.UPDATE" and _follows_a_move(d, s)),
    Row(r"ADVISORY CONSUMER CREATED [^.]*",
        "nats-server announces a changed or restored consumer again, which it does not alone",
        lambda d, s: d.ours is MISSING and (s.consumer or s.request == "restore")),
    Row(r"ADVISORY CONSUMER PAUSE [^.]*(\.1)?", "with that, it announces its pause again",
        lambda d, s: d.ours is MISSING and (s.consumer or s.restarts or s.request == "step_down")
        and (d.path.endswith(".1") or s.request != "CONSUMER.PAUSE")),
    Row(r"ADVISORY CONSUMER PAUSE [^.]*", "a repeated creation announces a pause, as on one server",
        lambda d, s: d.theirs is MISSING and s.consumer and s.request.endswith("CREATE")),
    Row(r"^state\.\w+\.\w+\.created|body(\.streams\.\d+)?\.created",
        "a stream in memory that all servers have lost is a new one", _was_lost),
    Row(r"answers[-\d]+\.\d+\.headers",
        "nats-server ends a request with no_wait with 408 while its deliveries wait for a quorum",
        lambda d, s: d.ours == "NATS/1.0 404 No Messages" and " 408 " in str(d.theirs)
        and not re.search(r"answers[-\d]+\.0\.", d.path)),
    Row(r"(mirror|sources\.\d+)\.active",
        "a copy of nats-server waits long if its first request found no leader",
        lambda d, s: d.theirs == -1 and (s.restarts or s.request == "step_down"), diverges=True),
    Row(r"RESTORE_\w+ .*client\.issuer_key|body\.streams\.\d+\.domain",
        "nats-server has these members only on a single server", lambda d, s: d.theirs is MISSING),
    Row(r"body(\.tiers\.R\d)?\.(memory|storage)",
        "the servers of nats-server learn late how much the others store",
        lambda d, s: s.request == "INFO"),
    Row(r"body\.error", "without a tier for its own replicas, a consumer is in that of its stream",
        lambda d, s: d.ours is MISSING and code_of(d.theirs) == 10120
        and s.request.startswith("CONSUMER"), diverges=True),
    Row(r"body\.error", "a full stream takes a message that replaces another, as on one server",
        lambda d, s: d.ours is MISSING and code_of(d.theirs) == 10077
        and s.config.get("discard") == "new" and s.config["max_msgs_per_subject"] > 0,
        diverges=True),
    Row(r"delivered\.last_active", "a cluster of nats-server forgets it in a restart",
        lambda d, s: d.theirs is MISSING and s.has_restarted),
    Row(r"body\.total", "nats-server does not count if a page of a list is empty",
        lambda d, s: s.request.endswith("LIST") and s.fields.get("offset") and not d.theirs),
    Row(r"config\.metadata(\._nats\.req\.level)?",
        "nats-server leaves out the level of a consumer without a name if an action is given, and "
        "takes that of an update from a pause_until which it ignores", _is_level_of_the_request),
    Row(r"error\.(description|err_code)",
        "a cluster of nats-server notices first that TTLs are disabled, a single server that one "
        "is invalid", lambda d, s: (d.ours, d.theirs) in _TTL_ERRORS),
    Row(r"error\.(description|err_code)",
        "a cluster of nats-server notices a missing increment first, a single server a condition",
        lambda d, s: s.view.owner_of(d.path, 1).get("err_code") == 10169
        and any(line.startswith("Nats-Expected") for line in s.message.headers)),
    Row(r"error\.(code|description|err_code)",
        "a cluster of nats-server looks for the stream before it reads a request for a message",
        lambda d, s: s.request == "STREAM.MSG.GET" and not s.config
        and (d.ours, d.theirs) in _GET_ERRORS),
    Row(r"answers[-\d]+", "a fast batch ends with its leader, so the next one does not confirm it",
        lambda d, s: s.request == "step_down" and d.ours is MISSING and "$FI" in str(d.theirs)),
    Row(r"answers[-\d.]+body\.msgs", "nor does such a batch slow the start of the next one",
        lambda d, s: d.theirs == 1 and _has_left_a_fast_batch(s), diverges=True),
]
# fmt: on
