"""The simulation finds each of the faults that are built into the servers."""

from __future__ import annotations

import subprocess
from collections import Counter
from itertools import count, islice
from typing import Any

import pytest

from pubsub.consensus.frames import RecordKind
from pubsub.consensus.peers import RaftPeer
from tests.linearizability.checker import needs_go
from tests.simulation.cluster import Cluster
from tests.simulation.command import COMMAND
from tests.simulation.controls import CONTROLS, forget_votes
from tests.simulation.hooks import Hooks
from tests.simulation.quorums import PRE_VOTE, VOTE, VOTE_RESPONSE, Quorums, messages
from tests.simulation.search import is_exposed
from tests.simulation.simulation import Simulation
from tests.simulation.surroundings import running
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def _is_plain(simulation: Simulation) -> bool:
    """Three servers take the least time, and a key would hide what their files contain."""
    configs = [each.config for each in simulation.workloads]
    return (
        len(simulation.cluster.machines) == 3
        and not simulation.is_encrypted
        and all((each["storage"], each["num_replicas"]) == ("file", 3) for each in configs)
    )


def _seeds(workload: str = "") -> list[int]:
    found = (
        seed
        for seed in count(1)
        if _is_plain(simulation := Simulation(seed))
        if not workload or [each.name for each in simulation.workloads] == [workload]
    )
    return [*islice(found, 20)]


@pytest.mark.parametrize(
    ("control", "workload", "finding"),
    [
        ("acknowledge-before-the-sync", "", "has not synced|synced on"),
        ("keep-an-id-after-a-wipe", "", "returns without its log"),
        ("serve-before-the-first-own-entry", "", "starts at|has not proposed"),
        ("skip-the-read-barrier", "KV", "invariant 5"),
        ("write-before-the-commit", "", "invariant 2"),
        ("answer-an-unknown-outcome-with-an-error", "", "invariant 3: .* was refused"),
        ("lead-with-a-hanging-disk", "", "only n. has had a fault"),
        ("expect-heartbeats-in-time-behind-bulk-data", "", "an election without a fault"),
        ("take-a-full-route-for-a-silent-one", "", "an election without a fault"),
        ("store-late-copies", "", "invariant 28"),
        ("apply-late-requests", "", "invariant 29"),
        ("let-any-server-take-changes-from-hubs", "", "invariant 30"),
        ("let-any-server-take-imported-changes", "", "invariant 30"),
        ("take-changes-without-a-fence", "", "invariant 30"),
    ],
)
# With an outdated hint, the rarest controls need some fifty histories.
@pytest.mark.time_limit(600)
def test_random_faults_expose_a_control(control: str, workload: str, finding: str) -> None:
    assert is_exposed(CONTROLS[control], finding, Simulation, _seeds(workload))


@needs_go
@pytest.mark.slow
def test_an_engine_that_proposes_during_a_change_of_members_is_found() -> None:
    arguments = ["--seed", str(_seeds()[0]), "--minutes", "1", "--first"]
    arguments += ["--control", "propose-during-a-change-of-members"]
    done = subprocess.run(
        [*COMMAND, *arguments],
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    assert "is proposed behind a change of members" in done.stdout
    assert "repeat: python -m tests.simulation --seed" in done.stdout
    assert done.returncode == 1


@pytest.mark.parametrize("forgets", [False, True])
def test_a_replica_that_restarts_between_two_candidates_votes_once(forgets: bool) -> None:
    with Cluster(3) as cluster:
        hooks = Hooks(cluster.patch, Counter())
        cluster.client().stream("S")
        voter = cluster.leader_of("S")
        one, other = cluster.others(voter)
        group = voter.meta.catalog.find("A", "S").group
        Quorums(hooks)
        if forgets:
            forget_votes(hooks)
        requests: dict[Any, Any] = {}
        answers: list[Any] = []

        def hold_back(send: Any, peer: RaftPeer, kind: int, data: bytes) -> None:
            """The voter does not campaign, the others do so once, and no vote arrives."""
            machine, types = running().machine, (PRE_VOTE, VOTE, VOTE_RESPONSE)
            found = messages(data, types) if kind == RecordKind.MESSAGES else ()
            message = next((each for key, each in found if key == group), None)
            if message is not None and message.type == VOTE and peer.server == voter.meta.server:
                requests.setdefault(machine, lambda: send(peer, kind, data))
            elif message is not None and message.type == VOTE_RESPONSE:
                answers.append(message)
                send(peer, kind, data)
            elif message is None or (machine is not voter and machine not in requests):
                send(peer, kind, data)

        hooks.around(RaftPeer, "send_urgent", hold_back)
        cluster.block([one], [other])
        cluster.block([other], [one])
        voter.restart()
        cluster.until(lambda: len(requests) == 2)
        for candidate in one, other:
            # a candidate would tell the voter that it has won
            cluster.advance(1)
            candidate.process.arrive(requests[candidate])
            known = len(answers)
            cluster.until(lambda: len(answers) > known)  # noqa: B023
            candidate.pause()
            voter.restart()
    assert [bool(each.reject) for each in answers] == [False, not forgets]
    assert answers[0].term == answers[1].term
    assert ["votes for" in str(each) for each in hooks.findings] == [True] * forgets
