"""Own consumers continue with the grants that their user has now."""

from __future__ import annotations

import pytest

from pubsub.grants.consumers import REQUESTED
from tests.grants.shop import User
from tests.jetstream.world import World

PULL = "$JS.API.CONSUMER.MSG.NEXT.S.mine"
BY_KEY = {"pubsub.max_ack_pending_per_key": "1"}


@pytest.fixture
def roles():
    """The same user as a customer, and as a member of the support team."""
    world = World()
    world.stream()
    return [User(world, allow=[f"$GRANT.READ.S.{each}"]) for each in ("S.a.>", ">")]


def _fetch(user, *published):
    for subject in published:
        user.world.publish(subject)
    return [each.subject for each in user.send(PULL, {"batch": 9, "no_wait": True}) if each.reply]


def _create(user, action, **config):
    config = {"durable_name": "mine", "ack_policy": "explicit", **config}
    body = {"stream_name": "S", "config": config, "action": action}
    return user.request("CONSUMER.CREATE.S.mine", body)["config"]


@pytest.mark.parametrize("action", ["", "create"])
@pytest.mark.parametrize(
    "filters", [{}, {"filter_subject": "S.>"}, {"filter_subjects": ["S.b.*", "S.a.*"]}]
)
def test_user_sees_and_repeats_the_filter_that_it_has_requested(roles, filters, action):
    first = _create(roles[0], action, **filters)
    assert {key: first[key] for key in first if key.startswith("filter")} == filters
    for user in roles * 2:
        assert _create(user, action, **filters) == _create(user, action, **first) == first
        assert _fetch(user, "S.b.1", "S.a.1") == ["S.b.1"] * (user is roles[1]) + ["S.a.1"]


@pytest.mark.parametrize("metadata", [{}, BY_KEY])
def test_promotion_applies_after_the_last_delivery_and_not_to_older_pulls(roles, metadata):
    customer, support = roles
    customer.create(metadata=metadata)
    assert _fetch(customer, "S.b.1", "S.a.1") == ["S.a.1"]
    assert customer.send(PULL) == []
    assert _fetch(support, "S.b.2") == ["S.b.2"]
    assert customer.got[-1].headers == ["NATS/1.0 409 Consumer Filters Changed"]


@pytest.mark.parametrize("metadata", [{}, BY_KEY])
@pytest.mark.parametrize("is_updated", [False, True])
def test_demotion_ends_the_redelivery_of_other_messages(roles, metadata, is_updated):
    customer, support = roles
    support.create(metadata=metadata)
    assert "S.b.1" in _fetch(support, "S.b.1", "S.b.1", "S.a.1")
    if is_updated:
        support.create(metadata=metadata, filter_subject="S.a.>")
    support.world.advance(31)
    assert customer.request("CONSUMER.INFO.S.mine")["num_ack_pending"] == 1
    assert _fetch(customer, "S.b.2") == ["S.a.1"]
    assert "S.b" not in str(customer.got)


def test_connection_with_other_grants_does_not_take_a_live_watch(roles):
    customer, support = roles
    got = customer.world.listen(f"{customer.grants.inbox.decode()}_INBOX.tab")
    customer.create(deliver_subject="_INBOX.tab")
    assert support.request("CONSUMER.INFO.S.mine")["push_bound"]
    for subject in ("S.b.1", "S.a.1"):
        support.world.publish(subject)
    assert [each.subject for each in got] == ["S.a.1"]


def test_consumer_of_release_0_4_widens_after_its_next_update(roles, monkeypatch):
    customer, support = roles
    with monkeypatch.context() as patch:
        patch.setattr("pubsub.grants.consumers._note_request", lambda *_: None)
        customer.create()
    assert REQUESTED not in customer.world.request("CONSUMER.INFO.S.mine")["config"]["metadata"]
    assert _create(customer, "create")["filter_subject"] == "S.a.>"
    assert _fetch(support, "S.b.1", "S.a.1") == ["S.a.1"]
    customer.create()
    assert _fetch(support, "S.b.2") == ["S.b.2"]
