"""A change runs once and gets one answer, whichever way it comes and whoever leads."""

from collections import Counter
from functools import partial

import pytest
from twisted.internet.defer import succeed

from pubsub.jetstream.routing.change_handover import ChangeHandovers
from pubsub.jetstream.routing.takers import ChangeTakers
from tests.jetstream.clustered.looking import code, config
from tests.jetstream.clustered.remote_changes import (
    _NOT_FOUND,
    _OFFLINE,
    _UNAVAILABLE,
    consumer,
    life,
    once,
    step_down,
)
from tests.jetstream.clustered.topologies import _edit
from tests.jetstream.clustered.ways_in import WAYS
from tests.simulation.controls import remove_takers


def live(remote, replicas):
    """Return the codes of all answers, and how often each change has run."""
    answers = []
    for api, body, _ in life(replicas):
        answers.append(remote.send(api, body))
        remote.cluster.scheduler.run(5, answers[-1].__len__)
    remote.cluster.advance(3)
    return [[code([it]) for it in each] for each in answers], remote.runs()


@pytest.mark.parametrize("way", WAYS)
def test_each_change_runs_once_also_with_a_slow_link(way):
    with WAYS[way]() as remote:
        for number, slow in enumerate([[], *([each] for each in remote.members)]):
            remote.delay(*slow, seconds=0.4)
            for replicas in (3, 1)[: 2 - number // 2]:
                assert live(remote, replicas) == once(replicas), (slow, replicas)
            remote.delay(*slow, seconds=0)
        assert remote.cluster.failures == []


@pytest.mark.parametrize("has_rule", [True, False])
@pytest.mark.parametrize("way", ["hub", "import at the members"])
def test_a_late_copy_at_a_follower_does_not_run(monkeypatch, way, has_rule):
    if not has_rule:
        remove_takers(monkeypatch)
    with WAYS[way]() as remote:
        remote.near.stream()
        remote.stall(remote.cluster.others(remote.cluster.leader_of())[0])
        assert remote.ask("STREAM.PURGE.S") == 0
        remote.cluster.advance(6)
        remote.near.publish("S.a")
        remote.cluster.heal()
        remote.cluster.advance(1)
        assert remote.near.request("STREAM.INFO.S")["state"]["messages"] == has_rule


def test_with_remotes_on_some_members_a_change_runs_at_most_once():
    with WAYS["hub"](edit=lambda it: _edit(it["n3"], r"leafnodes .*", "")) as remote:
        cluster, operator = remote.cluster, remote.cluster.client("n1", "SYS")
        stream = remote.near.stream()["config"]
        for taker, other in ("n2", "n3"), ("n3", "n2"):
            for client, api, name in (remote.near, "STREAM", taker), (operator, "META", other):
                suffix, body = ".S" * (api == "STREAM"), {"placement": {"preferred": name}}
                client.request(f"{api}.LEADER.STEPDOWN{suffix}", body)
                cluster.advance(1)
            remote.runs()
            changes = (
                ("STREAM.PURGE.S", None),
                ("STREAM.DELETE.T", None),
                ("STREAM.CREATE.S", stream),
            )
            reads = ("INFO", None), ("STREAM.NAMES", None), ("STREAM.INFO.S", None)
            codes = [remote.ask(*each) for each in (*changes, *reads)]
            # Nor does any answer of n3 reach the hub.
            assert codes == (
                [0, None, 0, 0, 0, 0] if other == "n3" else [None, _NOT_FOUND, None, 0, 0, None]
            )
            cluster.advance(1)
            assert {*remote.runs().values()} == {1}
        assert any("its leader, n3, has no connection to the hub" in it for it in cluster.log)


def work_during(remote, operation):
    """Send changes all the time, without waiting; return what is wrong with them afterwards."""
    cluster, sent, is_over = remote.cluster, [], []

    def send():
        number = len(sent)
        api, body = (
            ("CONSUMER.CREATE.S.c", consumer(description=str(number))),
            (f"STREAM.DELETE.T{number}", None),
            (f"STREAM.PURGE.T{number}", None),
        )[number % 3]
        sent.append((api, remote.send(api, body)))
        if not is_over:
            cluster.scheduler.after(0.004, send)

    remote.runs()
    send()
    cluster.advance(0.1)
    operation()
    cluster.advance(0.2)
    is_over.append(True)
    # An answer for another cluster waits up to 2 s for a server that has stopped meanwhile.
    cluster.advance(3)
    subjects = Counter(api for api, _ in sent)
    runs = {api: count for api, count in remote.runs().items() if api in subjects}
    wrong = [(api, answers) for api, answers in sent if len(answers) != 1]
    wrong += [(api, it) for api, it in sent if len(it) == 1 and code(it) not in (0, _NOT_FOUND)]
    last = (len(sent) - 1) // 3 * 3
    if remote.near.request("CONSUMER.INFO.S.c")["config"]["description"] != str(last):
        wrong.append("the last update is overtaken")
    return wrong or ([] if runs == subjects else ["runs"])


def lead_all(remote, name):
    for of in "S", "":
        step_down(remote, of, placement={"preferred": name})
        remote.cluster.advance(1)


@pytest.mark.parametrize("way", WAYS)
def test_planned_handovers_are_invisible(way):
    with WAYS[way]() as remote:
        cluster = remote.cluster
        remote.near.stream()
        cluster.advance(1)
        for of in "S", "":
            assert work_during(remote, partial(step_down, remote, of)) == [], of
        # A link ends with its server.
        victim = next(
            each
            for each in remote.members[:0:-1]
            if not (each.server.gateways.table and each.server.gateways.table.inbound)
        )
        lead_all(remote, victim.name)
        assert (
            work_during(remote, lambda: (victim.stop(), cluster.until(lambda: not victim.is_up)))
            == []
        )
        assert cluster.failures == []


@pytest.mark.parametrize("of", ["S", ""], ids=["stream", "meta"])
@pytest.mark.parametrize("step", ["_is_needed", "note", "buffers"])
def test_they_are_not_if_a_step_is_left_out(step, of):
    with WAYS["hub"]() as remote:
        remote.near.stream()
        remote.cluster.advance(1)
        remote.cluster.patch.setattr(ChangeHandovers, step, lambda *_: False)
        assert work_during(remote, partial(step_down, remote, of))


@pytest.mark.parametrize("of", ["S", ""], ids=["stream", "meta"])
def test_a_leader_whose_transfer_fails_takes_what_it_has_buffered(of):
    with WAYS["hub"]() as remote:
        remote.near.stream()
        remote.cluster.advance(1)
        remote.cluster.patch.setattr(
            "pubsub.consensus.group.RaftGroup.transfer", lambda *_: succeed(False)
        )
        assert work_during(remote, partial(step_down, remote, of)) == []
        for each in remote.members:
            handovers = each.server.jetstream.cluster.takers.handovers
            assert (handovers._handovers, handovers._size) == ({}, 0)


@pytest.mark.parametrize("way", ["hub", "plain member"])
def test_scaling_and_a_move_are_invisible(way):
    with WAYS[way]() as remote:
        remote.near.stream(num_replicas=1)
        first = remote.cluster.leader_of()

        def move():
            remote.near.request("STREAM.PEER.EVACUATE.S", {"peer": first.name})
            remote.cluster.until(lambda: remote.cluster.serving() not in ([], [first]))
            remote.cluster.advance(0.5)
            remote.near.request("STREAM.UPDATE.S", config())

        assert work_during(remote, move) == []


def test_a_consumer_can_follow_the_creation_of_its_stream_at_once():
    with WAYS["hub"]() as remote:
        names = [f"S{number}" for number in range(100)]
        sent = [
            remote.send(api, body)
            for name in names
            for api, body in (
                (f"STREAM.CREATE.{name}", config(name)),
                (f"CONSUMER.CREATE.{name}.c", consumer() | {"stream_name": name}),
            )
        ]
        remote.cluster.advance(4)
        assert {*map(code, sent)} == {0}


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("way", ["hub", "plain member"])
def test_updates_that_overlap_the_creation_of_their_stream_are_answered(way, replicas):
    with WAYS[way]() as remote:
        # The two copies of a request have to arrive closer together than a creation takes.
        for each in remote.members:
            each.slow_syncs(0.02)
        for name in "STU":
            stream, sent = config(name, num_replicas=replicas), []
            remote.send(f"STREAM.CREATE.{name}", stream)
            for _ in range(50):
                sent.append(remote.send(f"STREAM.UPDATE.{name}", stream))
                remote.cluster.advance(0.011)
            remote.cluster.advance(1)
            codes = {tuple(code([it]) for it in each) for each in sent}
            assert codes - {(_NOT_FOUND,) * 2} == {(_NOT_FOUND,), (0,)}


def test_a_remote_of_another_account_does_not_count():
    def edit(cluster):
        other = f'{{url: "nats://B:secret@{cluster["n4"].address}:7422", account: B}}'
        _edit(cluster["n2"], r"remotes: \[", f"remotes: [{other}, ")

    with WAYS["hub"](edit=edit) as remote:
        stream = remote.near.stream()["config"]
        step_down(remote, placement={"preferred": "n2"})
        step_down(remote, "", placement={"preferred": "n1"})
        remote.cluster.advance(1)
        answers = remote.send("STREAM.CREATE.S", stream)
        remote.cluster.advance(1)
        assert code(answers) == 0
        assert not any("may be lost" in line for line in remote.cluster.log)


@pytest.mark.parametrize("way", ["hub", "plain member"])
def test_a_change_without_a_taker_gets_one_error(way):
    with WAYS[way]() as remote:
        cluster = remote.cluster
        for replicas, name in (1, "ONE"), (2, "TWO"):
            while "n1" in str(remote.near.stream(name, num_replicas=replicas)["cluster"]):
                remote.near.request(f"STREAM.DELETE.{name}")
                remote.near.stream(f"PAD{cluster.scheduler.chance.getrandbits(20)}", num_replicas=1)
        (victim := cluster.leader_of("ONE")).crash()
        cluster.advance(15)
        answers = [remote.send(f"STREAM.PURGE.{name}") for name in ("ONE", "TWO")]
        cluster.advance(1)
        assert [*map(code, answers)] == [_OFFLINE, _UNAVAILABLE]
        assert remote.ask("STREAM.DELETE.TWO") == 0
        remote.near.stream("OWN", num_replicas=1)
        remote.near.stream("ALL")
        (survivor,) = cluster.serving("OWN")
        next(each for each in remote.members if each not in (victim, survivor)).crash()
        cluster.advance(15)
        answers = [
            remote.send(*each)
            for each in (
                ("STREAM.CREATE.NEW", config("NEW")),
                ("STREAM.DELETE.OWN", None),
                ("STREAM.PURGE.NONE", None),
                ("STREAM.CREATE.ALL", config("ALL")),
                ("STREAM.PURGE.OWN", None),
                ("STREAM.CREATE.OWN", config("OWN", num_replicas=1)),
            )
        ]
        cluster.advance(1)
        # the survivor cannot tell the crashes from a partition
        assert [code(each) if each else None for each in answers] == [None] * 4 + [0, 0]


@pytest.mark.parametrize("has_rule", [True, False])
def test_a_member_that_is_cut_off_does_not_refuse_what_the_others_run(monkeypatch, has_rule):
    if not has_rule:
        monkeypatch.setattr(ChangeTakers, "_may_elect", lambda *_: False)
    with WAYS["hub"]() as remote:
        cluster = remote.cluster
        remote.near.stream()
        alone, *others = remote.members
        cluster.block([alone], others)
        cluster.block(others, [alone])
        cluster.advance(25)
        answers = [remote.send("STREAM.PURGE.S"), remote.send("STREAM.CREATE.T", config("T"))]
        cluster.advance(3)
        codes = [sorted(code([it]) for it in each) for each in answers]
        assert codes == [[0] if has_rule else [0, _UNAVAILABLE]] * 2
