"""A reactor beside the global one, for a server in a thread."""

from __future__ import annotations

import select
from typing import Any

from pubsub.runtime.threads import OwnedThread
from pubsub.transport.reactor import python_reactor

__all__ = ["close_reactor", "create_reactor"]


def create_reactor() -> Any:
    """Return a new reactor. Run it without signal handlers, then call :func:`close_reactor`."""
    reactor = _reactor_class()()
    # The application may have a reactor, whose thread has to remain the one of isInIOThread().
    reactor._registerAsIOThread = False
    reactor.getThreadPool().threadFactory = OwnedThread
    return reactor


def _reactor_class() -> Any:
    if hasattr(select, "epoll"):
        # The compiled poll loop has one state for the process, and a thread that never ends.
        return python_reactor()
    if hasattr(select, "kqueue"):
        from pubsub.transport.kqueue import PubSubKQueueReactor

        return PubSubKQueueReactor
    if not hasattr(select, "poll"):
        from twisted.internet.selectreactor import SelectReactor

        return SelectReactor
    from twisted.internet.pollreactor import PollReactor

    return PollReactor


def close_reactor(reactor: Any) -> None:
    """Close the descriptors of a reactor that has stopped, which Twisted leaves open."""
    # A late callFromThread must not write to a number that another file has by then.
    waker, reactor.waker = reactor.waker, None
    reactor.removeReader(waker)
    waker.connectionLost(None)
    for part in vars(reactor).values():
        if type(part) in (getattr(select, "epoll", None), getattr(select, "kqueue", None)):
            part.close()
