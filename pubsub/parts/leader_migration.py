"""``jetstream_cluster_migrate``: a server without its hub hands streams to servers that have one.

While such a server leads replicated streams of the remote's account, it asks at each tick which
servers are connected. At the next tick, it hands the streams over to followers that have answered.
Without an answer it goes on leading, so a cluster that has lost its hub keeps its streams.
(nats-server: ``checkJetStreamMigrate``, which steps down even then.)
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.consensus.interfaces import server_of

if TYPE_CHECKING:
    from pubsub.interfaces import IInternalClient, InternalMessage, IServerAccess
    from pubsub.jetstream.replicas.assignments import Assignments
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.state.interfaces import IServerState

__all__ = ["LeaderMigration"]

#: The question contains an account; an answer, the key of a server and that account.
_QUESTION, _ANSWER = b"$NRG.HUB.WHO", b"$NRG.HUB.LINKED"
#: The handovers that run at one time; each pauses a stream.
_AT_ONCE = 16


class LeaderMigration:
    """Watches the remotes of one clustered server.

    :ivar accounts: those whose streams should leave this server.
    """

    def __init__(self, access: IServerAccess, state: IServerState, homes: Assignments) -> None:
        self.accounts: set[str] = set()
        self._clock, self._state, self._homes = access.clock, state, homes
        #: by the key of a remote: since when it has been disconnected
        self._since: dict[object, float] = {}
        #: by account: the servers that have answered since the last tick
        self._linked: dict[str, set[int]] = {}
        self._busy: set[Replica] = set()
        self._client: IInternalClient = access.internal_client(access.system_account)
        self._client.subscribe(_QUESTION, self._asked)
        self._client.subscribe(_ANSWER, self._answered)

    def tick(self) -> None:
        """Hand streams over to the servers that have answered, and ask again."""
        now, down = self._clock.seconds(), self._state.leafs.disconnected_remotes()
        lost = [remote for remote in down if remote.jetstream_cluster_migrate]
        self._since = {remote.key: self._since.get(remote.key, now) for remote in lost}
        self.accounts = {
            each.account
            for each in lost
            if now - self._since[each.key] >= each.leader_migrate_delay
        }
        answers, self._linked = self._linked, {}
        for account in sorted(self.accounts):
            if leading := [each for each in self._homes.replicas(account) if each.hosted]:
                for replica in leading:
                    self._hand_over(replica, answers.get(account, set()))
                self._linked[account] = set()
                self._client.publish(_QUESTION, account.encode("utf-8", "surrogateescape"))

    def _hand_over(self, replica: Replica, linked: set[int]) -> None:
        able = [key for key in replica.servers if key in linked]
        if not able or replica.group is None or replica in self._busy:
            return
        if len(self._busy) < _AT_ONCE and (server := server_of(replica.group.successor(able))):
            name = replica.server_name(server)
            replica.health.log(f"it is handed over to {name}, as this server has lost its hub")
            self._busy.add(replica)
            replica.step_down(server).addBoth(self._ended, replica)

    def _ended(self, result: object, replica: Replica) -> object:
        self._busy.discard(replica)
        return result

    def _asked(self, message: InternalMessage) -> None:
        account, state = message.payload.decode("utf-8", "surrogateescape"), self._state
        down = [each for each in state.leafs.disconnected_remotes() if each.account == account]
        remotes = state.options.leafnodes.remotes
        enabled = sum(each.account == account and not each.disabled for each in remotes)
        # a server that would pass the streams on does not take them
        if enabled > len(down) and not any(each.jetstream_cluster_migrate for each in down):
            self._client.publish(_ANSWER, b"%d %b" % (self._homes.meta.server, message.payload))

    def _answered(self, message: InternalMessage) -> None:
        server, _, account = message.payload.decode("utf-8", "surrogateescape").partition(" ")
        if account in self._linked:
            self._linked[account].add(int(server))

    def close(self) -> None:
        """Stop answering, as this server takes no more streams."""
        self._client.close()
