"""Fixtures for tests with whole servers."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_twisted
from twisted.logger import globalLogPublisher

from tests.jetstream.store.postgresql.sites import Site
from tests.support.databases import missing


@pytest.fixture
def postgresql() -> None:
    """Skip the test without it. In an async fixture, a skip would break the tests that follow."""
    if missing():
        pytest.skip(missing())


@pytest_twisted.async_yield_fixture()
async def site(tmp_path: Path, postgresql: None) -> AsyncIterator[Site]:
    made = Site(tmp_path)
    globalLogPublisher.addObserver(made.observe)
    yield made
    globalLogPublisher.removeObserver(made.observe)
    await made.close()
