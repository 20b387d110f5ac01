"""Epoll reactors that serve clients which wait for an answer before connections that have ended.

Both are Twisted's ``epollreactor`` with another ``doPoll``. In :func:`batching_reactor`, it is
compiled: the native router reads the descriptors of its links, and parses, matches and frames their
messages without leaving C; all output is written once at the end of the turn. ``pubsub-server``
installs it if possible, and ``twistd --reactor pubsub-epoll pubsub`` selects it. Otherwise,
``pubsub-server`` installs :func:`python_reactor`, and without epoll :mod:`pubsub.transport.kqueue`
or Twisted's ``pollreactor``. The server also runs on other reactors.
"""

from __future__ import annotations

import select
import sys
from typing import Any

from pubsub.errors import BackendUnavailable
from pubsub.router.native.backend import NativeBackend

__all__ = ["batching_reactor", "install", "install_if_possible", "python_reactor"]


def python_reactor() -> Any:
    """Return the class of the reactor in Python.

    :raises ImportError: the system has no epoll.
    """
    from pubsub.transport.epoll import PubSubEPollReactor

    return PubSubEPollReactor


def batching_reactor() -> Any:
    """Return the class of the compiled reactor.

    :raises BackendUnavailable: the system has no epoll, or the extension is not compiled.
    """
    reason = NativeBackend().unavailable()
    if reason:
        raise BackendUnavailable(f"the batching epoll reactor: {reason}")
    try:
        base: Any = python_reactor()

        from pubsub.router.native.poller import forget, take_turns, watch
    except ImportError as error:
        raise BackendUnavailable(
            f"the batching epoll reactor needs epoll and the compiled extension: {error}"
        ) from error

    class BatchingEPollReactor(base):  # type: ignore[misc]
        """The same with the router's poll loop."""

        def doPoll(self, timeout: float | None) -> None:
            """Serve events until Twisted has other work."""
            take_turns(self, self._poller.fileno(), timeout, self._selectables)

        doIteration = doPoll

        def addReader(self, reader: Any) -> None:
            """Call Twisted's method, unless only the descriptor is new."""
            epoll, books = self._poller.fileno(), (self._reads, self._selectables)
            if not watch(epoll, reader.fileno(), reader, *books):
                super().addReader(reader)

        def forget(self, descriptor: int) -> None:
            """Stop reading and writing a descriptor that is about to be closed."""
            epoll = self._poller.fileno()
            forget(epoll, descriptor, self._reads, self._writes, self._selectables)

    return BatchingEPollReactor


def install() -> None:
    """Install the compiled reactor; must be called before the first import of
    ``twisted.internet.reactor``.

    :raises pubsub.errors.BackendUnavailable: the system has no epoll, or the extension is not
        compiled.
    """
    reactor = batching_reactor()()
    from twisted.internet.main import installReactor

    installReactor(reactor)


def _install_without_epoll() -> bool:
    """Install kqueue or poll. On macOS, Twisted would choose ``select``."""
    if hasattr(select, "kqueue"):
        from pubsub.transport import kqueue

        kqueue.install()
    elif hasattr(select, "poll"):
        from twisted.internet import pollreactor

        pollreactor.install()
    return "twisted.internet.reactor" in sys.modules


def install_if_possible(*, compiled: bool = True) -> bool:
    """Install one of the reactors if no other one is installed; return whether this was possible.

    :param compiled: prefer the compiled reactor.
    """
    if "twisted.internet.reactor" in sys.modules:
        return False
    if compiled:
        try:
            install()
        except BackendUnavailable:
            compiled = False
    if not compiled:
        try:
            reactor = python_reactor()()
        except ImportError:
            return _install_without_epoll()
        from twisted.internet.main import installReactor

        installReactor(reactor)
    return True
