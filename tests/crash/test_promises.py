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
def lab(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Lab]:
    made = Lab(tmp_path, getattr(request, "param", "-"))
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
    ("lab", "number"), [(each.fault, number) for number, each in PROMISES.items()], indirect=["lab"]
)
def test_broken_promise_is_detected(lab: Lab, number: int) -> None:
    with pytest.raises(Broken):
        PROMISES[number].check(lab)
