"""Pages of a server that consists of several workers."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pubsub.steps import result_of

if TYPE_CHECKING:
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["combined"]


def combined(state: IServerState, page: Callable[..., Any], *options: object) -> Steps[Any]:
    """Create a page about the whole server, even if this process is only one of its workers.

    :param page: creates the page of one process from its state and these options, possibly in
        steps.
    """
    if state.workers is None:
        return (yield from result_of(page(state, *options)))
    return (yield from state.workers.combine(page.__name__, *options))
