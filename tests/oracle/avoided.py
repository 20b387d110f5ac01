"""Steps that are left out, because nats-server is wrong or not deterministic there."""

from __future__ import annotations

from tests.oracle import avoided_consumers, avoided_streams, clustered
from tests.oracle.situation import Rules, Situation
from tests.oracle.ways import WAYS

_OF_WAYS = Rules()


@_OF_WAYS.add
def restore_through_an_import(s: Situation) -> object:
    """nats-server takes the header about the requester for a part of each chunk."""
    return s.request == "restore" and WAYS[s.view.setup.way].imports


@_OF_WAYS.add
def no_jetstream_beside_a_leaf_node(s: Situation) -> object:
    """Neither server answers then, as the other end may have the account's streams."""
    return s.step.action == "grant" and s.step.argument is None and WAYS[s.view.setup.way].hubs


def is_avoided(situation: Situation) -> bool:
    """Whether a rule applies. The rules also apply while a history is shrunk."""
    rules = [*avoided_streams.RULES, *avoided_consumers.RULES, *_OF_WAYS]
    rules += clustered.RULES if situation.view.setup.servers > 1 else ()
    return any(rule(situation) for rule in rules)
