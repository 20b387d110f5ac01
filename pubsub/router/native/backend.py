"""The compiled backend as a plugin."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.errors import BackendUnavailable
from pubsub.interfaces import IRouterBackend
from pubsub.runtime.extensions import advice_for_build, are_enabled

if TYPE_CHECKING:
    from pubsub.interfaces import IRouter, RouterSettings

__all__ = ["NativeBackend"]

#: written by setup.py if the compiled modules could not be built: the reason
FAILURE = os.path.join(os.path.dirname(__file__), "build-failure.txt")


@implementer(IRouterBackend)
class NativeBackend:
    """Makes routers of the compiled extension, if it was built and is not switched off."""

    name = "native"
    priority = 10

    def unavailable(self) -> str:
        """Why there is no compiled router here, or ``""``."""
        if not are_enabled():
            return "the compiled router is switched off by PUBSUB_NO_EXTENSIONS"
        try:
            import pubsub.router.native.engine  # noqa: F401
        except ModuleNotFoundError as error:
            if not (error.name or "").startswith("pubsub.router.native"):
                return f"the compiled router cannot be imported: {error}"
            try:
                with open(FAILURE, encoding="utf-8") as file:
                    reason = file.read().strip()
            except FileNotFoundError:
                return "the compiled router was not built"
            return (
                f"the compiled router could not be built when pubsub was installed: {reason}; "
                f"{advice_for_build()}"
            )
        except ImportError as error:
            return f"the compiled router cannot be imported: {error}"
        return ""

    def create(self, settings: RouterSettings) -> IRouter:
        """A compiled router.

        :raises pubsub.errors.BackendUnavailable: the extension is not there.
        """
        reason = self.unavailable()
        if reason:
            raise BackendUnavailable(f"router backend native: {reason}")
        from pubsub.router.native.engine import NativeRouter

        router: IRouter = NativeRouter(settings)
        return router
