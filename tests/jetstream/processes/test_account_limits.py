"""An account has exactly the JetStream that its configuration or its JWT gives it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields
from typing import Any, NamedTuple

import pytest

from pubsub.credentials.account_claims import JetStreamClaims
from pubsub.testing.child import ServerFailed
from tests.jetstream.processes.clients import NO_RESPONDERS, Client, Site, account_jwt, code
from tests.support.credentials.nsc import Key, Operator

NOT_ENABLED = 10039


def _store(client: Client, storage: str) -> list[int]:
    made = client.create(storage=storage)
    return [made, *(code(client.request("S", "x" * 600)) for _ in range(2))]


def _sized(client: Client, storage: str) -> list[int]:
    return [client.create(storage=storage, max_bytes=size) for size in (1001, 1000)]


class Limit(NamedTuple):
    """A limit as an option and as a claim, with requests and their error codes."""

    option: str
    claim: str
    value: Any
    requests: Callable[[Client], list[int]]
    codes: list[int]


LIMITS = [
    Limit("max_memory", "mem_storage", 1000, lambda c: _store(c, "memory"), [0, 0, 10002]),
    Limit("max_memory", "mem_storage", 1000, lambda c: _sized(c, "memory"), [10028, 0]),
    Limit("max_memory", "mem_storage", 0, lambda c: [c.create(storage="memory")], [10028]),
    Limit("max_store", "disk_storage", 1000, lambda c: _store(c, "file"), [0, 0, 10002]),
    Limit("max_store", "disk_storage", 1000,
          lambda c: [*_sized(c, "file"), c.create("T")], [10047, 0, 10047]),
    Limit("max_store", "disk_storage", 0, lambda c: [c.create()], [10047]),
    Limit("max_streams", "streams", 1, lambda c: [c.create(n) for n in "SST"], [0, 0, 10027]),
    Limit("max_streams", "streams", 0, lambda c: [c.create(n) for n in "ST"], [0, 0]),
    Limit("max_consumers", "consumer", 1,
          lambda c: [c.create(max_consumers=2), c.create(), *map(c.consumer, "aab")],
          [10026, 0, 0, 0, 10026]),
    Limit("max_consumers", "consumer", 0, lambda c: [c.create(), c.consumer()], [0, 0]),
    Limit("max_ack_pending", "max_ack_pending", 5,
          lambda c: [c.create(), *(c.consumer(max_ack_pending=n) for n in (6, 5))], [0, 10121, 0]),
    Limit("mem_max_stream_bytes", "mem_max_stream_bytes", 1000,
          lambda c: _sized(c, "memory"), [10122, 0]),
    Limit("disk_max_stream_bytes", "disk_max_stream_bytes", 1000,
          lambda c: _sized(c, "file"), [10122, 0]),
    Limit("max_bytes_required", "max_bytes_required", True,
          lambda c: [c.create(), c.create(max_bytes=1)], [10113, 0]),
]  # fmt: skip
EXPECTED = [(each.claim, each.codes) for each in LIMITS]
UNLIMITED = {"mem_storage": -1, "disk_storage": -1}


def test_each_claim_has_a_row() -> None:
    assert {each.claim for each in LIMITS} == {each.name for each in fields(JetStreamClaims)}


def test_limits_of_configured_accounts(site: Site, kind: str) -> None:
    accounts = "\n".join(
        f"A{n} {{ users: [{{user: u{n}, password: p}}],"
        f" jetstream {{ {each.option}: {each.value} }}}}"
        for n, each in enumerate(LIMITS)
    )
    site.start("a", kind, f"{site.jetstream()} accounts {{\n{accounts}\n}}")
    found = [(each.claim, each.requests(site.client(f"u{n}"))) for n, each in enumerate(LIMITS)]
    assert found == EXPECTED


@pytest.mark.parametrize("tiered", [False, True])
def test_limits_in_jwts(site: Site, kind: str, tiered: bool) -> None:
    operator, keys = Operator(), [Key("A") for _ in LIMITS]
    tokens = []
    for key, each in zip(keys, LIMITS, strict=True):
        limits = {**UNLIMITED, each.claim: each.value}
        claims = {"tiered_limits": {"R1": limits, "R3": UNLIMITED}} if tiered else limits
        tokens.append(account_jwt(operator, key, **claims))
    site.start("a", kind, site.jetstream() + operator.config(*tokens))
    pairs = zip(keys, LIMITS, strict=True)
    assert [(each.claim, each.requests(site.client(key))) for key, each in pairs] == EXPECTED


def test_jwts_without_storage_or_without_the_tier_of_single_streams(site: Site, kind: str) -> None:
    operator, (none, empty, replicated, both) = Operator(), [Key("A") for _ in range(4)]
    tokens = [
        account_jwt(operator, none, streams=5),
        account_jwt(operator, empty, tiered_limits={"R1": {"streams": 5}}),
        account_jwt(operator, replicated, tiered_limits={"R3": UNLIMITED}),
        account_jwt(operator, both, **UNLIMITED, tiered_limits={"R1": {"mem_storage": -1}}),
    ]
    site.start("a", kind, site.jetstream() + operator.config(*tokens))
    codes = [site.client(key).create() for key in (none, empty, replicated, operator.system)]
    assert codes[:3] == [NOT_ENABLED, NOT_ENABLED, 10120]
    assert codes[3]
    assert site.client(both).create() == 10047


def test_info_shows_each_tier(site: Site, kind: str) -> None:
    operator, key = Operator(), Key("A")
    tiers = {"R1": {"disk_storage": 5000, "streams": 2}, "R3": {"mem_storage": -1}}
    site.start(
        "a",
        kind,
        site.jetstream() + operator.config(account_jwt(operator, key, tiered_limits=tiers)),
    )
    client = site.client(key)
    client.create(max_bytes=1000)
    client.consumer()
    client.request("S", "x")
    info = client.api("INFO")
    assert not any(info["limits"].values())
    unset = dict.fromkeys(
        ("max_ack_pending", "memory_max_stream_bytes", "storage_max_stream_bytes"), -1
    )
    limits = {
        "max_memory": 0,
        "max_storage": 0,
        "max_streams": 0,
        "max_consumers": 0,
        **unset,
        "max_bytes_required": False,
    }
    unused = dict.fromkeys(
        ("memory", "storage", "reserved_memory", "reserved_storage", "streams", "consumers"), 0
    )
    used = {"storage": info["storage"], "reserved_storage": 1000, "streams": 1, "consumers": 1}
    assert info["tiers"] == {
        "R1": {**unused, **used, "limits": {**limits, "max_storage": 5000, "max_streams": 2}},
        "R3": {**unused, "limits": {**limits, "max_memory": -1}},
    }


def test_only_accounts_that_are_given_jetstream_have_it(site: Site, kind: str) -> None:
    accounts = """
        authorization { users: [{user: g, password: p}] }
        accounts {
          A { users: [{user: a, password: p}] }
          B { users: [{user: b, password: p}], jetstream: DISABLED }
        }"""
    site.start("a", kind, site.jetstream() + accounts)
    assert [site.client(user).create() for user in "gab"] == [NOT_ENABLED] * 3
    assert code(site.client("a").api("CONSUMER.MSG.NEXT.S.c")) == NO_RESPONDERS


def test_the_system_account_cannot_have_jetstream(site: Site, kind: str) -> None:
    with pytest.raises(ServerFailed, match="JetStream on the system account"):
        site.start("a", kind, site.jetstream() + "accounts { S { jetstream: true } }, system: S")


def test_a_reload_changes_limits_takes_jetstream_away_and_gives_it_back(
    site: Site, kind: str
) -> None:
    accounts = "accounts { A { users: [{user: a, password: p}], jetstream: Enabled } }"
    site.start("a", kind, site.jetstream() + accounts)
    client = site.client("a")
    client.create()
    assert client.request("S", "x" * 600)["seq"] == 1
    site.reload("a", "jetstream: Enabled", "jetstream: { max_store: 1000 }")
    assert code(client.request("S", "x" * 600)) == 10002
    site.reload("a", "jetstream: { max_store: 1000 }", "jetstream: false")
    assert (client.stored(), code(client.request("S"))) == (-NOT_ENABLED, NO_RESPONDERS)
    site.reload("a", "jetstream: false", "jetstream: true")
    assert client.request("S", "x" * 600)["seq"] == 2


def test_a_reload_removes_an_account_and_adds_it_again(site: Site) -> None:
    account = "A { users: [{user: a, password: p}], jetstream: true }"
    site.start("a", "native", site.jetstream() + f"accounts {{\n{account}\nB {{}}\n}}")
    site.client("a").create()
    site.client("a").request("S")
    site.reload("a", account, "C {}")
    assert site.page("a", "jsz")["streams"] == 0
    site.servers["a"].restart()
    assert "account 'A' could not be resolved" in site.health()
    site.reload("a", "C {}", account)
    assert (site.health(), site.client("a").stored()) == ("", 1)


@pytest.mark.parametrize("own", ["false", "true"])
def test_an_account_that_imports_requests_gets_only_the_answers_of_the_exporter(
    site: Site, own: str
) -> None:
    def importer(name: str, subject: str) -> str:
        return f"""{name} {{ users: [{{user: {name}, password: p}}], jetstream: {own}
                     imports: [{{service: {{account: O, subject: "{subject}"}}}}] }}"""

    accounts = f"""accounts {{
        O {{ users: [{{user: o, password: p}}], jetstream: true
            exports: [{{service: "$JS.API.>"}}] }}
        {importer("all", "$JS.API.>")}
        {importer("one", "$JS.API.STREAM.INFO.S")}
    }}"""
    site.start("a", "native", site.jetstream() + accounts)
    site.client("o").create()
    for user, other in (("all", 10059), ("one", 10059 if own == "true" else NOT_ENABLED)):
        client = site.client(user)
        # the answers to the first request come before that to the second one
        assert [client.stored("S"), client.stored("T"), client.stored("S")] == [0, -other, 0]
        assert client.messages == []
