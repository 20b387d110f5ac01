"""Generates requests about consumers, pull requests, subscriptions and acknowledgements."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from tests.oracle.choices import Choices, Values
from tests.oracle.steps import FUTURE, HOUR, PAST, SECOND, Message, Step, Until, api, request, send
from tests.oracle.view import Info

CONSUMER_FIELDS: Values = {
    "description": ["", "text"],
    "filter_subject": Choices.filter,
    "filter_subjects": Choices.filters,
    "ack_policy": ["none", "all", "explicit"],
    "ack_wait": [HOUR, 2 * HOUR],
    "max_deliver": [-1, 1, 2, 3],
    "backoff": [[HOUR], [HOUR, 2 * HOUR]],
    "replay_policy": ["instant", "instant", "original"],
    "rate_limit_bps": [0, 10**9],
    "sample_freq": ["", "100%"],
    "max_waiting": [1, 2],
    "max_ack_pending": [-1, 1, 2, 4],
    "headers_only": [True, False],
    "max_batch": [0, 2],
    "max_expires": [0, HOUR],
    "max_bytes": [0, 200],
    "inactive_threshold": [HOUR, 2 * HOUR],
    "num_replicas": [0, 1, 1, 3],
    "mem_storage": [True, False],
    "metadata": [{}, {"a": "b"}],
    "pause_until": [PAST, FUTURE],
}
_ONLY_PULL = ("max_waiting", "max_batch", "max_expires", "max_bytes")

_PULL_FIELDS: Values = {
    "max_bytes": [10, 150, 400],
    "expires": [HOUR, 2 * HOUR],
    "idle_heartbeat": [HOUR // 2],
    "no_wait": [True],
}
_PRIORITY_FIELDS: Values = {
    "group": ["g", "other"],
    "min_pending": [1, 3],
    "min_ack_pending": [1, 2],
    "id": ["<pin>", "wrong"],
    "priority": [0, 1, 5, 10],
}
_FIELDS_OF_POLICY = {
    "overflow": ("min_pending", "min_ack_pending"),
    "pinned_client": ("id",),
    "prioritized": ("priority",),
}
_ACKNOWLEDGEMENTS = (
    "", "+ACK", "+ACK", "+ACK", "+ACK", "-NAK", "-NAK", "-NAK", "+WPI", "+TERM", "+TERM why",
    f"-NAK {json.dumps({'delay': HOUR})}", "-NAK 1h", "+NXT", "+NXT 2", "+OK", "other",
)  # fmt: skip


def _is_push(consumer: Info) -> bool:
    return consumer["config"].get("deliver_subject", "").startswith("push.")


def _is_pull(consumer: Info) -> bool:
    return "deliver_subject" not in consumer["config"]


def _start(c: Choices) -> dict[str, Any]:
    return c.one(
        {"deliver_policy": c.one("all", "last", "new")},
        {"deliver_policy": "last_per_subject", "filter_subject": c.filter()},
        {"deliver_policy": "by_start_sequence", "opt_start_seq": c.seq()},
        {"deliver_policy": "by_start_time", "opt_start_time": c.time()},
    )


def _config(c: Choices) -> dict[str, Any]:
    config = {"ack_policy": c.one("explicit", "explicit", "explicit", "all", "none")}
    if c.stream["config"].get("retention") == "workqueue" and c.maybe(0.9):
        config = {"ack_policy": "explicit", "filter_subject": c.filter()}
    elif c.maybe(0.4):
        config |= _start(c)
    if c.maybe(0.35):
        config["deliver_subject"] = f"push.{c.number}"
        config |= {"deliver_group": "q"} if c.maybe(0.2) else {}
        config |= {"idle_heartbeat": HOUR, "flow_control": c.maybe(0.7)} if c.maybe(0.2) else {}
    elif c.maybe(0.2):
        config |= {"priority_policy": c.one(*_FIELDS_OF_POLICY), "priority_groups": ["g"]}
        config |= {"priority_timeout": HOUR} if config["priority_policy"] == "pinned_client" else {}
    return {"ack_wait": HOUR, **config, **_fields(c, config, 3)}


def _fields(c: Choices, config: Info, most: int) -> dict[str, Any]:
    """Some fields, which mostly fit the kind of the consumer."""
    unfit = _ONLY_PULL if "deliver_subject" in config else ("rate_limit_bps",)
    fields = c.fields(CONSUMER_FIELDS, most)
    return {name: value for name, value in fields.items() if name not in unfit or c.maybe(0.1)}


def _create(c: Choices, subject: str, config: Info, until: Until | None = None) -> Step:
    options = {"action": ["", "create", "update"], "pedantic": [True]}
    body = {"stream_name": c.name, "config": config, **c.fields(options, c.one(0, 0, 1))}
    identity = [f"Nats-Stream-Identity: {c.one('<identity>', '')}"] if c.maybe(0.03) else []
    return api(f"CONSUMER.{subject}", body, *identity, until=until)


def create(c: Choices) -> Iterator[Step]:
    config, name = _config(c), c.one("c", "d", "e")
    subject = f"CREATE.{c.name}.{name}"
    if c.maybe(0.75):
        config["durable_name"] = name
        subject = c.one(subject, subject, f"DURABLE.{subject}")
    elif c.maybe(0.6):
        config = {"name": name, "inactive_threshold": HOUR, **config}
    else:
        config, subject = {"inactive_threshold": HOUR, **config}, f"CREATE.{c.name}"
    if subject == f"CREATE.{c.name}.{name}" and "filter_subject" in config and c.maybe(0.5):
        subject += f".{config['filter_subject']}"
    yield _create(c, subject, config)
    if c.maybe(0.7):
        yield from _subscribe(c, config)


def _subscribe(c: Choices, config: Info) -> Iterator[Step]:
    """Subscribe to the subject of a push consumer if it was created."""
    subjects = {each["config"].get("deliver_subject") for each in c.stream["consumers"].values()}
    if config.get("deliver_subject", "") in subjects:
        yield Step("subscribe", argument=_subscription(config))


def watch(c: Choices) -> Iterator[Step]:
    """Start an ordered consumer, as clients do for the keys and the history of a bucket."""
    config = {
        "deliver_policy": c.one("last_per_subject", "last_per_subject", "all", "new"),
        "ack_policy": "none", "max_deliver": 1, "filter_subject": c.filter(),
        "flow_control": True, "idle_heartbeat": HOUR, "headers_only": c.maybe(0.4),
        "deliver_subject": f"push.{c.number}", "mem_storage": True, "inactive_threshold": HOUR,
    }  # fmt: skip
    yield _create(c, f"CREATE.{c.name}", config)
    yield from _subscribe(c, config)


def update(c: Choices) -> Iterator[Step]:
    name = c.consumer()
    config = c.consumer_config(name)
    if not config:
        return
    changes = _fields(c, config, 2)
    if c.maybe(0.5):
        field = c.one("filter_subject", "filter_subjects", "max_ack_pending", "max_deliver")
        changes[field] = c.value(CONSUMER_FIELDS[field])
    if changes.keys() & {"filter_subject", "filter_subjects"}:
        config = {key: value for key, value in config.items() if not key.startswith("filter_")}
    if "deliver_subject" in config and c.maybe(0.2):
        changes["deliver_subject"] = f"push.{c.number}"
    yield _create(c, f"CREATE.{c.name}.{name}", config | changes)


def abandon(c: Choices) -> Iterator[Step]:
    """Create a consumer that nobody uses, and wait until the server has deleted it."""
    config = {**_config(c), "name": "idle", "inactive_threshold": SECOND // 20}
    config.pop("pause_until", None)
    yield _create(c, f"CREATE.{c.name}.idle", config, Until((c.name, "consumers", "idle"), None))


def delete(c: Choices) -> Iterator[Step]:
    yield api(f"CONSUMER.DELETE.{c.name}.{c.consumer()}")


def manage(c: Choices) -> Iterator[Step]:
    name = f"{c.name}.{c.consumer()}"
    yield c.one(
        api(f"CONSUMER.PAUSE.{name}", {"pause_until": FUTURE}),
        api(f"CONSUMER.PAUSE.{name}", c.one(None, {"pause_until": PAST})),
        api(f"CONSUMER.RESET.{name}", c.one(None, {"seq": c.seq()})),
        api(f"CONSUMER.RESET.{name}", c.one(None, {"seq": c.seq()})),
        api(f"CONSUMER.UNPIN.{name}", {"group": c.one("g", "g", "other")}),
    )


def inquire(c: Choices) -> Iterator[Step]:
    name = f"{c.name}.{c.consumer()}"
    yield c.one(
        api(f"CONSUMER.INFO.{name}"),
        api(f"CONSUMER.{c.one('NAMES', 'LIST')}.{c.name}", {"offset": c.one(0, 0, 1, 9)}),
        api(f"CONSUMER.LEADER.STEPDOWN.{name}"),
    )


def _pull_body(c: Choices, config: Info) -> dict[str, Any]:
    body = {"batch": c.one(1, 1, 2, 3, 10), **c.fields(_PULL_FIELDS, 2)}
    if c.maybe(0.4):
        body["no_wait"] = True
    if policy := config.get("priority_policy"):
        body["group"] = "g"
        body |= {n: c.value(_PRIORITY_FIELDS[n]) for n in _FIELDS_OF_POLICY[policy] if c.maybe(0.6)}
    return body | c.fields(_PRIORITY_FIELDS, c.maybe(0.1))


def pull(c: Choices) -> Iterator[Step]:
    name = c.consumer(_is_pull)
    if name not in c.stream["consumers"] and c.maybe(0.9):
        yield from create(c)
        return
    body = c.one("", "2") if c.maybe(0.15) else _pull_body(c, c.consumer_config(name))
    number = c.number
    yield send(request(f"CONSUMER.MSG.NEXT.{c.name}.{name}", body)._replace(answered=False))
    if c.maybe(0.08):
        yield Step("leave", argument=number)


def short_pull(c: Choices) -> Iterator[Step]:
    """Send a pull request that expires soon, and wait for that."""
    name = c.consumer(_is_pull)
    consumer = c.stream["consumers"].get(name)
    if consumer and not consumer["num_waiting"]:
        body = _pull_body(c, consumer["config"]) | {"expires": SECOND // 5, "idle_heartbeat": 0}
        ended = Until((c.name, "consumers", name, "num_waiting"), 0)
        yield api(f"CONSUMER.MSG.NEXT.{c.name}.{name}", body, until=ended)


def _subscription(config: Info) -> str:
    return f"{config['deliver_subject']} {config.get('deliver_group', '')}".rstrip()


def listen(c: Choices) -> Iterator[Step]:
    """Subscribe to the subject of a push consumer, or unsubscribe."""
    config = c.consumer_config(c.consumer(_is_push))
    if "deliver_subject" in config:
        listening = (c.account, _subscription(config)) in c.view.subscriptions
        yield Step("unsubscribe" if listening else "subscribe", argument=_subscription(config))


def _consumer_of(c: Choices, placeholder: str) -> Info:
    stream, name, _ = placeholder.removeprefix("<ack ").split(".")
    return c.streams.get(stream, {}).get("consumers", {}).get(name, {})


def time_out(c: Choices) -> Iterator[Step]:
    """Let a new consumer deliver one message again and again, until ``max_deliver`` is reached."""
    waits = c.one({"ack_wait": SECOND // 20}, {"backoff": [SECOND // 20, SECOND // 10]})
    subject = c.subject()
    config = {
        "durable_name": "impatient", "ack_policy": "explicit", "deliver_policy": "last",
        "filter_subject": subject, "max_deliver": 3, **waits,
    }  # fmt: skip
    if subject in c.stream["state"].get("subjects", ()):
        yield _create(c, f"CREATE.{c.name}.impatient", config)
    if "impatient" in c.stream["consumers"]:
        given_up = Until((c.name, "consumers", "impatient", "num_ack_pending"), 0)
        yield api(f"CONSUMER.MSG.NEXT.{c.name}.impatient", "3", until=given_up)
        yield api(f"CONSUMER.DELETE.{c.name}.impatient")


def acknowledge(c: Choices) -> Iterator[Step]:
    for _ in range(c.one(1, 1, 2, 3)):
        deliveries = sorted(set(c.view.deliveries[c.account][-c.one(2, 6, 30) :]))
        if c.maybe(0.9):
            deliveries = [
                each for each in deliveries if _consumer_of(c, each).get("num_ack_pending")
            ]
        if not deliveries:
            yield from pull(c)
            return
        body = c.one(*_ACKNOWLEDGEMENTS)
        reply = None if body in ("", "+ACK") and c.maybe(0.3) else ""
        yield send(Message(c.one(*deliveries), body, reply=reply, answered=False))
