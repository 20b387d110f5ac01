"""``$JS.API.ACCOUNT.PURGE.<account>``: the system account deletes all streams of an account."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred, FirstError, gatherResults, maybeDeferred
from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams import protection
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.gojson import go_json
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from twisted.python.failure import Failure

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.steps import Steps

__all__ = ["AccountPurge", "ClusterPurge"]

_TYPE = "io.nats.jetstream.api.v1.account_purge_response"


class ClusterPurge(NamedTuple):
    """What a purge needs of a cluster."""

    #: Whether this server answers the current request, which has this subject.
    answers: Callable[[bytes], bool]
    purge: Callable[[str], Deferred[Any]]


class AccountPurge:
    """Answers the system account's requests to delete all streams of an account.

    :param client: a client of the system account.
    :param accounts: the accounts with JetStream.
    :param answers: whether this server answers; others delete their streams, too.
    :param purge_waiting: deletes the streams of an account that is unknown, or has no JetStream.
    :ivar cluster: deletes the streams on all servers, if JetStream is clustered.
    """

    _log = Logger()

    def __init__(
        self,
        client: IInternalClient,
        accounts: Mapping[str, JetStreamAccount],
        answers: Callable[[], bool] = lambda: True,
        purge_waiting: Callable[[str], Sequence[Deferred[None]]] = lambda name: (),
    ) -> None:
        self.cluster: ClusterPurge | None = None
        self._client = client
        self._answers = answers
        self._purge_waiting = purge_waiting
        self._accounts = accounts
        client.subscribe(b"$JS.API.ACCOUNT.PURGE.*", self.received)

    def received(self, message: InternalMessage) -> None:
        """Delete the streams of the account in the subject."""
        # nats-server imports the whole API into each account, and describes the requester
        if get_header(message.headers, b"Nats-Request-Info") is not None:
            return
        if self.cluster is not None and not self.cluster.answers(message.subject):
            return
        name = message.subject.rpartition(b".")[2].decode(errors="replace")
        done: Deferred[Any] = maybeDeferred(self._purge, name)
        done.addCallbacks(lambda _: {"initiated": True}, _refuse)
        done.addCallback(lambda fields: go_json({"type": _TYPE, **fields}))
        if self.cluster is not None or self._answers():
            done.addCallback(lambda answer: self._client.publish(message.reply, answer))
        done.addErrback(lambda failure: self._log.failure("Purging an account failed", failure))

    def _purge(self, name: str) -> Deferred[Any]:
        account = self._accounts.get(name)
        if account is not None and self.cluster is None:
            checked = account.slices.begin(_check_unprotected(account))
            return checked.addCallback(lambda _: self._delete_streams(account))
        self._log.info("The system account requests a purge of account {account}", account=name)
        if self.cluster is not None:
            return self.cluster.purge(name)
        return gatherResults(self._purge_waiting(name), consumeErrors=True)

    def _delete_streams(self, account: JetStreamAccount) -> Deferred[Any]:
        self._log.info(
            "The system account deletes all streams of account {account}: {streams}",
            account=account.name,
            streams=", ".join(account.streams),
        )
        deletions = [
            hosted.stream.context.work.run_request(account.homes.delete, name).addErrback(_is_gone)
            for name, hosted in list(account.streams.items())
        ]
        deletions += [
            # the result of the steps is a Deferred, too
            account.slices.begin(account.homes.delete(stream.name)).addCallback(lambda gone: gone)
            for stream in account.unserved
        ]
        return gatherResults(deletions, consumeErrors=True)

    def close(self) -> None:
        """Unsubscribe."""
        self._client.close()


def _check_unprotected(account: JetStreamAccount) -> Steps[None]:
    """One protected stream keeps all, also those of other servers with the same database."""
    for name in [*(yield from account.homes.names(""))]:
        protection.check_deletion(account.config_of(name))
    for stream in account.unserved:
        stream.check_deletion()


def _is_gone(failure: Failure) -> None:
    """The stream was deleted before its turn came."""
    if not isinstance(failure.value, ApiError) or failure.value.problem == errors.STREAM_DELETE:
        failure.raiseException()


def _refuse(failure: Failure) -> dict[str, Any]:
    error = failure.value
    if isinstance(error, FirstError):
        error = error.subFailure.value
    if isinstance(error, StoreFailed):
        error = ApiError(errors.STREAM_DELETE, error)
    if not isinstance(error, ApiError):
        failure.raiseException()
    return {"error": error.to_json()}
