"""The browser that the tests of a module share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.chromium import PROGRAM, Chromium


@pytest.fixture(scope="module")
def chromium() -> Iterator[Chromium]:
    if PROGRAM is None:
        pytest.skip("Chromium is not installed: apt-get install chromium")
    with Chromium() as chromium:
        yield chromium
