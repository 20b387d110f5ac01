"""Faults that the test builds into the servers, to show that the simulation would find them.

Each control also narrows the faults of the run to those that expose it soon.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pubsub.consensus import library
from pubsub.consensus.entries import GroupLog
from pubsub.consensus.group import RaftGroup
from pubsub.consensus.host import RaftHost
from pubsub.consensus.interfaces import server_of
from pubsub.consensus.peers import RaftPeer
from pubsub.jetstream.api.dispatcher import find_row
from pubsub.jetstream.lifecycle.fence import Fence
from pubsub.jetstream.replicas.leadership import Leadership
from pubsub.jetstream.routing import arrivals, forwarding
from pubsub.jetstream.routing.request import Mandate, RoutedRequest
from pubsub.jetstream.routing.router import RequestRouter
from pubsub.jetstream.routing.takers import ChangeTakers
from pubsub.jetstream.store.commit_queue import Commit
from pubsub.jetstream.store.files.committers import ReplicaCommitter
from pubsub.jetstream.streams.commits import Commits
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    import pytest

    from tests.simulation.hooks import Hooks
    from tests.simulation.simulation import Simulation

__all__ = ["CONTROLS", "forget_votes", "only"]


def only(simulation: Simulation, *kinds: str) -> Hooks:
    """Narrow the faults of a run to some kinds."""
    faults, simulation.trial = simulation.faults, ""
    simulation.late.is_chosen = False
    faults.kinds, faults.interval = [getattr(faults, kind) for kind in kinds], 0.7
    return simulation.watch.hooks


def acknowledge_before_the_sync(simulation: Simulation) -> None:
    def confirm(host: RaftHost) -> None:
        host.clock.callLater(0, host._sync_ended, host._sync_number, host._written, None)

    only(simulation, "power_cut_of_all").before(RaftHost, "_sync", confirm)


def forget_votes(hooks: Hooks) -> None:
    """Let a replica begin without the vote that its log has."""
    hooks.after(GroupLog, "__init__", lambda log, *_: setattr(log, "vote", 0))


def forget_a_vote(simulation: Simulation) -> None:
    """Random faults hardly ever expose this one; ``test_controls.py`` has a history that does."""
    forget_votes(only(simulation, "kill", "partition", "lossy_network"))


def keep_an_id_after_a_wipe(simulation: Simulation) -> None:
    ids: dict[tuple[int, int], int] = {}

    def begin(begin: Any, log: Any, group: int, replica: int, *position: int) -> Any:
        return begin(log, group, ids.setdefault((group, server_of(replica)), replica), *position)

    simulation.faults.victim = simulation.cluster["n1"]
    only(simulation, "wipe").around(GroupLog, "begin", begin)


def serve_before_the_first_own_entry(simulation: Simulation) -> None:
    def lead(group: RaftGroup) -> None:
        if group.is_elected and not group.leads and group._is_applying:
            group.leads, group._leading_term = True, group.term
            group._machine.lead()

    only(simulation, "kill").after(RaftGroup, "_review_role", lead)


def skip_the_read_barrier(simulation: Simulation) -> None:
    hooks = only(simulation, "unnoticed_isolation")
    simulation.faults.interval = 3.0
    hooks.around(Leadership, "_confirm", lambda _, leadership, done: leadership._confirmed(done))


@cache
def _eager_engine() -> tuple[Path, Any]:
    """Build an engine that holds no proposal back; return it, and what keeps its directory."""
    # from the checkout: a wheel has no Go source
    source = Path(__file__).resolve().parents[2] / "pubsub/consensus/engine/group.go"
    kept = tempfile.TemporaryDirectory()
    changed, overlay, built = (Path(kept.name) / each for each in ("go", "overlay", "libraft.so"))
    text, waiting = source.read_text(), "\tcase changing || g.isFailing():\n"
    proposing = text[text.index("\tcase g.successor == 0 && len(g.proposals) > 0:\n") :]
    assert waiting in text
    changed.write_text(text.replace(waiting, proposing[: proposing.index("\tdefault:")] + waiting))
    overlay.write_text(json.dumps({"Replace": {str(source): str(changed)}}))
    options = ["-buildmode=c-shared", "-buildvcs=false", "-trimpath", "-ldflags=-s -w"]
    subprocess.run(
        ["go", "build", *options, f"-overlay={overlay}", "-o", built, "."],
        cwd=source.parent,
        env={**os.environ, "CGO_ENABLED": "1", "GOWORK": "off"},
        check=True,
    )
    return built, kept


def propose_during_a_change_of_members(simulation: Simulation) -> None:
    """This needs a process of its own, which has not loaded the real engine."""
    simulation.cluster.patch.setattr(library, "_PATH", _eager_engine()[0])
    simulation.faults.victim = simulation.cluster["n1"]
    only(simulation, "wipe")


def write_before_the_commit(simulation: Simulation) -> None:
    def write(committer: ReplicaCommitter, commit: Commit) -> None:
        committer.release(commit)
        committer.flush()

    only(simulation, "isolation").after(ReplicaCommitter, "commit", write)


def answer_an_unknown_outcome_with_an_error(simulation: Simulation) -> None:
    def refuse(commits: Commits) -> None:
        for failed in [each for group in commits._under_way() for call, each in group if call]:
            failed(StoreFailed("the leadership has ended"))

    hooks = only(simulation, "deafness")
    simulation.faults.interval = 3.0
    hooks.before(Commits, "abandon", refuse)


def lead_with_a_hanging_disk(simulation: Simulation) -> None:
    simulation.trial = "hanging_log"
    simulation.watch.hooks.around(RaftHost, "rate_disk", lambda *_: None)


def expect_heartbeats_in_time_behind_bulk_data(simulation: Simulation) -> None:
    simulation.trial = "upload"
    simulation.watch.hooks.around(RaftPeer, "_set_delay", lambda *_: None)


def take_a_full_route_for_a_silent_one(simulation: Simulation) -> None:
    simulation.trial = "core_traffic"
    simulation.watch.hooks.around(RaftHost, "is_receiving", lambda *_: False)


def store_late_copies(simulation: Simulation) -> None:
    hooks, late = only(simulation, "step_down"), simulation.late
    late.is_chosen, late.kinds, late.changes = True, [late.one_way_stall], []
    late.has_origins = False
    hooks.around(Fence, "protect", lambda *_: None)


def ignore_the_age_of_requests(patch: pytest.MonkeyPatch) -> None:
    """A forwarded request does not expire on its way, and its receiver becomes its entry server."""
    decode = forwarding._decode

    def anew(*arguments: Any) -> RoutedRequest:
        routed = decode(*arguments)
        routed.deadline, routed.horizon, routed.entry = routed.deadline + 60, routed.horizon + 60, 0
        return routed

    patch.setattr(forwarding, "_decode", anew)


def apply_late_requests(simulation: Simulation) -> None:
    hooks, late = only(simulation, "step_down"), simulation.late
    late.is_chosen, late.kinds, late.has_origins = True, [late.frozen_server], False
    ignore_the_age_of_requests(hooks._patch)


def _from_origin(simulation: Simulation, place: str) -> Hooks:
    hooks, late = only(simulation, "step_down"), simulation.late
    late.is_chosen, late.has_origins, late.places, late.kinds = True, True, [place], []
    return hooks


def remove_takers(patch: pytest.MonkeyPatch) -> None:
    """A remote change goes the way of a read, and any server has a mandate for it."""
    route = RequestRouter.route

    def with_mandate(
        router: RequestRouter, routed: RoutedRequest, *more: Any, **named: Any
    ) -> None:
        found = find_row(routed.message.subject)
        if (routed.hub or routed.is_imported) and not routed.entry and found and found[0].is_change:
            routed.mandate = Mandate(lambda: True, needs_read=True)
        route(router, routed, *more, **named)

    patch.setattr(RequestRouter, "route", with_mandate)
    patch.setattr(ChangeTakers, "applies", lambda *_: False)
    patch.setattr(arrivals, "_WITHOUT_TAKER", arrivals._ALL)


def let_any_server_take_changes_from_hubs(simulation: Simulation) -> None:
    remove_takers(_from_origin(simulation, "hub")._patch)


def let_any_server_take_imported_changes(simulation: Simulation) -> None:
    hooks, late = _from_origin(simulation, "plain"), simulation.late
    late.kinds, late.remote_kinds = [late.frozen_server], []
    late.changes = ["delete", "purge", "limit", "consumer"]
    remove_takers(hooks._patch)


def take_changes_without_a_fence(simulation: Simulation) -> None:
    hooks, late = _from_origin(simulation, "hub"), simulation.late
    late.remote_kinds, late.changes = [late.delayed_origin], ["purge", "limit", "consumer"]
    hooks.around(ChangeTakers, "is_fenced", lambda _, takers, key, __: not takers.tenure(key))


CONTROLS: dict[str, Callable[[Simulation], None]] = {
    control.__name__.replace("_", "-"): control
    for control in (
        acknowledge_before_the_sync,
        forget_a_vote,
        keep_an_id_after_a_wipe,
        serve_before_the_first_own_entry,
        skip_the_read_barrier,
        propose_during_a_change_of_members,
        write_before_the_commit,
        answer_an_unknown_outcome_with_an_error,
        lead_with_a_hanging_disk,
        expect_heartbeats_in_time_behind_bulk_data,
        take_a_full_route_for_a_silent_one,
        store_late_copies,
        apply_late_requests,
        let_any_server_take_changes_from_hubs,
        let_any_server_take_imported_changes,
        take_changes_without_a_fence,
    )
}
