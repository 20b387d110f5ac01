"""The sources of a replica: all replicas of its group, itself included."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import count
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger

from pubsub.consensus.interfaces import NoAnswer, NoReplica, server_of
from pubsub.jetstream.replicas import pieces
from pubsub.jetstream.replicas.pieces import BadPiece, Piece, PieceKind, PieceRequest, Supply
from pubsub.steps import awaited

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.jetstream.replicas.interfaces import IRecoveringReplica
    from pubsub.jetstream.replicas.source import PieceSource
    from pubsub.steps import Steps

__all__ = ["Interrupted", "Peers"]

#: How often a request is sent before its source is given up.
_ATTEMPTS = 2


class Interrupted(Exception):
    """A copy cannot go on at present; the text says why."""


class Peers:
    """Sends requests to the replicas of one group, which are known by their servers."""

    _log = Logger()

    def __init__(
        self, replica: IRecoveringReplica, own: PieceSource, created: int, clock: IReactorTime
    ) -> None:
        self._replica = replica
        self._own = own
        self._created = created
        self.name = replica.server_name
        #: numbers of sessions, which differ from those before a restart
        self.tokens = count(int(clock.seconds() * 1e6))

    @property
    def here(self) -> int:
        """The key of this server."""
        return server_of(self._replica.group.replica)

    @property
    def leader(self) -> int:
        """The server of the leader; 0 if none is known."""
        return server_of(self._replica.group.leader)

    @property
    def servers(self) -> list[int]:
        """The servers with a member; those that should have one if the members are not known."""
        group = self._replica.group
        if group.applied is None or not group.applied.members:
            return sorted({self.here, *self._replica.servers})
        return sorted({self.here, *(server_of(each.replica) for each in group.followers())})

    def names(self, servers: Iterable[int]) -> str:
        """List servers for the operator."""
        return ", ".join(sorted(map(self.name, servers)))

    def window(self, server: int, size: int) -> int:
        """The number of pieces of this size to ask a server for at a time."""
        count: int = self._replica.group.request_window(server, size)
        return count

    def send(
        self, server: int, kind: PieceKind, start: int = 0, end: int = 0, size: int = 0
    ) -> Deferred[Piece | None]:
        """Send a request; the result is ``None`` if no valid answer comes.

        :param size: the bytes that the answer is expected to have, if they may be many.
        """
        request = PieceRequest(kind, self._created, start, end, pieces.LARGEST)
        return self._send(server, request, size, _ATTEMPTS)

    def _send(
        self, server: int, request: PieceRequest, size: int, attempts: int
    ) -> Deferred[Piece | None]:
        def failed(failure: Failure) -> Deferred[Piece | None]:
            if failure.check(NoReplica) and request.kind == PieceKind.STANDING:
                return succeed(Piece(Supply.FOUND, body=pieces.Standing(0, 0, 0, 0, b"").encode()))
            if failure.check(BadPiece):
                self._log.warn("{name}: {error}", name=self.name(server), error=failure.value)
            elif not failure.check(NoAnswer):
                self._log.failure("A request to another replica has failed", failure)
            if attempts > 1:
                return self._send(server, request, size, attempts - 1)
            return succeed(None)

        group, data = self._replica.group, request.encode()
        if group is None:
            return succeed(None)
        if server == self.here:
            answer = self._own.answer(group.replica, data)
        else:
            answer = maybeDeferred(group.request, server, data, size)
        return answer.addCallback(Piece.decode).addErrback(failed)

    def fetch(self, server: int, kind: PieceKind, start: int = 0, end: int = 0) -> Steps[Piece]:
        """Send a request, and wait for what it asks for.

        :raises Interrupted: the server does not answer, or does not have that.
        """
        piece = yield from awaited(self.send(server, kind, start, end))
        if piece is None:
            raise Interrupted(f"{self.name(server)} does not answer")
        if piece.outcome != Supply.FOUND:
            raise Interrupted(f"{self.name(server)} has no complete replica at present")
        return piece
