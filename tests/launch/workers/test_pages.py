"""Monitoring pages and requests about all workers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from pubsub.launch.workers.pages import _add_match_stats
from pubsub.monitor.subsz import SUBLIST_STATS
from tests.launch.workers.asking import ask
from tests.launch.workers.server import WorkerServer, running
from tests.monitor.metrics.everything import samples
from tests.support import pages
from tests.support.patience import PATIENCE, wait_for

USERS = """
    http: "127.0.0.1:-1"
    accounts {
        A { users: [{user: a, password: a}] }
        SYS { users: [{user: s, password: s}] }
    }
    system_account: SYS
"""

#: subscriptions for services of the system account, which each account has
IMPORTED = 4


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WorkerServer]:
    """A server with three workers, and two clients of each in account A."""
    with running(tmp_path_factory.mktemp("workers"), USERS, 3) as server:
        for worker in (0, 1, 2, 0, 1, 2):
            client = server.client(worker, user="a", **{"pass": "a"}, name=f"worker {worker}")
            client.run("SUB news 1", f"SUB own.{worker} 2")
            client.run(*["PUB unheard 5", "hello"] * (worker + 1))
        wait_for(lambda: page(server, "varz")["connections"] == 6, "the end of the others")
        yield server


def page(server: WorkerServer, path: str) -> Any:
    """Return a page of the monitoring port."""
    return pages.page(server.child, path)


def test_varz_has_the_sums(server: WorkerServer) -> None:
    varz = page(server, "varz")
    assert varz["gomaxprocs"] == 3
    assert varz["connections"] == 6
    assert (varz["in_msgs"], varz["in_bytes"]) == (12, 60)
    assert varz["total_connections"] >= 6
    assert (varz["routes"], varz["remotes"]) == (0, 0)
    assert varz["cluster"] == {}


def test_connz_has_the_connections_of_all_workers(server: WorkerServer) -> None:
    everything = page(server, "connz")
    rows = everything["connections"]
    assert (everything["total"], everything["num_connections"]) == (6, 6)
    cids = [row["cid"] for row in rows]
    assert cids == sorted(cids)
    assert {row["name"] for row in rows} == {"worker 0", "worker 1", "worker 2"}
    pages = [page(server, f"connz?limit=2&offset={offset}") for offset in (0, 2, 4, 6)]
    assert [row["cid"] for each in pages for row in each["connections"]] == cids
    assert [each["total"] for each in pages] == [6] * 4


def test_connz_is_sorted_over_all_workers(server: WorkerServer) -> None:
    rows = page(server, "connz?sort=msgs_from&limit=3")["connections"]
    assert [row["in_msgs"] for row in rows] == [3, 3, 2]
    assert [row["name"] for row in rows] == ["worker 2", "worker 2", "worker 1"]
    unknown = page(server, "connz?acc=nobody")
    assert (unknown["server_id"], unknown["connections"]) == ("", None)


def event(server: WorkerServer, name: str, query: str) -> Any:
    """Return the first event with this name and some data that the dashboard receives."""
    url = f"{server.child.http_url}/dashboard/events?{query}"
    data = None
    with urlopen(url, timeout=PATIENCE) as answer:
        while not data:
            if answer.readline() == f"event: {name}\n".encode():
                data = json.loads(answer.readline().removeprefix(b"data: "))
    return data


def test_dashboard_has_the_connections_of_all_workers(server: WorkerServer) -> None:
    table = event(server, "table", "table=connections&sort=age&search=worker")
    assert table["total"] == 6
    cids = [row["cid"] for row in table["rows"]]
    starts = [row["start"] for row in table["rows"]]
    assert starts == sorted(starts)
    assert {row["name"] for row in table["rows"]} == {"worker 0", "worker 1", "worker 2"}
    last = event(server, "table", "table=connections&sort=age&search=worker&offset=4")
    assert [row["cid"] for row in last["rows"]] == cids[4:]
    (sample,) = event(server, "samples", "")
    assert sample["connections"] == page(server, "varz")["connections"]
    accounts = event(server, "table", "table=accounts&search=a")
    assert {row["account"]: row["connections"] for row in accounts["rows"]}["A"] == 6


def test_subscriptions_are_counted_once(server: WorkerServer) -> None:
    """Those that other workers know are not counted there again."""
    subsz = page(server, "subsz?subs=1&acc=A")
    listed = [row["subject"] for row in subsz["subscriptions_list"]]
    assert sorted(listed) == ["news"] * 6 + [f"own.{n}" for n in (0, 0, 1, 1, 2, 2)]
    assert (subsz["total"], subsz["num_subscriptions"]) == (12, 12 + IMPORTED)
    second = page(server, "subsz?subs=1&acc=A&offset=5&limit=3")["subscriptions_list"]
    assert [row["subject"] for row in second] == listed[5:8]
    assert page(server, "accountz?acc=A")["account_detail"]["subscriptions"] == 12 + IMPORTED


def test_accounts_have_the_sums(server: WorkerServer) -> None:
    (row,) = [row for row in page(server, "accstatz")["account_statz"] if row["acc"] == "A"]
    assert (row["conns"], row["num_subscriptions"]) == (6, 12 + IMPORTED)
    assert row["received"]["msgs"] == 12
    assert row["sent"]["routes"]["msgs"] == 0
    assert page(server, "accountz?acc=A")["account_detail"]["client_connections"] == 6


@pytest.mark.parametrize("worker", [0, 1])
def test_requests_of_the_system_account_have_one_answer(server: WorkerServer, worker: int) -> None:
    (statz,) = ask(server, worker, "$SYS.REQ.SERVER.PING")
    # the requester is a client, too
    assert statz["statsz"]["connections"] >= 7
    (connz,) = ask(server, worker, "$SYS.REQ.SERVER.PING.CONNZ", {"acc": "A"})
    assert connz["data"]["total"] == 6
    (account,) = ask(server, worker, "$SYS.REQ.ACCOUNT.A.INFO")
    assert account["data"]["client_connections"] == 6


def test_client_of_another_worker_can_be_closed(server: WorkerServer) -> None:
    victim = server.client(1, user="a", **{"pass": "a"})
    server_id = victim.info["server_id"]
    (answer,) = ask(server, 2, f"$SYS.REQ.SERVER.{server_id}.KICK", {"cid": victim.cid})
    assert "error" not in answer
    victim.wait_for_close()
    (answer,) = ask(server, 2, f"$SYS.REQ.SERVER.{server_id}.KICK", {"cid": victim.cid})
    assert answer["error"]["description"] == "no such client or leafnode id"


def test_rates_of_matching_are_means_of_all_workers() -> None:
    pages = [{**dict.fromkeys(SUBLIST_STATS, 2), "cache_hit_rate": rate} for rate in (0, 0, 3)]
    _add_match_stats(pages[0], pages[1:])
    assert (pages[0]["cache_hit_rate"], pages[0]["avg_fanout"], pages[0]["max_fanout"]) == (1, 2, 2)
    assert pages[0]["num_subscriptions"] == 6


def test_metrics_count_the_api_requests_of_any_worker(tmp_path: Path) -> None:
    config = (
        f'http: "127.0.0.1:-1", jetstream {{ store_dir: "{tmp_path}", request_queue_limit: 5 }}'
    )
    with running(tmp_path, config) as server:
        client, lines = server.client(1), []
        client.run("SUB answers 1")
        wait_for(
            lambda: any("MSG" in each for each in client.run("PUB $JS.API.INFO answers 0", ""))
        )
        client.run("UNSUB 1", "SUB created 2")
        client.send(*["PUB $JS.API.STREAM.CREATE.S created 12", '{"name":"S"}'] * 500)

        def answers() -> int:
            lines.extend(each for each in client.run() if each.startswith("{"))
            return len(lines)

        wait_for(lambda: answers() == 500, "the answers")
        refused = sum('"err_code":10167' in each for each in lines)
        found = samples(pages.page_text(server.child, "metrics"))
        assert found["pubsub_api_refused_requests_total"][()] == refused > 0
        assert found["pubsub_api_admitted_requests_total"][()] > 500 - refused
        assert found["pubsub_api_wait_seconds_total"][()] > 0
        assert found["pubsub_api_waiting_requests"][()] == 0
        assert "api_overloaded" in str(page(server, "healthz"))
