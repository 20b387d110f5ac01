"""Each fence of a server that begins to take changes or messages, with its negative control."""

from functools import partial

import pytest
from twisted.internet.defer import ensureDeferred, fail

from pubsub.consensus.interfaces import NoAnswer
from pubsub.jetstream.catalog.meta import MetaGroup
from pubsub.jetstream.interfaces import META
from pubsub.jetstream.replicas.handover import Handover
from pubsub.jetstream.routing import arrivals, takers
from pubsub.jetstream.routing.forwarding import Forwarding
from pubsub.jetstream.routing.request import Mandate
from pubsub.jetstream.routing.takers import ChangeTakers
from tests.jetstream.clustered.looking import ask, clustered, code, config, messages
from tests.jetstream.clustered.remote_changes import consumer, step_down
from tests.jetstream.clustered.takers import catch_up, create_at, fenced, is_reported, no_fence
from tests.jetstream.clustered.ways_in import WAYS

both_ways = pytest.mark.parametrize("way", ["hub", "plain member"])


def remove_stream_fences(cluster):
    cluster.patch.setattr(Handover, "_fence", lambda *_, **__: no_fence(cluster))
    for each in cluster.machines[:3]:
        each.server.jetstream.accounts["A"].fence = lambda _: None


@fenced
@both_ways
@pytest.mark.parametrize("is_planned", [True, False])
def test_next_leader_of_a_stream(way, is_planned, is_fenced):
    with WAYS[way]() as remote:
        cluster, (near, old, new) = remote.cluster, remote.members
        create_at(remote, old, 3)
        remote.stall(near, new)
        assert remote.ask("STREAM.PURGE.S") == 0
        if not is_fenced:
            remove_stream_fences(cluster)
        remote.near.patience = 30
        step_down(remote) if is_planned else old.crash()
        cluster.until(lambda: cluster.serving() not in ([], [old]))
        cluster.advance(3)
        remote.near.publish("S.a")
        catch_up(remote)
        assert (messages(remote.near), is_reported(remote)) == (is_fenced, is_fenced)


@fenced
@both_ways
@pytest.mark.parametrize("replicas", [1, 3])
def test_first_leader_of_a_recreated_stream(way, replicas, is_fenced):
    with WAYS[way]() as remote:
        old, new = remote.cluster.others(remote.meta_leader)[:2]
        create_at(remote, old, replicas)
        remote.stall(new)
        assert remote.ask("STREAM.PURGE.S") == 0
        remote.near.request("STREAM.DELETE.S")
        if not is_fenced:
            remove_stream_fences(remote.cluster)
        client = create_at(remote, new, replicas)
        catch_up(remote)
        assert messages(client) == is_fenced


@fenced
@pytest.mark.parametrize("replicas", [1, 3])
def test_first_leader_stores_no_message_of_the_deleted_stream(replicas, is_fenced):
    with WAYS["plain member"]() as remote:
        old, new = remote.cluster.others(remote.meta_leader)[:2]
        create_at(remote, old, replicas)
        watched = remote.cluster.client(new).listen("S.old")
        remote.stall(new)
        remote.client.publish("S.old")
        remote.near.request("STREAM.DELETE.S")
        if not is_fenced:
            remove_stream_fences(remote.cluster)
        client = create_at(remote, new, replicas)
        catch_up(remote)
        assert (len(watched), messages(client)) == (1, 1 + (not is_fenced))
        remote.cluster.advance(1)
        assert any("> S: dropped 1 late message" in it for it in remote.cluster.log) == is_fenced


@fenced
@both_ways
@pytest.mark.parametrize("end", ["stop", "crash"])
def test_next_meta_leader(way, end, is_fenced):
    with WAYS[way]() as remote:
        cluster, old = remote.cluster, remote.meta_leader
        others = cluster.others(old)[:2]
        create_at(remote, old, 3)
        remote.stall(*others)
        assert remote.ask("STREAM.DELETE.S") == 0
        client = create_at(remote, others[0], 3)
        if not is_fenced:
            cluster.patch.setattr(ChangeTakers, "fence", lambda *_, **__: no_fence(cluster))
        getattr(old, end)()
        cluster.until(lambda: not old.is_up and any(each.meta.leads for each in others))
        catch_up(remote)
        assert client.request("STREAM.NAMES")["total"] == is_fenced


@fenced
def test_next_meta_leader_does_not_purge_an_account_again(is_fenced):
    with WAYS["plain member"]() as remote:
        cluster, old = remote.cluster, remote.meta_leader
        others = cluster.others(old)[:2]
        remote.stall(*others)
        assert cluster.client(remote.machine, "SYS").request("ACCOUNT.PURGE.A")["initiated"]
        client = create_at(remote, others[0], 3)
        if not is_fenced:
            cluster.patch.setattr(ChangeTakers, "fence", lambda *_, **__: no_fence(cluster))
        old.crash()
        cluster.until(lambda: any(each.meta.leads for each in others))
        catch_up(remote)
        assert client.request("STREAM.NAMES")["total"] == is_fenced


@fenced
def test_meta_leader_after_a_deletion(is_fenced):
    """It would keep the consumer for the stream that is being created."""
    with WAYS["hub"]() as remote:
        cluster, leader = remote.cluster, remote.meta_leader
        client = create_at(remote, cluster.others(leader)[0], 3)
        remote.stall(leader)
        assert remote.ask("CONSUMER.CREATE.S.c", consumer()) == 0
        if not is_fenced:
            cluster.patch.setattr(ChangeTakers, "fence", lambda *_, **__: no_fence(cluster))
        client.request("STREAM.DELETE.S")
        client.begin("$JS.API.STREAM.CREATE.S", b'{"name": "S", "num_replicas": 3}')
        cluster.until(lambda: leader.meta.catalog.find("A", "S"))
        catch_up(remote)
        assert client.request("CONSUMER.NAMES.S")["total"] == 1 - is_fenced


@fenced
@both_ways
def test_meta_leader_that_wakes_has_lost_its_mandate(way, is_fenced):
    with WAYS[way]() as remote:
        cluster, old = remote.cluster, remote.meta_leader
        other = cluster.others(old)[0]
        create_at(remote, other, 3)
        if not is_fenced:
            cluster.patch.setattr(ChangeTakers, "_mandate", lambda *_: Mandate(lambda: True, False))
        old.pause()
        cluster.block(cluster.others(old)[:2], [old])
        assert remote.ask("STREAM.DELETE.S") is None
        assert remote.ask("STREAM.DELETE.S") == 0
        cluster.advance(6)
        client = create_at(remote, other, 3)
        old.pause(False)
        cluster.advance(0.1)
        catch_up(remote)
        cluster.advance(5)
        assert client.request("STREAM.NAMES")["total"] == is_fenced


@fenced
def test_meta_leader_passes_a_change_on_only_with_a_quorum(is_fenced):
    """The loss of contact is a second fence, which would hide the lack of this one."""
    with WAYS["hub"]() as remote:
        cluster, old = remote.cluster, remote.meta_leader
        other = cluster.others(old)[0]
        create_at(remote, other, 3)
        cluster.patch.setattr(Forwarding, "has_lost_contact", lambda *_: False)
        old.meta.is_online = bool
        if not is_fenced:
            cluster.patch.setattr(takers, "Mandate", lambda holds, **_: Mandate(holds, False))
        old.pause()
        cluster.block(cluster.others(old)[:2], [old])
        assert remote.ask("STREAM.DELETE.S") is None
        assert remote.ask("STREAM.DELETE.S") == 0
        client = create_at(remote, other, 3)
        old.pause(False)
        cluster.advance(1)
        catch_up(remote)
        assert client.request("STREAM.NAMES")["total"] == is_fenced


def test_meta_leader_that_is_behind_leaves_a_change_to_the_new_stream():
    with WAYS["hub"]() as remote:
        cluster, leader = remote.cluster, remote.meta_leader
        meta = leader.meta
        create_at(remote, cluster.others(leader)[0], 3)
        # Until its next read, its catalog lacks the stream.
        meta.catalog.find, refresh = lambda *_: None, meta.refresh
        meta.refresh = lambda: (vars(meta.catalog).pop("find", None), refresh())[1]
        cluster.patch.setattr(MetaGroup, "has_applied_all", False)
        answers = remote.send("STREAM.PURGE.S")
        cluster.advance(1)
        assert code(answers) == 0


def changes_of(machine):
    return clustered(machine).takers.handovers


def test_buffer_of_a_successor_takes_no_older_change():
    with WAYS["hub"]() as remote:
        cluster, (_, old, new) = remote.cluster, remote.members
        create_at(remote, old, 3)
        remote.stall(new)
        assert remote.ask("STREAM.PURGE.S") == 0
        remote.near.publish("S.a")
        ask(remote.near, "STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": new.name}})
        cluster.until(lambda: any(it.is_buffering for it in changes_of(new)._handovers.values()))
        catch_up(remote)
        assert (cluster.leader_of(), messages(remote.near)) == (new, 1)


@pytest.mark.parametrize("fault", ["no answer", "another leader"])
def test_successor_without_all_digests_repeats_no_change(fault):
    with WAYS["hub"]() as remote:
        cluster, old = remote.cluster, remote.meta_leader
        new, third = cluster.others(old)[:2]
        cut = partial(changes_of(old)._cut, META, old.meta.group, [new.meta.server])

        def transfer(machine, successor):
            with machine.process.entered():
                machine.meta.group.transfer(successor.meta.server)
            cluster.until(lambda: successor.meta.leads)

        # The old leader takes changes until its round trip to the hub has ended.
        cluster.network.shape(old.address, remote.machine.address, 0.3, 0)
        with old.process.entered():
            done = ensureDeferred(cut())
        cluster.until(lambda: any(it.is_buffering for it in changes_of(new)._handovers.values()))
        if fault == "no answer":
            cluster.patch.setattr(changes_of(old), "answer", lambda *_: fail(NoAnswer()))
        else:
            cluster.until(lambda: done.called)
            transfer(old, old := third)
            cluster.advance(0.2)
        assert remote.ask("STREAM.DELETE.T") is not None
        transfer(old, new)
        cluster.advance(1)
        assert remote.runs()["STREAM.DELETE.T"] == 1


@pytest.mark.parametrize(("replicas", "is_fenced"), [(1, True), (3, True), (3, False)])
def test_leader_that_wakes_has_lost_its_mandate(replicas, is_fenced):
    with WAYS["hub"]() as remote:
        cluster = remote.cluster
        old, new = cluster.others(remote.meta_leader)[:2]
        create_at(remote, old, replicas)
        if not is_fenced:
            cluster.patch.setattr(ChangeTakers, "_holds", lambda *_: True)
        old.pause()
        cluster.block(cluster.others(old)[:2], [old])
        assert remote.ask("STREAM.UPDATE.S", config(num_replicas=replicas, max_msgs=1)) is None
        cluster.advance(2)
        assert remote.ask("STREAM.DELETE.S") == 0
        client = create_at(remote, new, replicas)
        client.publish("S.a")
        old.pause(False)
        cluster.advance(0.1)
        catch_up(remote)
        cluster.advance(5)
        assert messages(client) == 1 + is_fenced


@fenced
def test_server_that_leaves_the_queue_group_passes_no_change_on(monkeypatch, is_fenced):
    if not is_fenced:
        monkeypatch.setattr(arrivals, "_WITHOUT_TAKER", arrivals._ALL)
    with WAYS["plain member"]() as remote:
        cluster, (near, *others) = remote.cluster, remote.members
        assert near is remote.meta_leader
        remote.stall(*others)
        for number in range(20):
            remote.send(f"STREAM.DELETE.T{number}")
        for each in others:
            with each.process.entered():
                clustered(each).arrivals.take_imported(is_member=True, is_in_queue=False)
        cluster.advance(0.1)
        catch_up(remote)
        assert max(remote.runs().values()) == 2 - is_fenced
