"""Interfaces between the modules of the Python router."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pubsub.router.python.message import Message

__all__ = ["Undelivered", "Waiting"]


class Waiting(Protocol):
    """A link, or the backlog of an account, that waits for its slice of a turn."""

    waiting: bool

    def serve(self) -> None:
        """Continue its work for one slice."""

    def advance(self) -> bool:
        """Continue only an interrupted delivery; return whether there was one."""

    def serving_failed(self) -> None:
        """Handle the exception that :meth:`serve` has just raised."""


class Undelivered(Waiting, Protocol):
    """Messages that later turns deliver: a :class:`~pubsub.router.python.backlog.Backlog`."""

    def numbers(self) -> range:
        """The range of the numbers of the messages that wait."""

    def await_outcome(self, request: Message, delivered: int) -> None:
        """Notify the publisher at the end if none of the assumed deliveries has happened."""
