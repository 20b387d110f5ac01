"""Hooks with real clients, both routers, and a manual clock."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.config.options import Options
from pubsub.interfaces import ILink, IMessageHook, IRouter, IRouterBackend, RouterSettings
from pubsub.router.python.backend import PythonBackend
from pubsub.router.python.router import PythonRouter
from tests.client.conftest import Server
from tests.support.needs.router import native_backend


class HookedServer(Server):
    """A server with one hook, which also provides the interface for hooks."""

    def __init__(self, backend: IRouterBackend) -> None:
        self.backend = backend
        super().__init__()
        self.start(Options(max_payload=1 << 24))

    def make_router(self, settings: RouterSettings) -> IRouter:
        """Create a router of the backend under test."""
        if isinstance(self.backend, PythonBackend):
            return PythonRouter(settings, self.clock.seconds, self.clock.seconds)
        return self.backend.create(settings)

    def client_of(self, link: ILink) -> Any:
        """Return the client of a link (IServerAccess)."""
        return self.context.registry.open.get(link.cid)

    def use(self, hook: Any, connections: bool = False) -> None:
        """Install ``hook`` for messages, and for connections if requested."""
        assert IMessageHook.providedBy(hook)
        self.context.router.set_hook(hook)
        self.context.admission = hook if connections else None


@pytest.fixture(params=["python", "native"])
def server(request: pytest.FixtureRequest) -> HookedServer:
    """A server with each router in turn."""
    return HookedServer(PythonBackend() if request.param == "python" else native_backend())
