"""A change that arrives after its retry has no effect. Each fence has its negative control."""

from functools import partial
from itertools import count

import pytest

from pubsub.jetstream.catalog.meta import MetaGroup
from pubsub.jetstream.routing.forwarding import Forwarding
from pubsub.jetstream.routing.ordering import StreamQueues
from pubsub.jetstream.routing.router import RequestRouter
from pubsub.jetstream.routing.targets import OtherServer
from tests.jetstream.clustered.looking import ask, clustered, code, config, messages
from tests.jetstream.clustered.steering import prepare
from tests.simulation.cluster import Cluster
from tests.simulation.controls import ignore_the_age_of_requests

CHANGES = {
    "STREAM.DELETE.S": None,
    "STREAM.PURGE.S": None,
    "STREAM.UPDATE.S": config(max_msgs=1),
    "CONSUMER.DELETE.S.c": None,
}
fenced = pytest.mark.parametrize("is_fenced", [True, False])


def retry_and_rebuild(client, api):
    assert "error" not in client.request(api, CHANGES[api])
    verb = "CREATE" if api == "STREAM.DELETE.S" else "UPDATE"
    assert "error" not in client.request(f"STREAM.{verb}.S", config())
    client.consumer()
    assert all("error" not in client.publish("S.a") for _ in range(2))


def is_intact(client):
    return client.request("CONSUMER.INFO.S.c").get("num_pending") == 2


def delay_batches(cluster, machine):
    """Keep what a server forwards or returns, until the result is called."""
    client, kept = clustered(machine).router.client, []
    publish = client.publish
    client.publish = lambda *arguments: not kept.append(arguments)

    def deliver():
        del client.publish
        with machine.process.entered():
            assert [publish(*each) for each in kept]
        cluster.advance(1)

    return deliver


@fenced
@pytest.mark.parametrize("api", CHANGES)
def test_leader_that_wakes_does_not_pass_a_change_on(cluster, api, is_fenced):
    leader, client, other = prepare(cluster)
    if not is_fenced:
        ignore_the_age_of_requests(cluster.patch)
    deliver = delay_batches(cluster, client.machine)
    leader.pause()
    ask(client, api, CHANGES[api])
    cluster.advance(6)
    retry_and_rebuild(other, api)
    leader.pause(False)
    cluster.advance(3)
    deliver()
    assert is_intact(client) == is_fenced


@fenced
@pytest.mark.parametrize("api", [*CHANGES][1:])
def test_time_in_transit_counts(cluster, api, is_fenced):
    leader, client, other = prepare(cluster)
    deliver = delay_batches(cluster, client.machine)
    if not is_fenced:
        cluster.patch.setattr("pubsub.jetstream.routing.arrivals.REQUEST_TIMEOUT", 100)
    ask(client, api, CHANGES[api])
    cluster.advance(4.6)
    retry_and_rebuild(other, api)
    deliver()
    assert cluster.leader_of() is leader
    assert is_intact(other) == is_fenced
    assert any(api in line and "has had no effect" in line for line in cluster.log) == is_fenced


@fenced
def test_lost_contact_ends_a_change_before_its_deadline(cluster, is_fenced):
    cluster.patch.setattr("pubsub.jetstream.routing.arrivals.REQUEST_TIMEOUT", 100)
    if not is_fenced:
        cluster.patch.setattr(Forwarding, "_is_valid", lambda *_: True)
    leader, client, other = prepare(cluster)
    cluster.block([client.machine], [leader])
    ask(client, "STREAM.PURGE.S")
    cluster.advance(2.5)
    retry_and_rebuild(other, "STREAM.PURGE.S")
    cluster.heal()
    cluster.advance(5)
    assert is_intact(other) == is_fenced
    assert "error" not in client.request("STREAM.PURGE.S")


@fenced
def test_token_from_before_a_reboot_is_void(cluster, is_fenced):
    if not is_fenced:
        cluster.patch.setattr(Forwarding, "_is_valid", lambda *_: True)
    leader, client, other = prepare(cluster)
    deliver, tokens = delay_batches(cluster, client.machine), client.machine.meta.tokens
    token = tokens[leader.meta.server]
    tokens[leader.meta.server] = token._replace(reading=token.reading + 1000)
    ask(client, "STREAM.PURGE.S")
    cluster.advance(5)
    retry_and_rebuild(other, "STREAM.PURGE.S")
    deliver()
    assert is_intact(other) == is_fenced


@fenced
def test_return_for_an_earlier_process_matches_no_request(cluster, is_fenced):
    if not is_fenced:
        cluster.patch.setattr("pubsub.jetstream.routing.router.count", lambda _: count())
    leader, client, other = prepare(cluster)
    entry, targets = client.machine, clustered(leader).router.targets
    deliver = delay_batches(cluster, leader)
    targets.choose = lambda *_: OtherServer(other.machine.meta.server)
    for _ in range(2):
        entry.restart()
        cluster.settle()
        answers = ask(cluster.client(entry), "STREAM.PURGE.S")
        cluster.advance(0.5)
        vars(targets).pop("choose", None)
    deliver()
    assert len(answers) == 2 - is_fenced


def test_request_waits_for_a_server_that_is_out_of_contact(cluster):
    """If it were sent, its token would be void."""
    cluster.client().stream(num_replicas=1)
    home = cluster.leader_of()
    client = cluster.client(cluster.others(home)[0])
    forwarding = clustered(client.machine).router.forwarding
    cluster.block([client.machine], [home])
    cluster.until(lambda: forwarding.has_lost_contact(home.meta.server, 1e9))
    answers = ask(client, "STREAM.PURGE.S")
    cluster.advance(0.2)
    cluster.heal()
    cluster.advance(3)
    assert code(answers) == 0


@fenced
@pytest.mark.parametrize("interval", [0.1, 100], ids=["expired", "returned first"])
def test_change_that_was_given_up_is_not_routed_again(cluster, interval, is_fenced):
    cluster.patch.setattr("pubsub.jetstream.routing.router._EXPIRY_INTERVAL", interval)
    cluster.patch.setattr("pubsub.jetstream.routing.arrivals.REQUEST_TIMEOUT", 100)
    if not is_fenced:
        cluster.patch.setattr(RequestRouter, "_is_given_up", lambda *_: False)
    leader, client, other = prepare(cluster)
    cluster.partition(leader)
    ask(client, "STREAM.PURGE.S")
    cluster.advance(3)
    retry_and_rebuild(other, "STREAM.PURGE.S")
    cluster.heal()
    cluster.advance(5)
    assert is_intact(other) == is_fenced


@fenced
@pytest.mark.parametrize("is_local", [True, False])
def test_requests_keep_their_order_across_a_handover(cluster, is_local, is_fenced):
    if not is_fenced:
        cluster.patch.setattr(StreamQueues, "may_go", lambda *_: True)
    _, client, other = prepare(cluster)
    deliver = delay_batches(cluster, client.machine)
    first = ask(client, "STREAM.UPDATE.S", config(max_msgs=1))
    successor = (client if is_local else other).machine
    other.request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": successor.name}})
    cluster.advance(0.1)
    second = ask(client, "STREAM.UPDATE.S", config(max_msgs=2))
    cluster.advance(0.5)
    deliver()
    assert (code(first), code(second)) == (0, 0)
    assert other.request("STREAM.INFO.S")["config"]["max_msgs"] == 1 + is_fenced


@fenced
def test_meta_leader_that_wakes_does_not_purge_an_account(cluster, is_fenced):
    if not is_fenced:
        cluster.patch.setattr(MetaGroup, "confirm_leadership", MetaGroup._refresh)
    old, client, operator = cluster["n1"], cluster.client("n2"), cluster.client("n2", "SYS")
    assert old.meta.leads
    old.pause()
    ask(operator, "ACCOUNT.PURGE.A")
    cluster.advance(6)
    client.stream(num_replicas=1)
    old.pause(False)
    cluster.advance(6)
    assert client.request("STREAM.NAMES")["total"] == is_fenced


def test_server_without_a_replica_remembers_the_leader():
    with Cluster(3) as cluster:
        cluster.client().stream(num_replicas=2)
        (entry,) = (each for each in cluster if not clustered(each).homes.replica("A", "S"))
        router, returned = clustered(entry).router, []
        router.returned = lambda it, real=router.returned: returned.append(real(it))
        cluster.client(entry).request("STREAM.LEADER.STEPDOWN.S")
        cluster.advance(1)
        assert [messages(cluster.client(entry)) for _ in range(5)] == [0] * 5
        assert len(returned) == 1


@pytest.mark.parametrize("is_far", [True, False])
def test_distant_servers_get_more_requests_at_a_time(is_far):
    with Cluster(3) as cluster:
        _, client, _ = prepare(cluster)
        # New routes measure the distance anew.
        cluster.links(delay=0.075 * is_far)
        client.machine.restart()
        cluster.settle()
        cluster.advance(2)
        cluster.links(delay=0.075)
        client = cluster.client(client.machine)
        sent = [ask(client, "STREAM.INFO.S", None) for _ in range(500)]
        cluster.advance(2)
        assert all(sent) == is_far


def test_entry_server_logs_a_request_that_a_frozen_leader_keeps(cluster):
    leader, client, _ = prepare(cluster)
    leader.pause()
    ask(client, "STREAM.PURGE.S", None)
    cluster.advance(6)
    (line,) = [line for line in cluster.log if "gets no response" in line]
    assert "STREAM.PURGE.S" in line
    assert "has not finished it in time" in line
    leader.pause(False)


def test_a_slow_request_that_is_answered_is_not_logged_as_lost(cluster):
    leader, client, _ = prepare(cluster)
    dispatcher = clustered(leader).router.dispatchers["A"]
    dispatcher.answer = partial(leader.process.callLater, 5, dispatcher.answer)
    answers = ask(client, "STREAM.INFO.S", None)
    cluster.advance(8)
    assert code(answers) == 0
    (line,) = [line for line in cluster.log if "STREAM.INFO.S" in line]
    assert "is slow" in line


@pytest.mark.parametrize("expires", [True, False])
def test_copies_of_requests_are_forgotten_with_age(cluster, expires):
    if not expires:
        cluster.patch.setattr("pubsub.jetstream.routing.ordering._MAX_GENERATION_AGE", 1000)
    leader, client, _ = prepare(cluster)
    for _ in range(20):
        cluster.advance(6)
        assert messages(client) == 0
    barrier = clustered(leader).router.messages
    assert len(barrier._older) >= 5 * expires
    assert (len(barrier._originals | barrier._older) <= 10) == expires


def test_nothing_is_forwarded_to_a_server_before_its_first_token(cluster):
    leader, client, other = prepare(cluster)
    other.publish("S.a")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(client.machine.meta, "note_token", lambda *_: None)
        del client.machine.meta.tokens[leader.meta.server]
        answers = ask(client, "STREAM.PURGE.S")
        cluster.advance(0.5)
        assert (answers, messages(other)) == ([], 1)
    cluster.advance(3)
    assert (code(answers), messages(other)) == (0, 0)
