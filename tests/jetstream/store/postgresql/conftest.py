"""Fixtures for tests with whole servers."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_twisted
from twisted.logger import globalLogPublisher

from tests.databases import missing
from tests.jetstream.store.postgresql.sites import Site


@pytest_twisted.async_yield_fixture()
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    if missing():
        pytest.skip(missing())
    made = Site(tmp_path)
    globalLogPublisher.addObserver(made.observe)
    yield made
    globalLogPublisher.removeObserver(made.observe)
    await made.close()
