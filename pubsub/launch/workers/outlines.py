"""Passes the outlines of the streams from the first worker, which has JetStream, to the others.

A change takes the same route as the answer to the request that has caused it, and goes first.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from pubsub.router.stream_outlines import StreamOutline

if TYPE_CHECKING:
    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.router.stream_outlines import StreamOutlines

__all__ = ["SharedOutlines"]

_CHANGE, _ALL, _REQUEST = b"outlines.change", b"outlines.all", b"outlines.request"


class SharedOutlines:
    """One worker's side.

    :param client: of the server itself, in the account of the workers.
    """

    def __init__(self, is_first: bool, client: IInternalClient, outlines: StreamOutlines) -> None:
        self._is_first, self._client, self._outlines = is_first, client, outlines
        if is_first:
            outlines.changed = self._send_change
            client.subscribe(_REQUEST, lambda message: self._send_all())
        else:
            client.subscribe(_CHANGE, self._change_received)
            client.subscribe(_ALL, self._all_received)

    def start(self) -> None:
        """Replace what an earlier first worker has sent, or request what this worker has missed.
        The workers must know the interest of each other."""
        if self._is_first:
            self._send_all()
        else:
            self._client.publish(_REQUEST, b"")

    def _send_change(self, account: str, name: str, outline: StreamOutline | None) -> None:
        self._client.publish(_CHANGE, json.dumps([account, name, outline]).encode())

    def _send_all(self) -> None:
        rows = [(*key, self._outlines.find(*key)) for key in self._outlines]
        self._client.publish(_ALL, json.dumps(rows).encode())

    def _change_received(self, message: InternalMessage) -> None:
        account, name, row = json.loads(message.payload)
        self._outlines.put(account, name, row and StreamOutline.from_row(row))

    def _all_received(self, message: InternalMessage) -> None:
        rows = {(account, name): row for account, name, row in json.loads(message.payload)}
        for account, name in {*self._outlines, *rows}:
            row = rows.get((account, name))
            self._outlines.put(account, name, StreamOutline.from_row(row) if row else None)
