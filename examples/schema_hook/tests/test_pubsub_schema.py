"""Tests without a network: a router with the hook, and a client on a link."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest
from pubsub_schema.hook import MAX_KNOWN, SchemaPlugin
from zope.interface.verify import verifyObject

from pubsub.errors import InvalidOption, MessageRefused
from pubsub.interfaces import (
    IMessageHook,
    IMessageHookPlugin,
)

SCHEMAS = Path(__file__).parents[1] / "schemas"
SUBJECTS = {"orders.new": "order.json", "orders.*.changed": "order.json"}
GOOD = b'{"item": "tea", "count": 2}'


@pytest.fixture
def hook():
    return SchemaPlugin().create({"directory": str(SCHEMAS), "subjects": SUBJECTS}, None)


def publish(hook, subject, payload):
    return hook.publishing(None, subject, b"", b"", payload)


def test_hook_and_plugin_provide_their_interfaces(hook):
    assert verifyObject(IMessageHook, hook)
    assert verifyObject(IMessageHookPlugin, SchemaPlugin())


@pytest.mark.parametrize("subject", [b"orders.new", b"orders.7.changed"])
def test_valid_message_is_accepted(hook, subject):
    assert publish(hook, subject, GOOD)


@pytest.mark.parametrize("subject", [b"orders", b"orders.new.x", b"orders.7.gone", b"other"])
def test_messages_on_other_subjects_are_not_checked(hook, subject):
    assert publish(hook, subject, b"x")


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        (b'{"item": "tea", "count": 0}', "$.count: 0 is less than the minimum of 1"),
        (b'{"item": "tea"}', '$: "count" is a required property'),
        (b"[]", '$: [] is not of type "object"'),
        (b"{", "not JSON"),
        (b"", "not JSON"),
        (b"\xff", "not JSON"),
        (b'{"item": "tea", "count": NaN}', "not JSON"),
        (b"[" * 100_000, "not JSON"),
        (b'"\\ud800"', '$: "\\ud800" is not of type "object"'),
    ],
)
def test_invalid_message_is_refused_with_the_reason(hook, payload, reason):
    with pytest.raises(MessageRefused) as refusal:
        publish(hook, b"orders.new", payload)
    assert refusal.value.reason == reason
    assert not refusal.value.is_temporary


def test_size_of_the_cache_is_limited(hook):
    for number in range(MAX_KNOWN * 2):
        publish(hook, b"made.up.%d" % number, b"")
    assert len(hook._known) <= MAX_KNOWN


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({}, "subjects must name"),
        ({"subjects": {}}, "subjects must name"),
        ({"subjects": ["a"]}, "subjects must name"),
        ({"subjects": {"a..b": "order.json"}}, "is no subject"),
        ({"subjects": {"a": "absent.json"}}, "absent.json cannot be used"),
        ({"subjects": {"a": "broken.json"}}, "broken.json cannot be used"),
        ({"subjects": {"a": "wrong.json"}}, "wrong.json cannot be used: 5 is not valid"),
    ],
)
def test_invalid_options_are_refused(tmp_path, options, reason):
    (tmp_path / "broken.json").write_text("{")
    (tmp_path / "wrong.json").write_text(json.dumps({"type": 5}))
    with pytest.raises(InvalidOption) as error:
        SchemaPlugin().create({"directory": str(tmp_path), **options}, SimpleNamespace())
    assert reason in str(error.value)
