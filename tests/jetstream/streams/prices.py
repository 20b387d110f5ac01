"""A message hook that refuses some messages and changes the others."""

from __future__ import annotations

from zope.interface import implementer

from pubsub.errors import MessageNotStored
from pubsub.interfaces import IStreamHook


@implementer(IStreamHook)
class Prices:
    """Refuses payloads that are not numbers, and adds a header to other messages."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, str, bytes]] = []

    def storing(
        self, account: str, stream: str, subject: bytes, headers: bytes, payload: bytes
    ) -> tuple[bytes, bytes] | None:
        self.seen.append((account, stream, subject))
        if payload == b"0":
            return None
        if not payload.isdigit():
            raise MessageNotStored("a price is a number")
        return b"NATS/1.0\r\nCurrency: EUR\r\n\r\n", payload + b".00"
