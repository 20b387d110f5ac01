"""``wait_for`` and ``until`` end when the condition is true, or after a time limit."""

from __future__ import annotations

import inspect
import time

import pytest
import pytest_twisted
from nats.aio.client import Client
from nats.aio.subscription import Subscription

from tests.support import patience
from tests.support.failures import MOST_RERUNS
from tests.support.patience import PATIENCE, until, wait_for


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the time limits, and do not record timeouts as failures of the run."""
    monkeypatch.setattr(patience, "PATIENCE", 0.0)
    monkeypatch.setattr(patience, "_disappointments", [])


def test_wait_for_ends_when_the_condition_is_true() -> None:
    looks = iter([False, False, True])
    wait_for(lambda: next(looks))


@pytest_twisted.ensureDeferred
async def test_until_ends_when_the_condition_is_true() -> None:
    looks = iter([False, False, True])
    await until(lambda: next(looks))


def test_only_expensive_checks_in_long_waits_become_rarer() -> None:
    assert patience._pause(waited=0.02, check=0.01) == patience._PAUSE
    assert patience._pause(waited=30, check=1e-5) == patience._PAUSE
    assert patience._pause(waited=30, check=0.01) == patience.LONGEST_PAUSE


def test_wait_for_names_what_did_not_happen(impatient: None) -> None:
    with pytest.raises(AssertionError, match="the end of the world never happened"):
        wait_for(lambda: False, "the end of the world")


@pytest_twisted.ensureDeferred
async def test_until_names_what_did_not_happen(impatient: None) -> None:
    with pytest.raises(AssertionError, match="rain never happened"):
        await until(lambda: False, "rain")


def test_the_time_limit_changes_only_when_the_run_has_failed(impatient: None) -> None:
    for _ in range(MOST_RERUNS + 1):
        assert patience._deadline() <= time.monotonic()
        with pytest.raises(AssertionError):
            wait_for(lambda: False)
    assert time.monotonic() + patience._IMPATIENCE <= patience._deadline()


@pytest.mark.parametrize(
    ("function", "name"),
    [
        (Client.connect, "connect_timeout"),
        (Client.request, "timeout"),
        (Client.flush, "timeout"),
        (Subscription.next_msg, "timeout"),
    ],
)
def test_timeouts_of_nats_py_are_as_long(function: object, name: str) -> None:
    assert inspect.signature(function).parameters[name].default == PATIENCE  # type: ignore[arg-type]
