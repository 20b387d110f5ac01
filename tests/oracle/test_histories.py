"""Random histories have the same answers and deliveries as with nats-server.

``python -m tests.oracle`` runs many more of them.
"""

from __future__ import annotations

import sys
from dataclasses import replace

import pytest

from tests.interop.conftest import followed_server
from tests.oracle.findings import explore, is_confirmed, repeat, shrink
from tests.oracle.run import Programs
from tests.oracle.setups import Setup
from tests.oracle.steps import HOUR, Message, Step, api, send
from tests.thorough import rounds

__all__ = ["followed_server"]

pytestmark = pytest.mark.interop


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(8, 100)))
def test_a_random_history_is_answered_as_by_nats_server(followed_server: str, seed: int) -> None:
    programs = Programs([followed_server])
    history = explore(programs, seed)
    if history.mismatch and is_confirmed(programs, history):
        pytest.fail(f"seed {seed}, {shrink(programs, history, seconds=30)}", pytrace=False)
    assert history.steps


def test_a_request_with_no_wait_ends_when_too_few_messages_are_left(followed_server: str) -> None:
    config = {"durable_name": "c", "priority_policy": "overflow", "priority_groups": ["g"]}
    pull = {"group": "g", "batch": 3, "no_wait": True, "expires": HOUR, "min_pending": 2}
    steps = [
        api("STREAM.CREATE.S", {"name": "S"}),
        send(Message("S"), Message("S")),
        api("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config}),
        api("CONSUMER.MSG.NEXT.S.c", pull),
    ]
    numbered = [replace(step, number=number) for number, step in enumerate(steps)]
    history = repeat(Programs([followed_server]), Setup(), numbered)
    assert (history.steps, history.mismatch) == (numbered, None)


def _with_fault(followed_server: str, fault: str) -> Programs:
    """Our server runs this statement before it starts."""
    program = f"import sys; {fault}; from pubsub.__main__ import main; sys.exit(main())"
    return Programs([followed_server], [sys.executable, "-c", program])


def test_a_planted_fault_is_found_confirmed_and_shrunk(followed_server: str) -> None:
    programs = _with_fault(
        followed_server,
        "from pubsub.jetstream.consumers.config import ConsumerConfig;ConsumerConfig.filters = ()",
    )
    history = next(filter(lambda h: h.mismatch, (explore(programs, s, 30) for s in range(10))))
    assert is_confirmed(programs, history)
    shrunk = shrink(programs, history, seconds=10)
    assert len(shrunk.steps) < len(history.steps)
    assert "filter_subject" in str(shrunk)
    assert repeat(Programs([followed_server]), shrunk.setup, shrunk.steps).mismatch is None


def test_a_loss_that_no_answer_shows_is_found(followed_server: str) -> None:
    programs = _with_fault(
        followed_server,
        "import pathlib, shutil;"
        "shutil.rmtree(pathlib.Path(sys.argv[-1]).with_name('store'), ignore_errors=True)",
    )
    steps = [api("STREAM.CREATE.S", {"name": "S"}), send(Message("S")), Step("restart")]
    mismatch = repeat(programs, Setup(), steps).mismatch
    assert mismatch is not None
    assert (mismatch.step.action, mismatch.differences[0].path) == ("restart", "state.A.S")
