"""Steps about streams, messages, copies and accounts that are left out. See :class:`Rules`."""

from __future__ import annotations

from tests.oracle.situation import Rules, Situation
from tests.oracle.view import Info, filters, origins

RULES = Rules()


@RULES.add
def missing_origin(s: Situation) -> object:
    """A copy notices only after 10 seconds or more that its origin has come or gone."""
    if s.request in ("STREAM.CREATE", "STREAM.UPDATE"):
        for origin in origins(s.fields):
            account = "A" if "external" in origin else s.step.account
            if origin["name"] not in s.view.streams(account):
                return True
    if s.request == "ACCOUNT.PURGE" and "<account A>" in s.message.subject:
        configs = (stream["config"] for stream in s.view.streams("B").values())
        return any("external" in origin for config in configs for origin in origins(config))
    return s.request == "STREAM.DELETE" and s.copies


@RULES.add
def restart_beyond_limits(s: Situation) -> object:
    """At its start, nats-server leaves out streams and consumers that a lowered limit forbids."""
    if s.request == "grant" and s.grant is None:
        return s.step.argument
    return s.request in ("restart", "crash") and any(
        _is_forbidden(stream, grant or {})
        for account, grant in s.view.site.grants.items()
        for stream in s.view.streams(account).values()
    )


def _is_forbidden(stream: Info, grant: Info) -> bool:
    """Whether a stream breaks one of the limits that nats-server checks at its start."""
    size = stream["config"]["max_bytes"]
    pending = (each["config"].get("max_ack_pending", 0) for each in stream["consumers"].values())
    return bool(
        (size <= 0 and grant.get("max_bytes_required"))
        or size > grant.get("disk_max_stream_bytes", size)
        or any(each > grant.get("max_ack_pending", each) for each in pending)
    )


@RULES.add
def raised_first_seq(s: Situation) -> object:
    """nats-server accepts the update, then loses all messages at a restart and cannot restore."""
    first = max(s.stream["state"].get("first_seq", 0), 1)
    return s.request == "STREAM.UPDATE" and s.config and s.fields.get("first_seq", 0) > first


@RULES.add
def change_of_tier(s: Situation) -> object:
    """nats-server leaves existing streams in the tier that the JWT does not have any more."""
    if s.request != "grant" or not s.view.streams(s.step.account):
        return False
    grants = (s.step.argument, s.grant)
    return None not in grants and grants[0].get("tiered") != grants[1].get("tiered")


@RULES.add
def direct_get_with_a_mirror(s: Situation) -> object:
    """The origin or its mirror answers, by chance; in nats-server even a former mirror."""
    requests = (step.messages[0] for step in s.view.steps if step.messages)
    mirrors = (each.fields.get("mirror") or {} for each in requests if "mirror" in each.body)
    return s.request == "DIRECT.GET" and any(mirror.get("name") == s.name for mirror in mirrors)


@RULES.add
def restart_with_a_durable_copy(s: Situation) -> object:
    """nats-server needs more than 10 seconds to continue, and may lose messages of the origin."""
    policies = (consumer["config"]["ack_policy"] for consumer in s.view.all_consumers())
    return s.restarts and "flow_control" in policies


@RULES.add
def two_ways_for_a_message(s: Situation) -> object:
    """If two sources of a stream get the same message, or it is its own, the order is random."""
    names = [origin["name"] for origin in origins(s.fields)]
    return s.name in names or (
        len(names) > 1 and (len(set(names)) < len(names) or {"M", "X"} & set(names))
    )


@RULES.add
def backup_with_a_floor_below_the_stream(s: Situation) -> object:
    """nats-server restores such a consumer without its progress."""
    return s.request == "STREAM.SNAPSHOT" and any(
        each["delivered"]["consumer_seq"]
        and each["ack_floor"]["stream_seq"] < s.stream["state"]["first_seq"] - 1
        for each in s.stream["consumers"].values()
    )


@RULES.add
def last_messages_up_to_a_future_sequence(s: Situation) -> object:
    """The file store of nats-server finds none."""
    beyond = s.fields.get("up_to_seq", 0) > s.stream["state"].get("last_seq", 0)
    return beyond and "multi_last" in s.fields and s.config.get("storage") == "file"


@RULES.add
def new_retention_without_acknowledgements(s: Situation) -> object:
    """nats-server goes on with the old policy for consumers with the ack policy ``none``."""
    changes = s.request == "STREAM.UPDATE" and s.fields.get("retention") != s.config.get(
        "retention"
    )
    policies = (each["config"]["ack_policy"] for each in s.stream["consumers"].values())
    return changes and (s.copies or "none" in policies)


@RULES.add
def invalid_ttl_without_interest(s: Situation) -> object:
    """nats-server acknowledges the message if no consumer needs it."""
    invalid = any(message.header("Nats-TTL") in ("0", "1ms", "x") for message in s.step.messages)
    wants_all = any(">" in filters(each["config"]) for each in s.stream["consumers"].values())
    return invalid and s.config.get("retention") == "interest" and not wants_all


@RULES.add
def purge_beyond_the_end_of_a_mirror(s: Situation) -> object:
    """The mirror of nats-server stops copying for a while."""
    beyond = s.fields.get("seq", 0) > s.stream["state"].get("last_seq", 0) + 1
    return s.request == "STREAM.PURGE" and "mirror" in s.config and beyond


@RULES.add
def new_source_for_a_reader(s: Situation) -> object:
    """Delivery runs beside the copying of a backlog, so its pending counts depend on chance."""
    is_new = any(origin not in origins(s.config) for origin in origins(s.fields))
    return s.request == "STREAM.UPDATE" and is_new and s.has_readers


@RULES.add
def new_source_with_a_backlog(s: Situation) -> object:
    """nats-server skips what is older than the last message, if the stream has removed some."""
    new = [origin for origin in origins(s.fields) if origin not in origins(s.config)]
    has_removed = s.stream["state"].get("first_seq", 0) > 1
    return s.request == "STREAM.UPDATE" and any(has_removed or "opt_start_time" in e for e in new)


@RULES.add
def source_with_a_new_filter(s: Situation) -> object:
    """nats-server copies the messages again that the former filter has selected."""
    before, after = origins(s.config), origins(s.fields)
    removed = {each["name"] for each in before if each not in after}
    is_replaced = any(each["name"] in removed for each in after if each not in before)
    return s.request == "STREAM.UPDATE" and s.fields.get("sources") and is_replaced


@RULES.add
def source_with_a_duplicate_window(s: Situation) -> object:
    """This server also compares the payloads of copies, and may add their digests as a header."""
    is_written = s.request in ("STREAM.CREATE", "STREAM.UPDATE")
    # a short window only accompanies a short ``max_age``
    return is_written and s.fields.get("sources") and s.fields.get("duplicate_window", 0) > 10**9


@RULES.add
def external_origin_of_a_full_stream(s: Situation) -> object:
    """This server holds the messages in flight, even if the origin removes them meanwhile."""
    is_external = any("external" in origin for origin in origins(s.fields))
    return is_external and s.fields.get("discard") == "new"


@RULES.add
def start_behind_messages_of_former_consumers(s: Situation) -> object:
    """A backup without consumers, or a change to ``interest``, leaves messages that none needs. If
    a new consumer starts behind them, the two servers remove them on different occasions."""
    starts_later = s.fields.get("config", {}).get("deliver_policy", "all") != "all"
    if not starts_later or s.config.get("retention") != "interest":
        return False
    backups = (step.messages[0] for step in s.view.steps if step.action == "back_up")
    is_bare = any(
        m.subject.endswith(f".{s.name}") and m.fields.get("no_consumers") for m in backups
    )
    is_restored = any((step.action, step.argument) == ("restore", s.name) for step in s.view.steps)
    return ((is_bare and is_restored) or s.has_new_retention(s.name)) and s.stream["state"][
        "messages"
    ]


@RULES.add
def last_message_that_was_removed(s: Situation) -> object:
    """For the last message of ``>``, nats-server looks at the last sequence alone."""
    state = s.stream["state"]
    asked = {m.header("Nats-Expected-Last-Subject-Sequence-Subject") for m in s.step.messages}
    is_asked = ">" in asked or s.fields.get("last_by_subj") == ">"
    return is_asked and state.get("last_seq") in state.get("deleted", ())


@RULES.add
def restart_of_counters_with_markers(s: Situation) -> object:
    """nats-server enables TTLs for the markers, and refuses this configuration when it reads it."""
    configs = [stream["config"] for stream in s.view.all_streams()] if s.restarts else ()
    return any(each.get("allow_msg_counter") and each["allow_msg_ttl"] for each in configs)


@RULES.add
def age_of_a_copy_that_never_expires(s: Situation) -> object:
    """In a stream that does not allow TTLs, nats-server ignores all of them but ``never``."""
    if s.request != "STREAM.UPDATE" or not s.step.until or s.name not in ("M", "X"):
        return False
    ttls = (message.header("Nats-TTL") or "" for step in s.view.steps for message in step.messages)
    return "never" in map(str.lower, ttls)


@RULES.add
def copy_from_beyond_the_end_with_interest(s: Situation) -> object:
    """nats-server keeps the messages before the start for the copy, which never gets them."""
    for origin in origins(s.fields):
        stream = s.view.streams("A" if "external" in origin else s.step.account).get(origin["name"])
        beyond = stream and origin.get("opt_start_seq", 0) > stream["state"]["last_seq"] + 1
        if stream and beyond and stream["config"]["retention"] == "interest":
            return True
    return False


@RULES.add
def sealed_with_features_that_exclude_it(s: Situation) -> object:
    """nats-server refuses the configuration that it shows for such a stream."""
    features = ("allow_msg_counter", "allow_msg_schedules", "subject_delete_marker_ttl")
    config = s.config if s.request == "STREAM.SNAPSHOT" else s.fields
    return config.get("sealed") and config.get("deny_purge") and any(map(config.get, features))
