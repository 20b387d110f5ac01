"""The limits in the JWT of an account count replicas as nats-server does."""

from __future__ import annotations

from typing import Any

import pytest

from tests.jetstream.processes.clients import Client, Site, account_jwt, code
from tests.support.credentials.nsc import Key, Operator
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for

pytestmark = [needs_engine, pytest.mark.slow]

ANY = {"mem_storage": -1, "disk_storage": -1}


def start(site: Site, kind: str, operator: Operator, *tokens: str) -> None:
    for name in "abc":
        site.join(name, kind, *"abc", top=site.jetstream(name) + operator.config(*tokens))
    site.await_jetstream(*"abc")


def update(client: Client, name: str, **config: Any) -> int:
    return code(client.api(f"STREAM.UPDATE.{name}", {"name": name, **config}))


def size(client: Client, name: str) -> int:
    return int(client.api(f"STREAM.INFO.{name}")["state"]["bytes"])


def usage(info: Any) -> tuple[int, ...]:
    return info["storage"], info["reserved_storage"], info["streams"], info["consumers"]


def test_limits_with_and_without_tiers(site: Site, kind: str) -> None:
    operator, plain, tiered = Operator(), Key("A"), Key("A")
    tiers = {
        "R1": {"disk_storage": 3000, "streams": 1, "consumer": 2},
        "R3": {"disk_storage": 5000, "streams": 2, "consumer": 1, "disk_max_stream_bytes": 4000},
    }
    tokens = [
        account_jwt(operator, plain, disk_storage=9000),
        account_jwt(operator, tiered, tiered_limits=tiers),
    ]
    start(site, kind, operator, *tokens)

    a, b, c = (site.client(plain, name) for name in "abc")
    assert [a.create(num_replicas=3, max_bytes=n) for n in (3001, 2000)] == [10047, 0]
    assert [b.create("T", max_bytes=n) for n in (3001, 1500)] == [10047, 0]
    assert update(c, "T", num_replicas=3, max_bytes=1500) == 10047
    assert [update(c, "S", num_replicas=3, max_bytes=n) for n in (2501, 2500)] == [10047, 0]
    assert c.create("U") == 10047
    assert [code(a.store(name, "x" * 1000)) for name in "ST"] == [0, 0]
    expected = 3 * size(a, "S") + size(a, "T"), 9000, 2, 0
    wait_for(lambda: usage(b.api("INFO")) == expected, "the sum of all replicas")

    a, b, c = (site.client(tiered, name) for name in "abc")
    assert a.create(num_replicas=2) == 10120
    assert a.create(num_replicas=3, storage="memory") == 10028
    assert [a.create(num_replicas=3, max_bytes=n) for n in (4001, 4000)] == [10122, 0]
    assert [b.create("T", num_replicas=3, max_bytes=n) for n in (1001, -1)] == [10047, 0]
    assert [c.create("U", num_replicas=3), c.create("U"), c.create("V")] == [10027, 0, 10027]
    assert update(a, "U", num_replicas=3) == 10027
    assert update(a, "T", num_replicas=2) == 10120
    assert [b.consumer(name) for name in "cd"] == [0, 10026]
    assert [b.consumer(name, num_replicas=1) for name in "efg"] == [0, 0, 10026]
    assert [code(a.store(name, "x" * 2400)) for name in "TTU"] == [0, 0, 0]
    r1, r3 = (size(a, "U"), 0, 1, 2), (3 * size(a, "T"), 4000, 2, 1)
    wait_for(lambda: [*map(usage, c.api("INFO")["tiers"].values())] == [r1, r3], "the tiers")
    assert usage(c.api("INFO")) == (r1[0] + r3[0], 4000, 3, 3)
    assert code(a.request("U", "x" * 2400)) == 10002
    wait_for(lambda: code(a.request("T", "x" * 2400)) == 10002, "the limit of the tier")


def test_a_new_jwt_changes_the_tiers_of_existing_streams(site: Site, kind: str) -> None:
    operator, key = Operator(), Key("A")
    tokens = [account_jwt(operator, key, tiered_limits={name: ANY}) for name in ("R3", "R1")]
    tokens.append(account_jwt(operator, key, **ANY, streams=1))
    start(site, kind, operator, tokens[0])

    def replace(number: int) -> Client:
        for name in "abc":
            site.reload(name, tokens[number - 1], tokens[number])
        return site.client(key, "b")

    client = site.client(key)
    assert [client.create("T"), client.create(num_replicas=3)] == [10120, 0]
    assert code(client.store("S", "x")) == 0
    client = replace(1)
    wait_for(lambda: code(client.request("S", "x")) == 10120, "the end of the tier")
    assert [client.create("T"), client.create("U", num_replicas=3)] == [0, 10120]
    assert client.api("INFO")["tiers"]["R3"]["streams"] == 1
    if kind == "newer":
        # its streams stay in their tiers until they start again
        return
    client = replace(2)
    wait_for(lambda: code(client.request("S", "x")) == 0, "limits without tiers")
    assert client.create("U") == 10027
