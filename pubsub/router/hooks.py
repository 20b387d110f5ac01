"""Combines the hooks of a router: see :meth:`pubsub.interfaces.IRouter.set_hook`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple, cast

from pubsub.plugin_support.objects import is_accepted

if TYPE_CHECKING:
    from pubsub.interfaces import ILink, IMessageHook

__all__ = ["RouterHooks", "combined"]


class _BothHooks(NamedTuple):
    first: IMessageHook
    second: IMessageHook

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        message = link, subject, reply, headers, payload
        return is_accepted(self.first.publishing(*message)) and self.second.publishing(*message)


def combined(first: IMessageHook | None, second: IMessageHook | None) -> IMessageHook | None:
    """Return a hook that asks ``second`` about the messages that ``first`` accepts."""
    if first is None or second is None:
        return second if first is None else first
    return cast("IMessageHook", _BothHooks(first, second))


class RouterHooks:
    """The hooks that were set, in that order.

    :ivar for_clients: all of them as one, or ``None``.
    :ivar for_leaf_nodes: likewise those that ask for the messages of leaf nodes.
    """

    def __init__(self) -> None:
        #: by name, or by their id if they have none
        self._hooks: dict[str | int, IMessageHook] = {}
        self.for_clients: IMessageHook | None = None
        self.for_leaf_nodes: IMessageHook | None = None

    def set(self, hook: IMessageHook | None, name: str) -> None:
        """Add, replace or remove."""
        if hook is not None:
            self._hooks[name or id(hook)] = hook
        elif name:
            self._hooks.pop(name, None)
        else:
            self._hooks = {key: each for key, each in self._hooks.items() if isinstance(key, str)}
        hooks = self._hooks.values()
        self.for_clients = _as_one(hooks)
        self.for_leaf_nodes = _as_one(each for each in hooks if getattr(each, "leaf_nodes", False))


def _as_one(hooks: Iterable[IMessageHook]) -> IMessageHook | None:
    result = None
    for hook in hooks:
        result = combined(result, hook)
    return result
