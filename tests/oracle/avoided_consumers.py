"""Steps about consumers that are left out. See :class:`Rules`."""

from __future__ import annotations

from tests.oracle.situation import Rules, Situation, matches
from tests.oracle.view import filters

RULES = Rules()


@RULES.add
def several_messages_for_a_reader(s: Situation) -> object:
    """Delivery runs beside storing: the pending count of a delivery, and whether limits remove a
    message first, depend on which is faster."""
    several = len(s.step.messages) > 1 or s.message.header("Nats-Batch-Commit") or s.step.until
    return s.request == "PUBLISH" and several and s.has_readers


@RULES.add
def reset_of_a_missing_consumer(s: Situation) -> object:
    """nats-server does not answer."""
    return s.request == "CONSUMER.RESET" and not s.consumer


@RULES.add
def crash_with_deliveries(s: Situation) -> object:
    """Our server may repeat deliveries after a crash; nats-server is stopped in order."""
    return s.request == "crash" and any(
        c["delivered"]["consumer_seq"] for c in s.view.all_consumers()
    )


@RULES.add
def new_filter_for_a_reader(s: Situation) -> object:
    """nats-server delivers what a new filter selects only after something wakes the consumer. With
    ``last_per_subject``, it goes on delivering what the old filter has selected."""
    old, new = s.consumer.get("config", {}), s.fields.get("config", {})
    waits = s.consumer.get("num_waiting") or s.consumer.get("push_bound")
    changes = new and any(old.get(n) != new.get(n) for n in ("filter_subject", "filter_subjects"))
    return changes and (waits or old.get("deliver_policy") == "last_per_subject")


@RULES.add
def new_filter_for_passed_jobs(s: Situation) -> object:
    """nats-server does not deliver the earlier jobs of a work queue that a new filter selects."""
    old, new = s.consumer.get("config"), s.fields.get("config")
    if not (old and new) or s.config.get("retention") != "workqueue":
        return False
    return any(
        any(matches(each, subject) for each in filters(new))
        and not any(matches(each, subject) for each in filters(old))
        for subject in s.stream["state"].get("subjects", ())
    )


@RULES.add
def pinning_without_a_group(s: Situation) -> object:
    """nats-server answers a pull request that is not JSON with an empty pin id."""
    pins = s.consumer.get("config", {}).get("priority_policy") == "pinned_client"
    plain = s.request == "CONSUMER.MSG.NEXT" and not s.fields
    return pins and (plain or s.message.body.startswith("+NXT"))


@RULES.add
def update_without_the_durable_name(s: Situation) -> object:
    """nats-server makes the consumer ephemeral, and deletes it soon."""
    config = s.fields.get("config")
    return config and "durable_name" in s.consumer.get("config", {}).keys() - config.keys()


@RULES.add
def ack_all_of_a_removed_message(s: Situation) -> object:
    """nats-server applies it to the consumer, but not to the state that it reports and stores."""
    if s.request != "ACK" or s.consumer.get("config", {}).get("ack_policy") != "all":
        return False
    return s.view.next_match(s.step.account, s.name, ">", s.acknowledged) != s.acknowledged


@RULES.add
def page_of_generated_names(s: Situation) -> object:
    """The order of generated names is random."""
    generated = any(name.startswith("<") for name in s.stream["consumers"])
    return s.request in ("CONSUMER.NAMES", "CONSUMER.LIST") and s.fields.get("offset") and generated


@RULES.add
def removal_of_all_filters(s: Situation) -> object:
    """nats-server does not notify the consumer of new and removed messages any more."""
    old, new = s.consumer.get("config", {}), s.fields.get("config")
    filters = {"filter_subject", "filter_subjects"}
    return new and filters & old.keys() and not filters & new.keys()


@RULES.add
def start_beyond_the_end_with_interest(s: Situation) -> object:
    """nats-server keeps the messages before the start for the consumer, which never gets them."""
    start = s.fields.get("config", {}).get("opt_start_seq") or s.fields.get("seq", 0)
    beyond = s.request.startswith("CONSUMER") and start > s.stream["state"].get("last_seq", 0) + 1
    return beyond and s.config.get("retention") != "limits"


@RULES.add
def reset_to_the_last_messages_with_interest(s: Situation) -> object:
    """nats-server keeps the older messages of each subject for the consumer, which never gets
    them, until its floor has passed them."""
    policy = s.consumer.get("config", {}).get("deliver_policy")
    has_older = any(count > 1 for count in s.stream["state"].get("subjects", {}).values())
    is_reset = s.request == "CONSUMER.RESET" and policy == "last_per_subject"
    return is_reset and has_older and s.config["retention"] == "interest"


@RULES.add
def progress_of_a_rejected_message(s: Situation) -> object:
    """nats-server delivers it again all the same; our server waits for the worker."""
    return s.message.body == "+WPI" and s.message.subject in s.view.awaited_redeliveries()


@RULES.add
def new_queue_group(s: Situation) -> object:
    """nats-server accepts the update, but goes on waiting for subscribers of the old group."""
    old, new = s.consumer.get("config"), s.fields.get("config")
    return old and new and old.get("deliver_group") != new.get("deliver_group")


@RULES.add
def removal_for_a_blocked_reader(s: Situation) -> object:
    """If a purge frees a consumer from ``max_ack_pending``, nats-server does not wake it; if a
    limit does, the next delivery races with the count of the new message, or with more removals."""
    limits = ("max_msgs", "max_bytes", "max_msgs_per_subject", "max_age")
    lowers = s.request == "STREAM.UPDATE" and any(
        0 < s.fields.get(limit, 0) != s.config.get(limit) for limit in limits
    )
    removes = lowers or s.request == "STREAM.PURGE" or (s.request == "PUBLISH" and s.may_free)
    return removes and any(
        (each["num_waiting"] or each.get("push_bound"))
        and 0 < each["config"].get("max_ack_pending", 0) <= each["num_ack_pending"]
        for stream in (s.stream, *s.copies)
        for each in stream["consumers"].values()
    )


@RULES.add
def short_request_for_a_replay(s: Situation) -> object:
    """Whether the messages come before it expires depends on the time between earlier steps."""
    is_paced = s.consumer.get("config", {}).get("replay_policy") == "original"
    is_short = s.request == "CONSUMER.MSG.NEXT" and s.step.until
    return is_paced and is_short and s.consumer["num_pending"]


@RULES.add
def pinning_with_max_bytes(s: Situation) -> object:
    """If the message is too large, nats-server announces a pin that it takes back at once."""
    pins = s.consumer.get("config", {}).get("priority_policy") == "pinned_client"
    return pins and s.fields.get("max_bytes")


@RULES.add
def restart_with_a_rejected_message(s: Situation) -> object:
    """nats-server forgets that it is due, and waits for ``ack_wait``."""
    if not s.restarts and s.request != "STREAM.SNAPSHOT":
        return False
    awaited = " ".join(s.view.awaited_redeliveries())
    consumers = (each for each in s.view.all_consumers() if each["num_ack_pending"])
    return any(f"<ack {each['stream_name']}.{each['name']}." in awaited for each in consumers)


@RULES.add
def restart_with_a_position_beyond_the_end(s: Situation) -> object:
    """nats-server moves the consumer back, and delivers messages before its start."""
    return (s.restarts or s.request == "STREAM.SNAPSHOT") and any(
        each["delivered"]["stream_seq"] > stream["state"]["last_seq"]
        for stream in s.view.all_streams()
        for each in stream["consumers"].values()
    )


@RULES.add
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


@RULES.add
def selected_message_without_a_taker(s: Situation) -> object:
    """With ``last_per_subject``, nats-server miscounts a message that no request can take."""
    config = s.consumer.get("config", {})
    choosy = {"max_bytes", "min_pending", "min_ack_pending", "id"} & s.fields.keys()
    return choosy and config.get("deliver_policy") == "last_per_subject"


@RULES.add
def new_priority_policy(s: Situation) -> object:
    """nats-server serves the requests that the old policy held back only when something wakes the
    consumer. It keeps a pin, for which nobody can ask any more, and gives an empty pin id to a
    request from before ``pinned_client``."""
    old, new = s.consumer.get("config"), s.fields.get("config")
    if not old or not new or old.get("priority_policy") == new.get("priority_policy"):
        return False
    is_pinned = any("pinned_client_id" in each for each in s.consumer.get("priority_groups", ()))
    holds_back = old.get("priority_policy") == "overflow"
    pins = new.get("priority_policy") == "pinned_client"
    return is_pinned or ((holds_back or pins) and s.consumer["num_waiting"])


@RULES.add
def removal_of_sample_freq(s: Situation) -> object:
    """nats-server accepts the update, but goes on sampling."""
    old, new = s.consumer.get("config", {}), s.fields.get("config")
    return new and old.get("sample_freq") and not new.get("sample_freq")


@RULES.add
def ack_between_selected_messages(s: Situation) -> object:
    """nats-server confirms it if it has searched past the message, which its state does not show.
    The delivery was before a reset, or by an earlier consumer of that name."""
    if s.request != "ACK" or not s.consumer:
        return False
    position = s.consumer["delivered"]["stream_seq"]
    following = s.view.selected(s.step.account, s.name, s.consumer["config"], position)
    return position < s.acknowledged < next(following, 2**64)


@RULES.add
def purge_across_a_filter(s: Situation) -> object:
    """nats-server tells a consumer of a purge only if one of their filters includes the other, so
    the messages stay pending."""
    purged = s.request == "STREAM.PURGE" and s.fields.get("filter")
    subjects = [
        each for each in s.stream["state"].get("subjects", ()) if matches(purged or "", each)
    ]
    return any(
        any(matches(own, subject) for own in filters(each["config"]) for subject in subjects)
        and not any(
            _includes(own, purged) or _includes(purged, own) for own in filters(each["config"])
        )
        for each in s.stream["consumers"].values()
        if each["num_ack_pending"]
    )


@RULES.add
def purge_of_a_new_filter(s: Situation) -> object:
    """nats-server also forgets the pending messages of the old filter, although they exist."""
    purged = [m.subject for m in s.step.messages if m.header("Nats-Rollup")]
    if s.request == "STREAM.PURGE" and s.fields.get("filter"):
        purged = [s.fields["filter"]]
    return any(
        all(_includes(subject, own) for own in filters(each["config"]))
        and s.has_new_filter(f"state.{s.step.account}.{s.name}.consumers.{name}")
        for name, each in s.stream["consumers"].items()
        if each["num_ack_pending"]
        for subject in purged
    )


def _includes(wide: str, narrow: str) -> bool:
    return matches(wide, narrow) and (wide.endswith(">") or not narrow.endswith(">"))


@RULES.add
def update_to_a_durable_without_a_threshold(s: Situation) -> object:
    """nats-server takes the default threshold of ephemeral consumers, and deletes it soon."""
    old, new = s.consumer.get("config"), s.fields.get("config", {})
    is_promoted = old and "durable_name" not in old and "durable_name" in new
    return is_promoted and not new.get("inactive_threshold")


@RULES.add
def reset_of_ack_all_after_a_new_filter(s: Situation) -> object:
    """nats-server counts all pending messages as to be delivered, even those of the old filter."""
    if s.request != "CONSUMER.RESET" or not s.consumer.get("num_ack_pending"):
        return False
    path = f"state.{s.step.account}.{s.name}.consumers.{s.consumer_name}"
    return s.consumer["config"]["ack_policy"] == "all" and s.has_new_filter(path)
