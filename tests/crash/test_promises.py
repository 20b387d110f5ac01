"""JetStream keeps its promises in a power failure, and the tests detect a broken promise.

``python -m tests.crash`` runs the same tests for longer.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.crash.lab import Broken, Lab
from tests.crash.promises import PROMISES

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    made = Lab(tmp_path)
    yield made
    made.server.kill()


#: promises whose test starts many servers
LONG = {2, 7}


@pytest.mark.parametrize(
    "number", [pytest.param(each, marks=[pytest.mark.slow] * (each in LONG)) for each in PROMISES]
)
def test_promise_is_kept(lab: Lab, number: int) -> None:
    PROMISES[number].check(lab)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "number"), [(each.fault, number) for number, each in PROMISES.items()]
)
def test_broken_promise_is_detected(tmp_path: Path, fault: str, number: int) -> None:
    """A kill right after a sync loses nothing even with a fault, so there are several."""

    def is_detected(seed: int) -> bool:
        (tmp_path / str(seed)).mkdir()
        lab = Lab(tmp_path / str(seed), fault, seed=seed)
        try:
            PROMISES[number].check(lab)
        except Broken:
            return True
        finally:
            lab.server.kill()
        return False

    assert any(map(is_detected, range(4)))
