"""Combines the two hooks of a router: see :meth:`pubsub.interfaces.IRouter.set_late_hook`."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, cast

from pubsub.plugin_objects import is_accepted

if TYPE_CHECKING:
    from pubsub.interfaces import ILink, IMessageHook

__all__ = ["combined"]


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
