"""Requests from a state machine to that of another replica of its group, and their answers."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from twisted.internet.defer import Deferred, fail
from twisted.python.failure import Failure

from pubsub.consensus.frames import CALL, RecordKind
from pubsub.consensus.interfaces import NoAnswer, NoReplica, server_of
from pubsub.consensus.library import Reach
from pubsub.consensus.limits import MAX_BODY

if TYPE_CHECKING:
    from pubsub.consensus.group import RaftGroup
    from pubsub.consensus.host import RaftHost
    from pubsub.consensus.peers import RaftPeer

#: The requests under way to one server, which has to hold their answers. Others wait here.
_IN_FLIGHT: Final = 32
#: The bytes queued for a server above which its requests are refused. That is more than the answers
#: of the usual size that it can wait for.
_MAX_QUEUED: Final = 64 << 20
#: A request fails after this many times the ticks of an election, not counting those in which large
#: records pass; and after ten times as long in any case.
_PATIENCE: Final = 3
#: The text of the refusal that becomes :class:`NoReplica`.
_NO_REPLICA: Final = "the server has no such replica"


@dataclass
class _Request:
    group: RaftGroup
    data: bytes
    result: Deferred[bytes] = field(default_factory=Deferred)
    #: in tenths of a tick
    waited: int = 0


@dataclass
class _Queue:
    waiting: deque[_Request] = field(default_factory=deque)
    sent: dict[int, _Request] = field(default_factory=dict)


class ReplicaRequests:
    """The requests of all groups of a host."""

    def __init__(self, host: RaftHost) -> None:
        self._host = host
        #: only those with requests
        self._queues: dict[RaftPeer, _Queue] = {}
        # An answer to an earlier process must match no request of this one.
        self._number = host.random.getrandbits(62)

    def send(self, group: RaftGroup, server: int, data: bytes) -> Deferred[bytes]:
        """Ask the machine of the group's replica on a server. Fails with NoAnswer."""
        if len(data) > MAX_BODY:
            raise ValueError(f"a request of {len(data)} bytes is too large")
        if group.is_closed or server == self._host.server:
            return fail(NoAnswer("the group is closed, or the server is this one"))
        peer = self._host.peer(server)
        if peer.reach != Reach.REACHABLE:
            return fail(NoAnswer("the server is out of reach"))
        request = _Request(group, data)
        self._queues.setdefault(peer, _Queue()).waiting.append(request)
        self._advance(peer)
        return request.result

    def _advance(self, peer: RaftPeer) -> None:
        queue = self._queues[peer]
        while queue.waiting and len(queue.sent) < _IN_FLIGHT:
            request = queue.waiting.popleft()
            self._number += 1
            queue.sent[self._number] = request
            head = CALL.pack(request.group.id, request.group.replica, self._number)
            peer.send(RecordKind.REQUEST, (head, request.data))
            self._host.schedule()
        if not queue.sent:
            del self._queues[peer]

    def receive(self, peer: RaftPeer, kind: int, record: memoryview) -> None:
        """Take a request, an answer or a refusal, which is at least as long as ``CALL``."""
        group, replica, number = CALL.unpack_from(record)
        data = bytes(record[CALL.size :])
        if kind == RecordKind.REQUEST:
            self._answer(peer, group, replica, number, data)
        elif kind == RecordKind.ANSWER:
            self._finish(peer, number, data)
        else:
            text = data[:200].decode(errors="replace")
            self._finish(peer, number, NoReplica(text) if text == _NO_REPLICA else NoAnswer(text))

    def _finish(self, peer: RaftPeer, number: int, result: bytes | NoAnswer) -> None:
        queue = self._queues.get(peer)
        if queue is not None and (request := queue.sent.pop(number, None)) is not None:
            self._advance(peer)
            if isinstance(result, NoAnswer):
                request.result.errback(result)
            else:
                request.result.callback(result)

    def _answer(
        self, peer: RaftPeer, group_id: int, replica: int, number: int, data: bytes
    ) -> None:
        def reply(result: bytes | Failure) -> None:
            kind: int = RecordKind.ANSWER
            if isinstance(result, Failure):
                kind, result = RecordKind.REFUSAL, result.getErrorMessage().encode(errors="replace")
            elif len(result) > MAX_BODY:
                kind, result = RecordKind.REFUSAL, b"the answer is too large"
            peer.send(kind, (CALL.pack(group_id, replica, number), result))
            self._host.schedule()

        group = self._host.groups.get(group_id)
        if group is None and group_id not in self._host.closed_groups():
            reply(Failure(NoReplica(_NO_REPLICA)))
        elif group is None or server_of(replica) != peer.server:
            reply(Failure(NoAnswer("the server has no such replica open")))
        elif peer.queued > _MAX_QUEUED:
            reply(Failure(NoAnswer("the server is busy")))
        else:
            group.answer(replica, data).addBoth(reply)

    def tick(self) -> None:
        """Fail the requests that have waited too long."""
        limit = 10 * _PATIENCE * self._host.limits.election
        for peer, queue in list(self._queues.items()):
            for number, request in list(queue.sent.items()):
                request.waited += 1 if peer.is_transferring else 10
                if request.waited > limit:
                    self._finish(peer, number, NoAnswer("the server has not answered in time"))

    def abandon(self, peer: RaftPeer) -> None:
        """Fail the requests to a server that is out of reach."""
        if (queue := self._queues.pop(peer, None)) is not None:
            for request in (*queue.sent.values(), *queue.waiting):
                request.result.errback(NoAnswer("the server is out of reach"))
