"""Steps that are left out, because nats-server is wrong or not deterministic there."""

from __future__ import annotations

from tests.oracle import avoided_consumers, avoided_streams
from tests.oracle.situation import Situation


def is_avoided(situation: Situation) -> bool:
    """Whether a rule applies. The rules also apply while a history is shrunk."""
    return any(rule(situation) for rule in (*avoided_streams.RULES, *avoided_consumers.RULES))
