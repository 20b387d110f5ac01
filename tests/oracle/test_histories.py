"""Random histories have the same answers and deliveries as with nats-server.

``python -m tests.oracle`` runs many more of them.
"""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from pubsub.consensus import library
from tests.oracle.findings import explore, is_confirmed, is_finding, repeat, shrink
from tests.oracle.run import Programs
from tests.oracle.setups import Setup
from tests.oracle.steps import HOUR, SECOND, Message, Step, Until, api, request, send
from tests.oracle.ways import WAYS
from tests.support.needs.programs import followed_server
from tests.support.thorough import rounds

__all__ = ["followed_server"]

pytestmark = pytest.mark.interop


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(8, 100)))
def test_a_random_history_is_answered_as_by_nats_server(followed_server: str, seed: int) -> None:
    programs = Programs([followed_server])
    history = explore(programs, seed)
    if is_finding(programs, history, f"seed {seed}"):
        pytest.fail(f"seed {seed}, {shrink(programs, history, seconds=30)}", pytrace=False)
    assert history.steps


@pytest.mark.thorough
@pytest.mark.time_limit(600)
@pytest.mark.parametrize("seed", range(rounds(2, 20)))
def test_three_servers_answer_as_three_of_nats_server(followed_server: str, seed: int) -> None:
    if (missing := library.missing()) is not None:
        pytest.skip(missing)
    programs = Programs([followed_server])
    history = explore(programs, seed, length=rounds(40, 120), servers=3)
    if is_finding(programs, history, f"seed {seed}"):
        pytest.fail(f"seed {seed}, {history}", pytrace=False)
    assert history.steps


@pytest.mark.slow
def test_the_command_examines_a_history_in_another_process(followed_server):
    command = [sys.executable, "-m", "tests.oracle", "--seed", "1"]
    variables = os.environ | {"NATS_SERVER": followed_server}
    output = subprocess.check_output(command, cwd=Path(__file__).parents[2], env=variables)
    assert b" 1 histories from seed 1," in output


@pytest.mark.slow
@pytest.mark.time_limit(600)
@pytest.mark.parametrize("way", [*WAYS][1:])
def test_each_way_answers_as_with_nats_server(followed_server: str, way: str) -> None:
    if WAYS[way].servers > 1 and (missing := library.missing()) is not None:
        pytest.skip(missing)
    programs = Programs([followed_server])
    history = explore(programs, 1, length=60, way=way)
    if is_finding(programs, history, f"way {way}"):
        pytest.fail(str(history), pytrace=False)
    assert history.steps


def _pull(until: Until | None = None, **fields: object) -> Step:
    message = request("CONSUMER.MSG.NEXT.S.c", {"group": "g", **fields})
    return send(message._replace(answered=until is not None), until=until)


_ENDED = Until(("S", "consumers", "c", "num_waiting"), 0)
_NO_WAIT = {
    "too few are left": (9, [_pull(_ENDED, batch=3, no_wait=True, expires=HOUR, min_pending=2)]),
    "it expires": (1, [_pull(_ENDED, batch=3, no_wait=True, expires=SECOND // 5)]),
    "another one takes the message": (
        1,
        [
            _pull(_ENDED),
            _pull(no_wait=True, min_pending=9),
            _pull(batch=2),
            send(Message("<ack S.c.1>", "+ACK")),
        ],
    ),
}


@pytest.mark.parametrize(("max_ack_pending", "pulls"), _NO_WAIT.values(), ids=_NO_WAIT)
def test_a_request_with_no_wait_ends_as_in_nats_server(
    followed_server: str, max_ack_pending: int, pulls: list[Step]
) -> None:
    config = {"durable_name": "c", "ack_policy": "explicit", "max_ack_pending": max_ack_pending}
    overflow = {"priority_policy": "overflow", "priority_groups": ["g"]}
    steps = [
        api("STREAM.CREATE.S", {"name": "S"}),
        send(Message("S"), Message("S")),
        api("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config | overflow}),
        *pulls,
    ]
    numbered = [replace(step, number=number) for number, step in enumerate(steps)]
    history = repeat(Programs([followed_server]), Setup(), numbered)
    assert (history.steps, history.mismatch, history.ended) == (numbered, None, "")


@pytest.mark.parametrize("last", [api("CONSUMER.DELETE.S.b"), Step("restart")], ids=str)
def test_a_change_to_interest_removes_no_more_than_in_nats_server(
    followed_server: str, last: Step
) -> None:
    def consumer(name: str) -> Step:
        config = {"durable_name": name, "ack_policy": "explicit", "filter_subject": f"S.{name}"}
        return api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})

    stream = {"name": "S", "subjects": ["S.*"]}
    steps = [
        api("STREAM.CREATE.S", stream),
        send(*(Message(f"S.{name}") for name in "cabac")),
        consumer("a"),
        api("CONSUMER.MSG.NEXT.S.a"),
        send(Message("<ack S.a.2>", "+ACK")),
        api("STREAM.UPDATE.S", stream | {"retention": "interest"}),
        consumer("b"),
        last,
    ]
    numbered = [replace(step, number=number) for number, step in enumerate(steps)]
    history = repeat(Programs([followed_server]), Setup(), numbered)
    assert (history.steps, history.mismatch) == (numbered, None)
    assert ("wait for their consumer" in history.ended) == (last.action != "restart")


def test_a_counter_that_a_limit_removes_restarts_as_in_nats_server(followed_server: str) -> None:
    stream = {"name": "S", "subjects": ["S.*"], "allow_msg_counter": True, "max_msgs": 1}
    increments = send(*(Message(f"S.{name}", headers=("Nats-Incr: 5",)) for name in "bab"))
    steps = [api("STREAM.CREATE.S", stream), replace(increments, number=1)]
    history = repeat(Programs([followed_server]), Setup(), steps)
    assert (history.steps, history.mismatch, history.ended) == (steps, None, "")


def _with_fault(followed_server: str, fault: str) -> Programs:
    """Our server runs this statement before it starts."""
    main = "from pubsub.__main__ import main; sys.exit(main())"
    program = f"import sys; del sys.path[0]; {fault}; {main}"
    return Programs([followed_server], [sys.executable, "-c", program])


@pytest.mark.slow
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
    history = repeat(programs, Setup(), steps)
    assert (mismatch := history.mismatch) is not None
    assert (mismatch.step.action, mismatch.differences[0].path) == ("restart", "state.A.S")
    with pytest.warns(UserWarning, match="seed 1 differed, but not in each repetition"):
        assert not is_finding(Programs([followed_server]), history, "seed 1")
