"""Keeps the server's reactor installed although a plugin installs another one.

Importing Daphne does that, and so does ``django.setup()`` in a project that lists it. twistd would
then run the new reactor, in which no server opens. Under any launcher, libraries would schedule
their work in a reactor that never runs.
"""

from __future__ import annotations

import sys

import twisted.internet
from twisted.logger import Logger

__all__ = ["GlobalReactor"]

_NAME = "twisted.internet.reactor"


class GlobalReactor:
    """The place of the global reactor, if the server runs on that one.

    :param reactor: that of the server. With a private one, the application owns the global reactor.
    """

    _log = Logger()

    def __init__(self, reactor: object) -> None:
        self._reactor = sys.modules[_NAME] if sys.modules.get(_NAME) is reactor else None

    def keep(self) -> None:
        """Install the server's reactor again, with a warning, if another one has its place."""
        # The place is empty while an import in another thread is about to fill it.
        other = sys.modules.get(_NAME, self._reactor)
        if self._reactor is None or other is self._reactor:
            return
        # installReactor() needs an empty place, which another thread could fill.
        sys.modules[_NAME] = vars(twisted.internet)["reactor"] = self._reactor
        self._log.warn(
            "A plugin has replaced Twisted's reactor by {other}, as importing Daphne does. "
            "The server has restored {own}; code that has kept the other one will wait forever. "
            "Remove the import (in Django, daphne from the server's INSTALLED_APPS), "
            "or select the plugin's reactor, as in: twistd --reactor asyncio pubsub",
            other=type(other).__name__,
            own=type(self._reactor).__name__,
        )
