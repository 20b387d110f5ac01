"""A reactor for listeners, and a server with few descriptors."""

from __future__ import annotations

from typing import Any

from twisted.internet.interfaces import IReactorFDSet
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.testing.child import OWN_COMMAND

LIMITED = f"""
import os, resource, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
os.execv(sys.executable, {OWN_COMMAND!r} + tuple(sys.argv[1:]))
"""


@implementer(IReactorFDSet)
class Reactor(Clock):
    """A clock that records whether the port is being read."""

    def __init__(self) -> None:
        super().__init__()
        self.readers: list[Any] = []

    def addReader(self, reader: Any) -> None:
        self.readers.append(reader)

    def removeReader(self, reader: Any) -> None:
        if reader in self.readers:
            self.readers.remove(reader)

    def removeWriter(self, writer: Any) -> None:
        """Do nothing: there are no writers."""
