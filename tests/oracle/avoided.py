"""Steps that are left out, because nats-server is wrong or not deterministic there."""

from __future__ import annotations

from tests.oracle import avoided_consumers, avoided_streams, clustered
from tests.oracle.situation import Situation


def is_avoided(situation: Situation) -> bool:
    """Whether a rule applies. The rules also apply while a history is shrunk."""
    rules = [*avoided_streams.RULES, *avoided_consumers.RULES]
    rules += clustered.RULES if situation.view.setup.servers > 1 else ()
    return any(rule(situation) for rule in rules)
