"""A labelled request that only a server without grants receives gets an error."""

from __future__ import annotations

import pytest

from pubsub.router.internal import InternalClient
from tests.client.restricted import pub, site, user  # noqa: F401 (a fixture)

TEXT = "does not serve users with grants"
REQUESTS = b"".join(
    pub(b"$JS.API." + each, b"_INBOX.r") for each in (b"STREAM.INFO.S", b"DIRECT.GET.KV_b")
)


def serve(server, *, knows_grants, delay=0.0, since=0.0, lost=0):
    """Add a JetStream that answers probes. It loses all that arrives before a time, and a number of
    labelled probes, as if they had reached a stalled member."""
    clock, probes = server.clock, []
    client, since = InternalClient(server.router, "$G", clock), clock.seconds() + since

    def received(message):
        if message.subject.endswith(b"API.INFO") and clock.seconds() >= since:
            probes.append(message)
            is_lost = sum(b"GRANTED" in each.subject for each in probes) <= lost
            if (knows_grants and not is_lost) or b"GRANTED" not in message.subject:
                clock.callLater(delay, client.publish, message.reply, b"{}")

    client.subscribe(b"$JS.API.>", received)
    return probes


def errors(server, client):
    client.send(REQUESTS)
    server.clock.pump([0.1] * 90)
    return client.received().decode().count(TEXT)


@pytest.mark.parametrize("knows_grants", [True, False])
@pytest.mark.parametrize(
    "trouble", [{}, {"delay": 2.0}, {"since": 2.0}, {"lost": 9}, {"lost": 9, "delay": 2.0}], ids=str
)
def test_only_a_server_without_grants_causes_errors(site, log, knows_grants, trouble):  # noqa: F811
    serve(site, knows_grants=knows_grants, **trouble)
    assert errors(site, site.login(user())) == (0 if knows_grants else 2)
    assert sum(TEXT in line for line in log) == (not knows_grants)
    assert bool(site.context.grant_probes["$G"].problem) == (not knows_grants)


def test_an_outage_is_not_blamed_on_grants(site):  # noqa: F811
    serve(site, knows_grants=False, since=100.0)
    assert errors(site, site.login(user())) == 0


def test_an_upgrade_ends_the_errors_and_the_probes(site):  # noqa: F811
    ann = site.login(user())
    serve(site, knows_grants=False)
    assert [errors(site, ann), errors(site, ann)] == [2, 2]
    probes = serve(site, knows_grants=True)
    assert [errors(site, ann), errors(site, ann)] == [0, 0]
    assert (len(probes), site.context.grant_probes["$G"].problem) == (2, "")


def test_after_a_failure_any_number_of_requests_get_errors(site, monkeypatch):  # noqa: F811
    monkeypatch.setattr("pubsub.client.grant_probes._MOST_WAITING", 1)
    ann = site.login(user())
    serve(site, knows_grants=False)
    assert [errors(site, ann), errors(site, ann)] == [1, 2]
