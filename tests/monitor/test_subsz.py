"""/subsz: numbers and lists of subscriptions."""

from __future__ import annotations

import pytest

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.query import Query
from pubsub.monitor.subsz import SubszOptions, subsz
from pubsub.values.accounts import AccountOptions
from tests.monitor.fakes import FakeServer, fields, sub
from tests.support.finished import finished

#: What nats-server 2.15.2 shows, in its order.
KEYS = fields("""
server_id now num_subscriptions num_cache num_inserts num_removes num_matches cache_hit_rate
max_fanout avg_fanout total offset limit
""")


def parse_options(query: bytes) -> SubszOptions:
    return SubszOptions.from_query(Query(query))


def test_fields_and_their_order_match_nats_server(busy: FakeServer) -> None:
    page = finished(subsz(busy, parse_options(b"")))
    assert list(page) == KEYS
    assert page["num_subscriptions"] == 2
    assert page["cache_hit_rate"] == 2 / 7
    assert repr(page["avg_fanout"]) == "1"
    assert (page["total"], page["offset"], page["limit"]) == (0, 0, 1024)


def test_subs_lists_all_subscriptions(busy: FakeServer) -> None:
    page = finished(subsz(busy, parse_options(b"subs=1")))
    assert list(page) == [*KEYS, "subscriptions_list"]
    assert page["total"] == 2
    assert [list(row.items()) for row in page["subscriptions_list"]] == [
        [("account", "$G"), ("account_tag", "$G"), ("subject", "foo.*"), ("qgroup", "q"),
         ("sid", "1"), ("msgs", 0), ("cid", 5)],
        [("account", "$G"), ("account_tag", "$G"), ("subject", "bar"), ("sid", "2"), ("msgs", 1),
         ("max", 3), ("cid", 5)],
    ]  # fmt: skip


def test_empty_list_is_left_out(server: FakeServer) -> None:
    assert list(finished(subsz(server, parse_options(b"subs=1")))) == KEYS


@pytest.mark.parametrize(
    ("query", "subjects"),
    [
        (b"subs=1&test=foo.x", ["foo.*"]),
        (b"subs=1&test=bar", ["bar"]),
        (b"subs=1&test=none", []),
        (b"subs=1&offset=1", ["bar"]),
        (b"subs=1&limit=1", ["foo.*"]),
        (b"subs=1&offset=5", []),
        (b"subs=1&offset=-2&limit=-2", ["foo.*", "bar"]),
        (b"subs=1&acc=other", []),
    ],
)
def test_list_is_filtered_and_paged(busy: FakeServer, query: bytes, subjects: list[str]) -> None:
    page = finished(subsz(busy, parse_options(query)))
    assert [row["subject"] for row in page.get("subscriptions_list", [])] == subjects


def test_acc_selects_one_account(busy: FakeServer) -> None:
    busy.router.names.append("APP")
    busy.connect(7, sub(7, b"1", b"x\xff", account="APP"), account="APP")
    page = finished(subsz(busy, parse_options(b"subs=1&acc=APP")))
    assert (page["num_subscriptions"], page["total"]) == (1, 1)
    assert page["subscriptions_list"][0]["subject"] == "x\ufffd"


def test_account_from_a_jwt_has_its_name_as_tag(busy: FakeServer) -> None:
    busy.accounts.update(AccountOptions("AKEY", name_tag="shop"))
    busy.connect(7, sub(7, b"1", b"x", account="AKEY"), account="AKEY")
    (row,) = finished(subsz(busy, parse_options(b"subs=1&test=x")))["subscriptions_list"]
    assert (row["account"], row["account_tag"]) == ("AKEY", "shop")


def test_unknown_account_has_no_subscriptions(busy: FakeServer) -> None:
    page = finished(subsz(busy, parse_options(b"acc=nope")))
    assert (page["num_subscriptions"], page["num_matches"]) == (0, 0)


@pytest.mark.parametrize("subject", ["foo.*", ">", "foo..bar", ".", "a."])
def test_test_parameter_with_an_invalid_publish_subject_is_refused(subject: str) -> None:
    with pytest.raises(BadMonitorQuery) as caught:
        parse_options(f"test={subject}".encode())
    assert str(caught.value) == (f"invalid test subject, must be valid publish subject: {subject}")


@pytest.mark.parametrize("query", [b"subs=detail", b"offset=x", b"limit=x"])
def test_bad_parameters_are_refused(query: bytes) -> None:
    with pytest.raises(BadMonitorQuery):
        parse_options(query)


def test_subscriptions_of_other_servers_are_not_listed(busy: FakeServer) -> None:
    """The server's own subscriptions are listed, without a cid."""
    busy.router.rows += [sub(0, b"1", b"own"), sub(99, b"", b"theirs")]
    page = finished(subsz(busy, parse_options(b"subs=1")))
    assert [row["subject"] for row in page["subscriptions_list"]] == ["foo.*", "bar", "own"]
