"""Reasons for closed connections, which must match nats-server's ``/connz``, since tools compare
them."""

from __future__ import annotations

import pubsub.errors
from pubsub.errors import ClosedState


def test_each_reason_has_a_text_of_its_own() -> None:
    assert len({state.value for state in ClosedState}) == len(ClosedState)
    assert ClosedState("Duplicate Route") is ClosedState.DUPLICATE_ROUTE


def test_errors_exports_closed_state() -> None:
    assert pubsub.errors.ClosedState is ClosedState
