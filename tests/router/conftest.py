"""Fixtures that run tests with both router backends."""

from __future__ import annotations

import pytest

from pubsub.interfaces import IRouterBackend
from pubsub.router.python.backend import PythonBackend
from tests.router.recording import World
from tests.support.needs.router import native_backend


@pytest.fixture(params=["python", "native"])
def backend(request: pytest.FixtureRequest) -> IRouterBackend:
    """Each router backend in turn."""
    return PythonBackend() if request.param == "python" else native_backend()


@pytest.fixture
def both_backends() -> tuple[IRouterBackend, IRouterBackend]:
    """The two backends, for tests that compare them."""
    return PythonBackend(), native_backend()


@pytest.fixture
def world(backend: IRouterBackend) -> World:
    """A router with seed 1 and without links."""
    return World(backend)
