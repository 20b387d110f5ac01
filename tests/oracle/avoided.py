"""Steps that are left out, because nats-server is wrong or not deterministic there.

The docstring of each rule is its reason. The rules also apply while a history is shrunk.
"""

from __future__ import annotations

from collections.abc import Callable

from tests.oracle.situation import Situation, matches
from tests.oracle.view import origins

Rule = Callable[[Situation], object]
RULES: list[Rule] = []


def rule(function: Rule) -> Rule:
    RULES.append(function)
    return function


def is_avoided(situation: Situation) -> bool:
    return any(applies(situation) for applies in RULES)


@rule
def several_messages_for_a_reader(s: Situation) -> object:
    """Delivery runs beside storing: the pending count of a delivery, and whether limits remove a
    message first, depend on which is faster."""
    several = len(s.step.messages) > 1 or s.message.header("Nats-Batch-Commit") or s.step.until
    return s.request == "PUBLISH" and several and s.has_readers


@rule
def reset_of_a_missing_consumer(s: Situation) -> object:
    """nats-server does not answer."""
    return s.request == "CONSUMER.RESET" and not s.consumer


@rule
def missing_origin(s: Situation) -> object:
    """A copy notices only after 10 seconds or more that its origin has come or gone."""
    if s.request in ("STREAM.CREATE", "STREAM.UPDATE"):
        for origin in origins(s.fields):
            account = "A" if "external" in origin else s.step.account
            if origin["name"] not in s.view.streams(account):
                return True
    return s.request == "STREAM.DELETE" and s.copies


@rule
def crash_with_deliveries(s: Situation) -> object:
    """Our server may repeat deliveries after a crash; nats-server is stopped in order."""
    return s.request == "crash" and any(
        c["delivered"]["consumer_seq"] for c in s.view.all_consumers()
    )


@rule
def restart_beyond_limits(s: Situation) -> object:
    """At its start, nats-server leaves out streams and consumers that a lowered limit forbids."""
    if s.request == "grant" and s.grant is None:
        return s.step.argument
    if s.request not in ("restart", "crash"):
        return False
    latest = {step.account: step for step in s.view.steps if step.action == "grant"}
    return any(
        int(stream["created"][6:-1]) < step.number
        for account, step in latest.items()
        if step.argument
        for stream in s.view.streams(account).values()
    )


@rule
def new_filter_for_a_reader(s: Situation) -> object:
    """nats-server delivers what a new filter selects only after something wakes the consumer. With
    ``last_per_subject``, it goes on delivering what the old filter has selected."""
    old, new = s.consumer.get("config", {}), s.fields.get("config", {})
    waits = s.consumer.get("num_waiting") or s.consumer.get("push_bound")
    changes = new and any(old.get(n) != new.get(n) for n in ("filter_subject", "filter_subjects"))
    return changes and (waits or old.get("deliver_policy") == "last_per_subject")


@rule
def pinning_without_a_group(s: Situation) -> object:
    """nats-server answers a pull request that is not JSON with an empty pin id."""
    pins = s.consumer.get("config", {}).get("priority_policy") == "pinned_client"
    plain = s.request == "CONSUMER.MSG.NEXT" and not s.fields
    return pins and (plain or s.message.body.startswith("+NXT"))


@rule
def update_without_the_durable_name(s: Situation) -> object:
    """nats-server makes the consumer ephemeral, and deletes it soon."""
    config = s.fields.get("config")
    return config and "durable_name" in s.consumer.get("config", {}).keys() - config.keys()


@rule
def raised_first_seq(s: Situation) -> object:
    """nats-server accepts the update, then loses all messages at a restart and cannot restore."""
    first = max(s.stream["state"].get("first_seq", 0), 1)
    return s.request == "STREAM.UPDATE" and s.config and s.fields.get("first_seq", 0) > first


@rule
def ack_all_of_a_removed_message(s: Situation) -> object:
    """nats-server applies it to the consumer, but not to the state that it reports and stores."""
    if s.request != "ACK" or s.consumer.get("config", {}).get("ack_policy") != "all":
        return False
    return s.view.next_match(s.step.account, s.name, ">", s.acknowledged) != s.acknowledged


@rule
def change_of_tier(s: Situation) -> object:
    """nats-server leaves existing streams in the tier that the JWT does not have any more."""
    if s.request != "grant" or not s.view.streams(s.step.account):
        return False
    grants = (s.step.argument, s.grant)
    return None not in grants and grants[0].get("tiered") != grants[1].get("tiered")


@rule
def page_of_generated_names(s: Situation) -> object:
    """The order of generated names is random."""
    generated = any(name.startswith("<") for name in s.stream["consumers"])
    return s.request in ("CONSUMER.NAMES", "CONSUMER.LIST") and s.fields.get("offset") and generated


@rule
def direct_get_with_a_mirror(s: Situation) -> object:
    """The origin or its mirror answers, by chance; in nats-server even a former mirror."""
    requests = (step.messages[0] for step in s.view.steps if step.messages)
    mirrors = (each.fields.get("mirror") or {} for each in requests if "mirror" in each.body)
    return s.request == "DIRECT.GET" and any(mirror.get("name") == s.name for mirror in mirrors)


@rule
def restart_with_a_durable_copy(s: Situation) -> object:
    """nats-server needs more than 10 seconds to continue, and may lose messages of the origin."""
    policies = (consumer["config"]["ack_policy"] for consumer in s.view.all_consumers())
    return s.restarts and "flow_control" in policies


@rule
def last_id_in_a_fast_batch(s: Situation) -> object:
    """nats-server reports a mismatch as a failure of its store."""
    return s.message.reply and s.message.header("Nats-Expected-Last-Msg-Id")


@rule
def removal_of_all_filters(s: Situation) -> object:
    """nats-server does not notify the consumer of new and removed messages any more."""
    old, new = s.consumer.get("config", {}), s.fields.get("config")
    filters = {"filter_subject", "filter_subjects"}
    return new and filters & old.keys() and not filters & new.keys()


@rule
def two_ways_for_a_message(s: Situation) -> object:
    """If two sources of a stream get the same message, or it is its own, the order is random."""
    names = [origin["name"] for origin in origins(s.fields)]
    return s.name in names or (
        len(names) > 1 and (len(set(names)) < len(names) or {"M", "X"} & set(names))
    )


@rule
def start_beyond_the_end_with_interest(s: Situation) -> object:
    """nats-server keeps the messages before the start for the consumer, which never gets them."""
    start = s.fields.get("config", {}).get("opt_start_seq") or s.fields.get("seq", 0)
    beyond = s.request.startswith("CONSUMER") and start > s.stream["state"].get("last_seq", 0) + 1
    return beyond and s.config.get("retention") != "limits"


@rule
def progress_of_a_rejected_message(s: Situation) -> object:
    """nats-server delivers it again all the same; our server waits for the worker."""
    return s.message.body == "+WPI" and s.message.subject in s.view.awaited_redeliveries()


@rule
def backup_with_a_floor_below_the_stream(s: Situation) -> object:
    """nats-server restores such a consumer without its progress."""
    return s.request == "STREAM.SNAPSHOT" and any(
        each["delivered"]["consumer_seq"]
        and each["ack_floor"]["stream_seq"] < s.stream["state"]["first_seq"] - 1
        for each in s.stream["consumers"].values()
    )


@rule
def new_queue_group(s: Situation) -> object:
    """nats-server accepts the update, but goes on waiting for subscribers of the old group."""
    old, new = s.consumer.get("config"), s.fields.get("config")
    return old and new and old.get("deliver_group") != new.get("deliver_group")


@rule
def last_messages_up_to_a_future_sequence(s: Situation) -> object:
    """The file store of nats-server finds none."""
    return s.fields.get("up_to_seq", 0) > s.stream["state"].get("last_seq", 0)


@rule
def new_retention_without_acknowledgements(s: Situation) -> object:
    """nats-server goes on with the old policy for consumers with the ack policy ``none``."""
    changes = s.request == "STREAM.UPDATE" and s.fields.get("retention") != s.config.get(
        "retention"
    )
    policies = (each["config"]["ack_policy"] for each in s.stream["consumers"].values())
    return changes and (s.copies or "none" in policies)


@rule
def removal_for_a_blocked_reader(s: Situation) -> object:
    """If a purge frees a consumer from ``max_ack_pending``, nats-server does not wake it; if a
    limit does, the next delivery races with the count of the new message."""
    removes = s.request == "STREAM.PURGE" or (s.request == "PUBLISH" and s.may_free)
    return removes and any(
        (each["num_waiting"] or each.get("push_bound"))
        and 0 < each["config"].get("max_ack_pending", 0) <= each["num_ack_pending"]
        for stream in (s.stream, *s.copies)
        for each in stream["consumers"].values()
    )


@rule
def invalid_ttl_without_interest(s: Situation) -> object:
    """nats-server acknowledges the message if no consumer needs it."""
    invalid = any(message.header("Nats-TTL") in ("0", "1ms", "x") for message in s.step.messages)
    return invalid and s.config.get("retention") == "interest"


@rule
def pinning_with_max_bytes(s: Situation) -> object:
    """If the message is too large, nats-server announces a pin that it takes back at once."""
    pins = s.consumer.get("config", {}).get("priority_policy") == "pinned_client"
    return pins and s.fields.get("max_bytes")


@rule
def restart_with_a_rejected_message(s: Situation) -> object:
    """nats-server forgets that it is due, and waits for ``ack_wait``."""
    if not s.restarts and s.request != "STREAM.SNAPSHOT":
        return False
    awaited = " ".join(s.view.awaited_redeliveries())
    consumers = (each for each in s.view.all_consumers() if each["num_ack_pending"])
    return any(f"<ack {each['stream_name']}.{each['name']}." in awaited for each in consumers)


@rule
def restart_with_a_position_beyond_the_end(s: Situation) -> object:
    """nats-server moves the consumer back, and delivers messages before its start."""
    return (s.restarts or s.request == "STREAM.SNAPSHOT") and any(
        each["delivered"]["stream_seq"] > stream["state"]["last_seq"]
        for stream in s.view.all_streams()
        for each in stream["consumers"].values()
    )


@rule
def last_per_subject_with_foreign_subjects(s: Situation) -> object:
    """If the filter is the subject of the stream, nats-server also selects messages with others."""
    config = s.fields.get("config") or s.consumer.get("config", {})
    subject = config.get("filter_subject", "")
    return (
        config.get("deliver_policy") == "last_per_subject"
        and s.request.endswith(("CREATE", "RESET"))
        and subject in s.config.get("subjects", ())
        and not all(matches(subject, each) for each in s.stream["state"].get("subjects", ()))
    )


@rule
def selected_message_without_a_taker(s: Situation) -> object:
    """With ``last_per_subject``, nats-server miscounts a message that no request can take."""
    config = s.consumer.get("config", {})
    choosy = {"max_bytes", "min_pending", "min_ack_pending", "id"} & s.fields.keys()
    return choosy and config.get("deliver_policy") == "last_per_subject"


@rule
def purge_beyond_the_end_of_a_mirror(s: Situation) -> object:
    """The mirror of nats-server stops copying for a while."""
    beyond = s.fields.get("seq", 0) > s.stream["state"].get("last_seq", 0) + 1
    return s.request == "STREAM.PURGE" and "mirror" in s.config and beyond


@rule
def new_source_for_a_reader(s: Situation) -> object:
    """Delivery runs beside the copying of a backlog, so its pending counts depend on chance."""
    is_new = any(origin not in origins(s.config) for origin in origins(s.fields))
    return s.request == "STREAM.UPDATE" and is_new and s.has_readers
