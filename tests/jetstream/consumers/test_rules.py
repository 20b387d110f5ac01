"""The rules for a consumer's configuration, and for updates of it."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.rules import check_consumer, check_consumer_update
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.jetstream.streams.rules import check_stream
from pubsub.values.jetstream import NO_LIMITS, JetStreamLimits
from tests.support.finished import finished

_SECOND = 10**9
_PUSH = {"deliver_subject": "d"}


def _check(
    stream: dict[str, Any] | None = None,
    limits: JetStreamLimits = NO_LIMITS,
    server: ServerLimits | None = None,
    pedantic: bool = False,
    **fields: Any,
) -> ConsumerConfig:
    server = server or ServerLimits()
    wanted = StreamConfig.from_json({"name": "S", "subjects": ["s.>"], **(stream or {})})
    config = ConsumerConfig.from_json(fields)
    owner = finished(check_stream(wanted, NO_LIMITS, ServerLimits()))
    return finished(check_consumer(config, owner, limits, server, pedantic=pedantic))


def test_defaults_are_filled_in() -> None:
    config = _check(ack_policy="explicit")
    assert (config.ack_wait, config.max_deliver) == (30 * _SECOND, -1)
    assert (config.max_waiting, config.max_ack_pending) == (512, 1000)
    assert _check(ack_policy="all", backoff=[5, 6]).ack_wait == 5
    assert _check().max_ack_pending == 0
    assert _check(**_PUSH).max_waiting == 0


def test_limits_are_defaults() -> None:
    stream = {"consumer_limits": {"max_ack_pending": 7, "inactive_threshold": 8}}
    config = _check(stream, ack_policy="explicit")
    assert (config.max_ack_pending, config.inactive_threshold) == (7, 8)
    assert _check(limits=JetStreamLimits(max_ack_pending=9), ack_policy="all").max_ack_pending == 9
    assert _check(server=ServerLimits(max_request_batch=3)).max_batch == 3


@pytest.mark.parametrize(
    ("fields", "number"),
    [
        ({"name": "a.b"}, 10052),
        ({"durable_name": "a b"}, 10052),
        ({"num_replicas": 2}, 10126),
        ({"num_replicas": -1}, 10133),
        ({"backoff": [-1]}, 10184),
        ({"ack_wait": -1}, 10183),
        ({"backoff": [1, 2], "max_deliver": 1}, 10116),
        ({"description": "x" * 4097}, 10107),
        ({"deliver_subject": "d.*"}, 10079),
        ({"deliver_subject": "d..x"}, 10112),
        ({"deliver_subject": "$JS.API.x"}, 10112),
        ({"deliver_subject": "$JS.hub.API.x"}, 10112),
        ({"deliver_subject": "s.x"}, 10081),
        ({**_PUSH, "max_waiting": 1}, 10080),
        ({**_PUSH, "max_ack_pending": 1}, 10082),
        ({**_PUSH, "idle_heartbeat": 1}, 10083),
        ({"rate_limit_bps": 1}, 10086),
        ({"idle_heartbeat": _SECOND}, 10088),
        ({"flow_control": True}, 10089),
        ({"max_expires": 1}, 10115),
        ({"direct": True}, 10090),
        ({**_PUSH, "direct": True, "durable_name": "x"}, 10091),
        ({"filter_subject": "a", "filter_subjects": ["b"]}, 10136),
        ({"filter_subjects": [""]}, 10139),
        ({"filter_subject": "a..b"}, 10052),
        ({"filter_subjects": ["a.*", "a.b"]}, 10138),
        ({"opt_start_seq": 1}, 10094),
        ({"deliver_policy": "by_start_sequence"}, 10094),
        ({"deliver_policy": "last_per_subject"}, 10094),
        ({"sample_freq": "x"}, 10095),
        ({**_PUSH, "flow_control": True}, 10108),
        ({"name": "a", "durable_name": "b"}, 10132),
        ({"metadata": {"a": "x" * 131_072}}, 10135),
        ({"priority_groups": ["g"]}, 10196),
        ({"priority_timeout": 1}, 10197),
        ({"priority_policy": "overflow"}, 10159),
        ({"priority_policy": "overflow", "priority_groups": [""]}, 10161),
        ({"priority_policy": "overflow", "priority_groups": ["a b"]}, 10162),
        ({**_PUSH, "priority_policy": "overflow", "priority_groups": ["g"]}, 10178),
        ({"ack_policy": "flow_control"}, 10218),
        ({**_PUSH, "ack_policy": "flow_control", "max_ack_pending": -1}, 10220),
        ({**_PUSH, "ack_policy": "flow_control", "ack_wait": 1}, 10221),
        ({**_PUSH, "ack_policy": "flow_control", "max_deliver": 1}, 10222),
        ({**_PUSH, "ack_policy": "flow_control", "idle_heartbeat": _SECOND - 1}, 10052),
        ({**_PUSH, "ack_policy": "flow_control", "idle_heartbeat": 60 * _SECOND + 1}, 10052),
    ],
)
def test_a_broken_rule_has_its_number(fields: dict[str, Any], number: int) -> None:
    with pytest.raises(ApiError) as caught:
        _check(**fields)
    assert caught.value.problem.number == number


def test_the_heartbeat_of_flow_controlled_acknowledgements_can_be_chosen() -> None:
    for given, used in ((0, 1), (1, 1), (60, 60)):
        config = _check(**_PUSH, ack_policy="flow_control", idle_heartbeat=given * _SECOND)
        assert config.idle_heartbeat == used * _SECOND


def test_the_limits_of_server_account_and_stream() -> None:
    for fields, number in (
        ({"server": ServerLimits(max_ack_pending=5)}, 10121),
        ({"limits": JetStreamLimits(max_ack_pending=5)}, 10121),
        ({"stream": {"consumer_limits": {"max_ack_pending": 5}}}, 10121),
        (
            {"stream": {"consumer_limits": {"inactive_threshold": 5}}, "inactive_threshold": 6},
            10153,
        ),
        ({"server": ServerLimits(max_request_batch=5), "max_batch": 6}, 10125),
    ):
        with pytest.raises(ApiError) as caught:
            _check(ack_policy="explicit", max_ack_pending=6 if number == 10121 else 0, **fields)
        assert caught.value.problem.number == number


def test_pedantic_requests_are_not_changed_silently() -> None:
    for fields in ({"max_deliver": -2}, {"max_waiting": -1}, {"backoff": [5], "ack_wait": 4}):
        with pytest.raises(ApiError) as caught:
            _check(pedantic=True, **fields)
        assert caught.value.problem.number == 10157


@pytest.mark.parametrize(
    ("before", "after", "text"),
    [
        ({}, {"deliver_policy": "new"}, "deliver policy can not be updated"),
        ({}, {"mem_storage": True}, "storage type can not be updated"),
        ({}, {"ack_policy": "all"}, "ack policy can not be updated"),
        ({}, {"replay_policy": "original"}, "replay policy can not be updated"),
        ({}, {"max_waiting": 5}, "max waiting can not be updated"),
        ({}, _PUSH, "can not update pull consumer to push based"),
        (_PUSH, {}, "can not update push consumer to pull based"),
        (_PUSH, {"deliver_subject": "e"}, "consumer name already in use"),
    ],
)
def test_some_fields_cannot_be_updated(
    before: dict[str, Any], after: dict[str, Any], text: str
) -> None:
    old, new = ConsumerConfig.from_json(before), ConsumerConfig.from_json(after)
    with pytest.raises(ApiError) as caught:
        check_consumer_update(old, new, lambda subject: True)
    assert caught.value.text == text


def test_deliver_subject_can_change_while_it_has_no_subscriptions() -> None:
    old, new = ConsumerConfig(deliver_subject="d"), ConsumerConfig(deliver_subject="e")
    check_consumer_update(old, new, lambda subject: False)
