"""A user can have a grant for each of thousands of devices."""

from __future__ import annotations

import json
from itertools import product
from random import Random
from unittest.mock import Mock

import pytest

from pubsub.config.build import configure
from pubsub.errors import ConfigError
from pubsub.grants import labels, rights
from pubsub.grants.logins import permissions_fault
from pubsub.grants.patterns import PatternSet
from pubsub.grants.rights import MAX_GRANTS, Grants
from pubsub.launch.configured import try_out
from pubsub.router.restrictions import by_literal_prefix
from pubsub.router.subjects import is_subset, is_valid, literal_prefix, matches, overlaps
from pubsub.values.identity import Identity, Permissions
from pubsub.values.templates import TemplateValues
from tests.grants.shop import User, shop


def _devices(count, form="$GRANT.WRITE.KV_B.$KV.B.d{}.>"):
    return tuple(map(form.format, range(count)))


def test_the_index_finds_what_a_comparison_with_each_pattern_does():
    tokens = b"a", b"a-", b"a>", b"*", b">", b""
    texts = [b".".join(row) for size in (1, 2, 3) for row in product(tokens, repeat=size)]
    chance, valid = Random(1), [*filter(is_valid, texts)]
    for _ in range(60):
        index = PatternSet(chosen := chance.sample(valid, 4))
        groups = by_literal_prefix(tuple(chosen))
        assert all(each in groups[literal_prefix(each)] for each in chosen)
        for text in texts:
            assert index.matches(text) == any(matches(text, each) for each in chosen)
            assert index.covers(text) == any(is_subset(text, each) for each in chosen)
        for text in valid:
            assert {each for each in chosen if overlaps(text, each)} <= {*index.candidates(text)}


@pytest.mark.parametrize(
    ("count", "filters"),
    [
        (MAX_GRANTS, {"filter_subject": "$KV.B.>"}),
        (2000, {"filter_subject": "$KV.B.*.state"}),
        (2000, {"filter_subjects": _devices(2100, "$KV.B.d{}.*")}),
    ],
)
def test_a_consumer_covers_all_devices_and_its_use_compares_none(count, filters, monkeypatch):
    user = User(shop(), allow=_devices(count))
    for number in (0, count, count - 1):
        user.world.publish(f"$KV.B.d{number}.state")
    assert user.create(stream="KV_B", **filters)["num_pending"] == 2
    first, last = user.send("$JS.API.CONSUMER.MSG.NEXT.KV_B.mine", {"batch": 2})
    assert (first.subject, last.subject) == ("$KV.B.d0.state", f"$KV.B.d{count - 1}.state")
    for owner, name in (labels, "_parse"), (rights, "parse_grant"), (PatternSet, "covers"):
        monkeypatch.delattr(owner, name)
    assert [each.headers for each in user.send(last.reply)] == [[]]


def test_a_template_keeps_other_braces_and_repeats_a_value():
    values = TemplateValues("ann", claims={"d": ["x", "y"]})
    filled = values.fill(["{0}.{{claim(d)}}.}.{{name()}}.{{claim(d)}}.{", "{1}"])
    assert filled == ("{0}.x.}.ann.x.{", "{0}.y.}.ann.y.{", "{1}")


def test_the_cache_of_labels_forgets_the_least_recent_ones(monkeypatch):
    monkeypatch.setattr(labels, "_MAX_CACHED_BYTES", 15_000)
    monkeypatch.setattr(labels, "_parse", parse := Mock(wraps=labels._parse))
    cache, counts = labels._LabelCache(), []
    for name in "abacab":
        assert cache.read(Grants(name, _devices(120), ()).text).owner == name
        counts.append(parse.call_count)
    assert counts == [1, 2, 2, 3, 3, 4]


def test_the_check_of_a_configuration_finds_a_user_with_too_many_grants():
    def check(count):
        permissions = f"permissions {{ publish: {json.dumps(_devices(count))} }}"
        text = f"authorization {{ users: [{{user: ann, password: x, {permissions}}}] }}"
        try_out(configure(path="f", text=text).options)

    check(MAX_GRANTS)
    with pytest.raises(ConfigError, match=r"f:1:.*ann.*4097 grants"):
        check(MAX_GRANTS + 1)


def test_a_login_beyond_the_limits_fails_with_the_reason():
    def fault(*allow):
        return permissions_fault(Identity("a", permissions=Permissions(allow)), None)

    assert fault(*_devices(MAX_GRANTS), rights.NO_GRANT) is None
    assert "4097 grants, and the limit is 4096" in fault(*_devices(MAX_GRANTS + 1)).detail
    assert "limit is 524288" in fault(*_devices(2000, "$GRANT.READ.S.{}" + "x" * 300)).detail
