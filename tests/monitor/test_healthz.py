"""/healthz: whether clients can connect."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.config.options import LeafRemoteOptions, LeafUrl, Options
from pubsub.errors import BadMonitorQuery
from pubsub.health import conditions as table
from pubsub.monitor.healthz import Health, HealthzOptions, healthz
from pubsub.monitor.query import Query
from pubsub.monitor.requests import page_requests
from pubsub.state.interfaces import ProcessUsage
from pubsub.store_interfaces import StoreProblem
from pubsub.wire.gotime import rfc3339
from tests.auth.jwt.world import World as Operators
from tests.jetstream.world import World
from tests.monitor.fakes import FakeServer
from tests.monitor.metrics.everything import page_of, samples
from tests.support.finished import finished


def health(server: FakeServer, query: bytes = b"") -> Health:
    return finished(healthz(server, HealthzOptions.from_query(Query(query))))


def advice(condition: table.HealthCondition) -> dict[str, str]:
    return {"condition": condition.name, "remedy": condition.remedy}


@pytest.mark.parametrize(
    "query", [b"", b"js-enabled-only=true", b"js-server-only=1", b"js-meta-only=1&js-enabled=t",
              b"details=1", b"account=a&stream=s&consumer=c"],
)  # fmt: skip
def test_reachable_server_is_healthy(server: FakeServer, query: bytes) -> None:
    assert health(server, query) == Health(200, {"status": "ok"})


@pytest.mark.parametrize(
    ("query", "page"),
    [
        (
            b"stream=s",
            {"status": "error",
             "error": '"account" must not be empty when checking stream health'},
        ),
        (
            b"account=a&consumer=c",
            {"status": "error",
             "error": '"stream" must not be empty when checking consumer health'},
        ),
        (
            b"stream=s&details=1",
            {"status": "error",
             "errors": [{"type": "BAD_REQUEST",
                         "error": '"account" must not be empty when checking stream health'}]},
        ),
    ],
)  # fmt: skip
def test_stream_parameters_need_an_account(
    server: FakeServer, query: bytes, page: dict[str, Any]
) -> None:
    assert health(server, query) == Health(400, page)


def test_disconnected_hub_is_an_error_on_request(server: FakeServer) -> None:
    """The text shows no secret of the URL: a user without a password is a token."""
    hubs = (
        LeafRemoteOptions((LeafUrl("b", user="u", password="hush"), LeafUrl("c", user="token"))),
        LeafRemoteOptions((LeafUrl("a", 1, scheme="tls"),), account="A", credentials="/secret"),
    )
    query = b"leaf-remotes-connected=1"
    assert health(server, query) == Health(200, {"status": "ok"})
    server.leafs.disconnected.extend(hubs)
    more = advice(table.HUB_DISCONNECTED)
    texts = [
        f"leafnode remote for account {hub} is not connected"
        for hub in (
            '"$G" (urls=["nats-leaf://b:7422" "nats-leaf://c:7422"])',
            '"A" (urls=["tls://a:1"])',
        )
    ]
    warnings = [{"type": "CONNECTION", "warning": text, **more} for text in texts]
    assert health(server) == Health(200, {"status": "ok", "warnings": warnings})
    assert health(server, query) == Health(
        503, {"status": "unavailable", "error": texts[0], **more}
    )
    assert health(server, query + b"&details=1") == Health(
        503,
        {
            "status": "error",
            "errors": [{"type": "CONNECTION", "error": text, **more} for text in texts],
        },
    )


def test_unreachable_server_is_unhealthy(server: FakeServer) -> None:
    server.unreachable = "server"
    text = "failed to be ready for connections after 1ms: server"
    more = advice(table.NOT_RUNNING)
    assert health(server) == Health(500, {"status": "error", "error": text, **more})
    assert health(server, b"details=1") == Health(
        500, {"status": "error", "errors": [{"type": "CONNECTION", "error": text, **more}]}
    )


@pytest.mark.parametrize(
    "name",
    [
        *("js-enabled", "js-enabled-only", "js-server-only", "js-meta-only"),
        *("leaf-remotes-connected", "operators-valid", "details", "startup"),
    ],
)
def test_bad_parameters_are_refused(name: str) -> None:
    with pytest.raises(BadMonitorQuery, match=f"Error decoding boolean for '{name}'"):
        HealthzOptions.from_query(Query(f"{name}=x".encode()))


@pytest.mark.parametrize(
    ("query", "kind", "text"),
    [
        (b"account=Z", "ACCOUNT", 'JetStream account "Z" not found'),
        (b"account=A&stream=T", "STREAM", 'JetStream stream "T" not found on account "A"'),
        (
            b"account=A&stream=S&consumer=d",
            "CONSUMER",
            'JetStream consumer "d" not found for stream "S" on account "A"',
        ),
    ],
)
def test_an_asset_that_is_not_there(server: FakeServer, query: bytes, kind: str, text: str) -> None:
    world = World()
    world.stream()
    world.consumer()
    server.jetstream = world.jetstream
    assert health(server, query) == Health(404, {"status": "unavailable", "error": text})
    detailed = health(server, query + b"&details=1")
    assert detailed.code == 404
    assert [(each["type"], each["error"]) for each in detailed.page["errors"]] == [(kind, text)]
    assert health(server, query + b"&js-enabled-only=1").code == 200
    assert health(server, b"account=A&stream=S&consumer=c").code == 200
    assert health(server, b"account=A&stream=S").code == 200
    assert health(server, b"account=A").code == 200


def _report(server: FakeServer, *problems: StoreProblem) -> None:
    server.jetstream_problems = lambda assigned=True: problems  # type: ignore[method-assign]


def test_a_stream_that_could_not_be_recovered(server: FakeServer) -> None:
    server.jetstream = World().jetstream
    _report(server, StoreProblem("reason", "A", "S", unopened=True))
    text = "JetStream stream 'A > S' could not be recovered: reason"
    more = advice(table.STREAM_UNOPENED)
    assert health(server) == Health(503, {"status": "unavailable", "error": text, **more})
    errors = [{"type": "STREAM", "account": "A", "stream": "S", "error": text, **more}]
    assert health(server, b"details=1") == Health(503, {"status": "error", "errors": errors})
    assert health(server, b"account=A&stream=S").code == 503
    assert health(server, b"account=A&stream=T").code == 404
    assert health(server, b"account=B").code == 404


def test_problems_are_shown_while_the_server_has_no_streams(server: FakeServer) -> None:
    _report(server, StoreProblem("no database"), StoreProblem("3 messages are lost", "A", "S"))
    lost = "JetStream stream 'A > S': 3 messages are lost"
    assert health(server, b"details=1").page["errors"] == [
        {"type": "JETSTREAM", "error": "no database", **advice(table.STORE_FAULT)},
        {
            "type": "STREAM",
            "account": "A",
            "stream": "S",
            "error": lost,
            **advice(table.STORE_FAULT),
        },
    ]
    assert health(server, b"account=B").page["error"] == "no database"
    # a restart would not help, so probes for liveness succeed
    assert health(server, b"js-enabled-only=1").code == 200


def test_expired_operators_keep_a_server_from_being_ready(server: FakeServer) -> None:
    """Liveness fails only on request: a restart would not help."""
    now, world = int(server.now()), Operators()
    query = b"js-enabled-only=1&operators-valid=1"
    assert health(server, query) == Health(200, {"status": "ok"})

    def use(*times: dict[str, int]) -> None:
        server.options = Options(operator=tuple(world.operator_jwt(claims) for claims in times))

    use({"exp": now - 10}, {"exp": now - 5}, {"nbf": now + 5})
    assert health(server).code == health(server, b"js-server-only=1").code == 503
    assert health(server, b"js-enabled-only=1").code == 200
    found = health(server, query)
    assert (found.code, found.page["status"]) == (503, "unavailable")
    name = world.operator.public_key
    assert found.page["error"] == f'trusted operator "{name}" JWT expired at {rfc3339(now - 5)}'
    use({"nbf": now + 5}, {"nbf": now + 9})
    text = f'trusted operator "{name}" JWT is not valid before {rfc3339(now + 5)}'
    assert health(server, query).page["error"] == text
    use({"exp": now - 10}, {})
    assert health(server, query) == Health(200, {"status": "ok"})


@pytest.mark.parametrize("condition", table.CONDITIONS, ids=lambda each: each.name)
def test_page_requests_and_metrics_follow_the_table(
    server: FakeServer, condition: table.HealthCondition
) -> None:
    server.client_problems = lambda: [condition.problem("why")]  # type: ignore[method-assign]
    metrics = samples(page_of(server))
    for check in table.HealthCheck:
        answer, fails = (
            health(server, check.path.partition("?")[2].encode()),
            check in condition.fails,
        )
        assert (answer.code != 200) == fails
        entry = answer.page if fails else answer.page["warnings"][0]
        assert entry.items() >= advice(condition).items()
        requested = finished(page_requests(server)["HEALTHZ"].answer({check.parameter: True}))
        assert requested == {**answer.page, "status_code": answer.code}
        assert metrics["pubsub_health_check_failed"][check.name.lower(),] == fails
    (labels,) = (key for key, count in metrics["pubsub_health_conditions"].items() if count)
    assert labels == (condition.name, "error" if condition.fails else "warning")
    assert metrics["gnatsd_healthz_status"] == {(): bool(condition.fails)}


def test_only_details_have_all_warnings(server: FakeServer) -> None:
    server.tls_not_after = server.now() + 1
    _report(server, *[table.CHANGE_REJECTED.problem("why", "A", "S")] * 50)
    assert len(health(server).page["warnings"]) == 10
    assert len(health(server, b"details=1").page["warnings"]) == 50
    server.time += 2
    assert health(server).page["warnings"][0]["condition"] == "certificate_expired"


@pytest.mark.parametrize(("used", "limit", "warns"), [(91, 100, 1), (89, 100, 0), (91, 0, 0)])
def test_memory_near_its_limit_is_a_warning(server, monkeypatch, used, limit, warns) -> None:
    monkeypatch.setattr(server, "usage", lambda: ProcessUsage(0, used << 20, 2, limit << 20))
    answer = health(server)
    assert answer.code == 200
    assert [each["condition"] for each in answer.page.get("warnings", ())] == ["memory_low"] * warns
