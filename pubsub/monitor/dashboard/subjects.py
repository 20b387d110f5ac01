"""The subjects that have subscribers, as a tree."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from pubsub.monitor.dashboard.rates import RateMeter
from pubsub.monitor.dashboard.table import Row, Table

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState

__all__ = ["SubjectTree"]


class SubjectTree(Table[bytes]):
    """One level of the tree: the next token of all subscriptions in an account whose subjects begin
    with the tokens in ``prefix``.

    The counts are those of the subscriptions. The router does not count messages by subject, since
    that would make each message slower.
    """

    sorted_by = {
        "rate": lambda key, rates, counts: rates[0],
        "subscriptions": lambda key, rates, counts: counts[1],
        "deeper": lambda key, rates, counts: counts[2],
    }
    no_rates = (0.0,)

    def __init__(self, state: IServerState, clock: IReactorTime, query: Query) -> None:
        account = query.text("account")
        prefix = query.text("prefix").encode("utf-8", "surrogateescape")
        # only tokens that follow a whole one
        head = prefix + b"." if prefix else b""

        def read() -> Iterator[tuple[bytes, tuple[int, int, int]] | None]:
            found: dict[bytes, tuple[int, int, int]] = {}
            for sub in state.router.subscriptions(account):
                if sub.subject.startswith(head):
                    token, _, rest = sub.subject[len(head) :].partition(b".")
                    delivered, number, deeper = found.get(token, (0, 0, 0))
                    found[token] = delivered + sub.delivered, number + 1, deeper + bool(rest)
                yield None
            yield from found.items()

        super().__init__(RateMeter(clock, read, columns=1), query)

    def matches(self, key: bytes, search: str) -> bool:
        """Whether the token contains the text."""
        return search in _text(key).lower()

    def row(self, key: bytes, rates: Sequence[float], counts: tuple[int, int, int]) -> Row:
        """Describe a token."""
        return {
            "token": _text(key),
            # less than 0 if a subscriber has left in between
            "rate": max(rates[0], 0.0),
            "delivered": counts[0],
            "subscriptions": counts[1],
            "deeper": counts[2],
        }


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "replace")
