"""The rules for a stream's configuration, and for updates of it."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.jetstream.streams.rules import check_stream, check_update
from pubsub.values.jetstream import NO_LIMITS, JetStreamLimits
from tests.support.finished import finished

_SECOND = 10**9


def _check(
    limits: JetStreamLimits = NO_LIMITS, pedantic: bool = False, **fields: Any
) -> StreamConfig:
    config = StreamConfig.from_json({"name": "S", "subjects": ["a.>"], **fields})
    return finished(check_stream(config, limits, ServerLimits(), pedantic=pedantic))


def _refusal(**fields: Any) -> tuple[int, str]:
    with pytest.raises(ApiError) as caught:
        _check(**fields)
    return caught.value.problem.number, caught.value.text


def test_defaults_are_filled_in() -> None:
    config = _check(max_msgs=-5, max_bytes=0)
    assert (config.max_msgs, config.max_bytes, config.max_msg_size) == (-1, -1, -1)
    assert config.num_replicas == 1
    assert config.duplicate_window == 120 * _SECOND
    assert _check(subjects=None).subjects == ("S",)
    assert _check(max_age=_SECOND).duplicate_window == _SECOND


@pytest.mark.parametrize(
    ("fields", "number", "text"),
    [
        (
            {"name": "a.b"},
            10052,
            "stream name is required and can not contain '.', '*', '>', '\\', '/'",
        ),
        ({"name": "x" * 256}, 10052, "stream name is too long, maximum allowed is 255"),
        (
            {"description": "x" * 4097},
            10052,
            "stream description is too long, maximum allowed is 4096",
        ),
        (
            {"metadata": {"a": "x" * 131_072}},
            10052,
            "stream metadata exceeds maximum size of 131072 bytes",
        ),
        ({"num_replicas": 6}, 10052, "maximum replicas is 5"),
        ({"num_replicas": -1}, 10133, "replicas count cannot be negative"),
        ({"max_age": -1}, 10052, "max age can not be negative"),
        ({"max_age": 1}, 10052, "max age needs to be >= 100ms"),
        ({"first_seq": 2**63}, 10052, "first sequence must not exceed 4611686018427387904"),
        ({"duplicate_window": -1}, 10052, "duplicates window can not be negative"),
        ({"duplicate_window": 1}, 10052, "duplicates window needs to be >= 100ms"),
        (
            {"duplicate_window": 2 * _SECOND, "max_age": _SECOND},
            10052,
            "duplicates window can not be larger then max age",
        ),
        (
            {"deny_purge": True, "allow_rollup_hdrs": True},
            10052,
            "roll-ups require the purge permission",
        ),
        (
            {"discard_new_per_subject": True},
            10052,
            "discard new per subject requires discard new policy to be set",
        ),
        (
            {"discard_new_per_subject": True, "discard": "new"},
            10052,
            "discard new per subject requires max msgs per subject > 0",
        ),
        (
            {"subject_delete_marker_ttl": 1},
            10052,
            "subject delete marker TTL must be at least 1 second",
        ),
        ({"subjects": ["a..b"]}, 10052, "invalid subject"),
        ({"subjects": ["a", "a"]}, 10052, 'subject "a" overlaps with "a"'),
        ({"subjects": ["a.*", "a.b"]}, 10052, 'subject "a.*" overlaps with "a.b"'),
        ({"subjects": [">"]}, 10052, "capturing all subjects requires no-ack to be true"),
        (
            {"subjects": ["$JS.API.>"]},
            10052,
            "subjects that overlap with jetstream api require no-ack to be true",
        ),
        (
            {"subjects": ["$SYS.>"]},
            10052,
            "subjects that overlap with system api require no-ack to be true",
        ),
        (
            {"republish": {"src": "a.>", "dest": "a.b.>"}},
            10052,
            "stream configuration for republish destination forms a cycle",
        ),
        (
            {"subject_transform": {"src": "a..b", "dest": "x"}},
            10155,
            "stream transform source: invalid subject a..b",
        ),
        ({"sealed": True}, 10052, "stream configuration for create can not be sealed"),
        ({"mirror": {"name": "T"}}, 10034, "stream mirrors can not contain subjects"),
    ],
)
def test_a_broken_rule_is_named(fields: dict[str, Any], number: int, text: str) -> None:
    assert _refusal(**fields) == (number, text)


def test_reserved_subjects_with_an_exception() -> None:
    assert _check(subjects=["$JS.EVENT.ADVISORY.>", "$SYS.ACCOUNT.*.CONNECT"])
    assert _check(subjects=["$JS.API.>"], no_ack=True)


def test_the_limits_of_the_account() -> None:
    limits = JetStreamLimits(max_bytes_required=True, storage_max_stream_bytes=100)
    assert _refusal(limits=limits)[0] == 10113
    assert _refusal(limits=limits, max_bytes=101)[0] == 10122
    assert _check(limits, max_bytes=100)


def test_markers_of_deleted_subjects_need_ttls_and_roll_ups() -> None:
    config = _check(subject_delete_marker_ttl=_SECOND, deny_purge=True)
    assert (config.allow_msg_ttl, config.allow_rollup_hdrs, config.deny_purge) == (
        True,
        True,
        False,
    )


def test_pedantic_requests_are_not_changed_silently() -> None:
    assert _refusal(pedantic=True, max_msgs=-2)[0] == 10157
    assert _refusal(pedantic=True, max_age=_SECOND)[0] == 10157
    assert _refusal(pedantic=True, subject_delete_marker_ttl=_SECOND)[0] == 10052


def _update(before: dict[str, Any], after: dict[str, Any]) -> StreamConfig:
    old = StreamConfig.from_json({"name": "S", "subjects": ["a"], **before})
    new = StreamConfig.from_json({"name": "S", "subjects": ["a"], **after})
    return finished(check_update(old, new, NO_LIMITS, ServerLimits()))


@pytest.mark.parametrize(
    ("before", "after", "text"),
    [
        ({}, {"name": "T"}, "stream configuration name must match original"),
        (
            {},
            {"storage": "memory"},
            "stream configuration update can not change storage type",
        ),
        (
            {},
            {"retention": "workqueue"},
            "stream configuration update can not change retention policy to/from workqueue",
        ),
        (
            {"sealed": True},
            {},
            "stream configuration update can not unseal a sealed stream",
        ),
        (
            {"deny_delete": True},
            {},
            "stream configuration update can not cancel deny message deletes",
        ),
        ({"deny_purge": True}, {}, "stream configuration update can not cancel deny purge"),
        ({"allow_msg_ttl": True}, {}, "message TTL status can not be disabled"),
        (
            {},
            {"persist_mode": "async"},
            "stream configuration update can not change persist mode",
        ),
    ],
)
def test_some_fields_cannot_be_updated(
    before: dict[str, Any], after: dict[str, Any], text: str
) -> None:
    with pytest.raises(ApiError) as caught:
        _update(before, after)
    assert caught.value.text == text


def test_a_sealed_stream_stays_as_it_is() -> None:
    config = _update({"max_age": _SECOND}, {"sealed": True, "max_age": _SECOND})
    assert (config.max_age, config.discard, config.deny_delete) == (0, "new", True)
