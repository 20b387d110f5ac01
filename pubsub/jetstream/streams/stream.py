"""One stream: storage of messages, deletion, purge, and state.

Each part of a stream has one task. All parts share a
:class:`~pubsub.jetstream.streams.context.StreamContext`::

    publishers ──▶ Intake ──▶ store ──▶ Commits ──▶ acknowledgements, consumers
                     │          ▲
                     ▼          │
                 Retention   Expiry
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.filters import make_filter
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.store.capabilities import files_of, staleness
from pubsub.jetstream.store.server_records import newer_record
from pubsub.jetstream.streams.config import MEMORY
from pubsub.jetstream.streams.context import BY_REQUEST, StreamContext
from pubsub.jetstream.streams.copies import Copies
from pubsub.jetstream.streams.expiry import Expiry
from pubsub.jetstream.streams.fetching import first_time
from pubsub.jetstream.streams.intake import Intake
from pubsub.jetstream.streams.notes import MessageNotes, MessageTtls
from pubsub.jetstream.streams.removal import first_kept, remove_selected
from pubsub.jetstream.streams.retention import Retention

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.jetstream.interfaces import IReplication, IStreamAccount
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.jetstream.streams.fast_batches import FastBatches
    from pubsub.jetstream.streams.traces import StreamTraces
    from pubsub.router_interfaces import Batch, IOutlet
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore, StoreFailed

__all__ = ["Stream", "describe_state"]

#: The number of lost sequences that an answer lists, the lowest ones: 200 kB at most.
_MOST_LOST = 10_000


class Stream:
    """A stream of one account.

    :param config: complete and valid (:mod:`pubsub.jetstream.streams.rules`).
    :param outlet: publishes in the account of the stream.
    :param now: returns the time in nanoseconds since 1970.
    :ivar context: the state that the parts and the consumers of the stream share.
    :raises ApiError: the store has a record of a later release. Nothing was changed.
    """

    _log = Logger()

    #: The configuration that was last described, and its JSON.
    _shown: tuple[StreamConfig, dict[str, Any]] | None = None

    def __init__(
        self,
        config: StreamConfig,
        store: IStreamStore,
        account: IStreamAccount,
        outlet: IOutlet,
        clock: IReactorTime,
        now: Callable[[], int],
    ) -> None:
        if reason := newer_record(store):
            raise ApiError(errors.STREAM_INVALID_CONFIG, reason)
        self.context = StreamContext(config, store, account, outlet, clock, now, self._lost)
        #: called when the store has lost changes
        self.on_lost: Callable[[], object] = lambda: None
        #: called instead, with the reason, when it cannot revert them; the stream has to stop
        self.on_stale: Callable[[str], object] = lambda reason: None
        if (files := files_of(store)) is not None:
            files.on_stale = self._sync_failed
        with self.context.closed_on_error():
            self.retention = Retention(self.context)
            self.expiry = Expiry(self.context, self._mark_all)
            self._intake = Intake(self.context, self.retention, self.expiry)
            #: stores the messages of mirrors and sources
            self.copies = Copies(self.context, self._intake, self.expiry)
        self.context.on_setback = self._set_back
        #: returns the state of the mirror or the sources, as the info contains it
        self.describe_origins: Callable[[], Mapping[str, Any]] = dict

    @property
    def name(self) -> str:
        """The name of the stream."""
        return self.context.config.name

    @property
    def config(self) -> StreamConfig:
        """The current configuration."""
        return self.context.config

    @property
    def store(self) -> IStreamStore:
        """The store of the stream's messages."""
        return self.context.store

    @property
    def problem(self) -> str:
        """Why the last commit has failed, unless the store reports that itself; else ``""``."""
        commits = self.context.commits
        failure = commits.failure_since(commits.durable)
        if failure is None or (self.context.capabilities.is_built_in and not commits.broken):
            return ""
        return f"stream '{self.context.account.name} > {self.name}' cannot commit: {failure}"

    # messages

    def receive(self, batch: Batch, end: float) -> Steps[None] | None:
        """Store messages that were published to the stream's subjects, see
        :meth:`Intake.receive <pubsub.jetstream.streams.intake.Intake.receive>`."""
        return self._intake.receive(batch, end)

    def bound_waiting(self, collect: Callable[[int], Batch]) -> None:
        """Set the function that returns the waiting messages above a number of bytes."""
        self._intake.collect = collect

    def hold_publishers(self) -> None:
        """Let published messages wait for :meth:`release_publishers`."""
        self._intake.starting = Deferred()

    def release_publishers(self) -> None:
        """Process the messages that have waited."""
        starting, self._intake.starting = self._intake.starting, None
        if starting is not None:
            starting.callback(None)

    @property
    def is_starting(self) -> bool:
        """Whether it still reads its schedules, or its positions in sources."""
        return self._intake.starting is not None

    def end_waits(self) -> None:
        """The stream stops: store the waiting messages even above the budget of pending bytes, or
        refuse them if they need a read."""
        self.context.backlog = None
        self._intake.end_waits()
        self.release_publishers()

    @property
    def has_atomic_batch(self) -> bool:
        """Whether one is open."""
        return bool(self._intake.atomic_batches)

    @property
    def fast_batches(self) -> FastBatches:
        """Those that are open."""
        return self._intake.fast

    @property
    def traces(self) -> StreamTraces:
        """The traces of messages that were not processed yet."""
        return self._intake.traces

    def _mark_all(self, expired: Mapping[int, bytes], headers: bytes) -> None:
        """Replace expired messages by markers; ``expired`` has their subjects by sequence."""
        context, compiled, count = self.context, self._intake.compiled, 0
        # Without a transform, the rollup of each marker removes the expired message.
        if compiled is not None and self._intake.transform is None and not context.commits.broken:
            count = compiled.store_markers([*expired.values()], headers, context.stamp())
        if count:
            context.appended()
        for seq, subject in islice(expired.items(), count, None):
            if self.store.subject_of(seq):
                self._mark(subject, headers)
                context.remove(seq)

    def _mark(self, subject: bytes, headers: bytes) -> None:
        """Store a marker, which the server itself creates."""
        try:
            self._intake.store(subject, headers, b"", self.context.stamp())
        except ApiError as error:
            if self.context.may_log():
                self._log.warn(
                    "Stream {stream}: cannot store the delete marker for {subject}: {error}",
                    stream=self.name,
                    subject=subject.decode(errors="replace"),
                    error=error.text,
                )
        else:
            self.context.appended()

    def delete_message(self, seq: int, *, erase: bool) -> None:
        """Delete one message, as a client requested.

        :raises ApiError: the message does not exist, or the stream does not allow its deletion.
        """
        if self.config.sealed:
            raise ApiError(errors.STREAM_SEALED)
        if self.config.deny_delete:
            raise ApiError(errors.STREAM_MSG_DELETE_FAILED, "message delete not permitted")
        first, last = self.store.first_seq, self.store.last_seq
        if not self.context.remove(seq, BY_REQUEST, erase=erase):
            # nats-server's stores have different errors
            if self.config.storage == MEMORY or first <= seq <= last:
                raise ApiError(errors.SEQUENCE_NOT_FOUND, seq)
            text = "stream store EOF" if seq > last else "no message found"
            raise ApiError(errors.STREAM_MSG_DELETE_FAILED, text)
        self.context.count()

    def purge(self, subject: str = "", before: int = 0, keep: int = 0) -> Steps[int]:
        """Remove messages in steps; return how many were removed.

        Messages that are stored in the meantime stay.

        :param subject: remove only messages with matching subjects.
        :param before: remove only messages below this sequence; 0 for all. Without a subject, later
            messages have this sequence or a higher one.
        :param keep: do not remove the last ``keep`` matching messages.
        :raises ApiError: the stream does not allow a purge.
        """
        if self.config.sealed:
            raise ApiError(errors.STREAM_SEALED)
        if self.config.deny_purge:
            raise ApiError(errors.STREAM_PURGE_FAILED, "stream purge not permitted")
        selected = make_filter([subject])
        if before > MAX_SEQ and selected is None:
            raise ApiError(errors.STREAM_PURGE_FAILED, f"sequence must not exceed {MAX_SEQ}")
        end = self.store.last_seq + 1
        end = min(before or end, end)
        if keep:
            end = yield from first_kept(self.context, selected, end, keep)
        self.context.purges += 1
        try:
            removed = yield from remove_selected(self.context, selected, end)
        finally:
            self.context.purges -= 1
        if selected is None and not keep and not self.store.messages:
            if before - 1 > self.store.last_seq:
                # readers pass these sequences as part of the epoch
                self.context.epochs.begin()
            self.context.ids.skip(max(before - 1 - self.store.last_seq, 0))
            self.context.commits.changed()
        self.context.count()
        return removed

    # state and configuration

    def state(
        self, deleted: Sequence[int] = (), subjects: Mapping[str, int] | None = None
    ) -> dict[str, Any]:
        """``StreamState``, as answers contain it.

        :param deleted: the sequences without messages, if they were requested.
        :param subjects: the number of messages of each subject, for the requested subjects.
        """
        return describe_state(self.store, self.context.listed_readers, deleted, subjects)

    def info(self, **details: Any) -> dict[str, Any]:
        """``StreamInfo``, as answers contain it; the arguments are those of :meth:`state`."""
        if self._shown is None or self._shown[0] is not self.config:
            self._shown = self.config, self.config.to_json()
        info: dict[str, Any] = {
            "config": {**self._shown[1]},
            "created": render_moment(self.store.created),
            "state": self.state(**details),
        }
        if self.context.account.domain:
            info["domain"] = self.context.account.domain
        info.update(self.context.cluster_field())
        info.update(self.describe_origins())
        info["ts"] = render_moment(self.context.now())
        return info

    # updates and shutdown

    def configure(self, config: StreamConfig) -> None:
        """Apply a new configuration, which is valid and stored. Call :meth:`conform` after it."""
        if config.duplicate_window > self.config.duplicate_window:
            # expired ids are removed late, and a longer window must not bring them back
            recent = self.context.ids.recent
            recent.expired = max(recent.expired, self.context.now() - recent.window)
        self.context.config = config
        self.context.commits.changed()
        self.retention.configure()
        self._intake.configure()

    def conform(self, before: StreamConfig) -> Steps[None]:
        """Change the messages as the new configuration requires, in steps.

        :param before: the previous configuration.
        """
        config = self.config
        if before.mirror is not None and config.mirror is None:
            # a mirror has no duplicate window, so it does not know the ids of its messages
            self._intake.recall()
            with self.retention.postponed():
                yield from self.context.ids.prepare_removals()
        if self.context.quota is not None:
            yield from self.context.quota.index.build()
        yield from self.retention.apply_limits()
        if before.retention != config.retention:
            yield from self.retention.apply_policy()
        self.expiry.stop()
        if config.allow_msg_ttl and not before.allow_msg_ttl:
            yield from self.expiry.recall()
        if config.allow_msg_schedules and not before.allow_msg_schedules:
            yield from self._intake.scheduler.recall()
        self.expiry.catch_up()
        self.context.count()

    def recall(self) -> Steps[None]:
        """Read what the parts of the stream have to know about existing messages, in steps."""
        yield from self.context.ids.prepare_removals()
        yield from self.retention.rollups.recall()
        # a leader has the notes of a follower, and publishers do not wait for what these lack
        if self.context.replication is None:
            yield from self.recall_ttls()
        yield from self.recall_schedules()

    def recall_ttls(self) -> Steps[None]:
        """Read the TTLs up to the first cache miss; catching up reads the others."""
        yield from takewhile(lambda waiting: waiting is None, self.expiry.recall())

    def recall_schedules(self) -> Steps[None]:
        """Read the schedules, in steps."""
        return self._intake.scheduler.recall()

    def recall_ids(self) -> None:
        """Read the ids before the next request, and before acknowledged messages are removed."""
        postponed = ExitStack()

        def read() -> Steps[None]:
            with postponed:
                yield from self.context.ids.prepare_soon() or ()

        if self.context.ids.are_due:
            postponed.enter_context(self.retention.postponed())
            self.context.work.run_next(read)

    def _set_back(self) -> None:
        self.expiry.set_back()
        self._intake.scheduler.set_back()

    # replication

    def replicate(self, replication: IReplication | None) -> None:
        """Commit to a group from now on; only to the store again for ``None``."""
        context = self.context
        context.replication = replication
        context.commits.replicate(replication)

    def adopt_notes(self, notes: MessageNotes) -> None:
        """Begin with what a follower has noted, before :meth:`recall`."""
        self.context.ids.adopt(notes)
        self.expiry.ttls = notes.ttls

    def leave_notes(self) -> MessageNotes:
        """Return the notes for a follower. The stream is unsubscribed, and has to stop next."""
        notes = MessageNotes(self.config, self.store, self.context.now())
        self.context.ids.leave(notes)
        notes.ttls, self.expiry.ttls = self.expiry.ttls, MessageTtls()
        self.expiry.close()
        return notes

    def _sync_failed(self) -> None:
        """Let a commit fail, and the answers from now on wait for that. With a sync interval, the
        commits of the lost changes have succeeded, so nothing else would call :meth:`_lost`."""
        if not self.context.closed:
            self.context.commits.changed()

    def _lost(self, failure: StoreFailed) -> None:
        """Restore the state of the stream after the store has lost changes and reverted them."""
        if self.context.may_log():
            self._log.error(
                "Stream {account} > {stream}: {error}",
                account=self.context.account.name,
                stream=self.name,
                error=str(failure),
            )
        self.context.account.failed.add(self.name)
        self.context.hide_lost()
        if reason := staleness(self.store):
            # Ids, keys, counters and sessions would be read from changes that were refused.
            self.context.commits.broken = failure
            self.on_stale(reason)
            return
        if self.context.quota is not None:
            self.context.quota.index.reset()
        self.context.timeline.load()
        self.context.epochs.revert()
        self._intake.revert(failure)
        self.retention.rollups.revert()
        # expired messages exist again; removing them at once would fail again, in each turn
        self.expiry.stop()
        self.recall_ids()
        # one failed write can end hundreds of commits
        self.context.work.run_once(self.expiry.recall)
        self.context.count()
        self.context.notices.reverted(self.store.subject_of)
        self.on_lost()

    def close(self) -> Deferred[None]:
        """Stop the stream, and keep its messages.

        Clients still receive the answers that wait for the disk.
        """
        self._stop()
        self.context.commits.flush()
        # closing would commit the changes that clients were refused
        closed = succeed(None) if self.context.commits.broken else maybeDeferred(self.store.close)
        return closed.addBoth(self._end)

    def suspend(self) -> Deferred[None]:
        """Stop the stream like :meth:`close`, but leave its store open for another ``Stream``."""
        self._stop()
        self.context.commits.flush()
        return self.context.commits.outcome().addErrback(lambda _: None).addCallback(self._end)

    def abandon(self) -> None:
        """Stop the stream at once, as this server does not lead it any more. It neither changes its
        store from now on, nor answers clients that wait for a commit."""
        self.context.commits.abandon()
        self._stop()
        self.context.close()

    def _stop(self) -> None:
        self.expiry.close()
        self._intake.stop()
        self.retention.rollups.stop()
        if self.context.quota is not None:
            self.context.quota.index.close()

    def _end(self, result: Failure | None) -> Failure | None:
        self.context.commits.finish()
        self.context.close()
        return result

    def forget_ids(self) -> Steps[None]:
        """Discard the ids of messages in steps, before the stream is deleted."""
        return self._intake.duplicates.clear()

    def destroy(self) -> Deferred[None]:
        """Stop the stream, and delete its messages."""
        self._stop()
        return self.context.commits.release(self._delete)

    def _delete(self) -> Deferred[None]:
        self.context.close()
        return self.store.destroy()

    def metadata(self) -> Mapping[str, str]:
        """The metadata that answers add to those of the configuration."""
        return self.config.metadata


def describe_state(
    store: IStreamStore,
    consumers: int,
    deleted: Sequence[int] = (),
    subjects: Mapping[str, int] | None = None,
) -> dict[str, Any]:
    """``StreamState`` of a store with so many consumers; see :meth:`Stream.state`.

    A caller that can wait runs ``first_time_fetched`` before.
    """
    state: dict[str, Any] = {
        "messages": store.messages,
        "bytes": store.size,
        "first_seq": store.first_seq if store.last_seq or store.first_seq > 1 else 0,
        "first_ts": render_moment(first_time(store)),
        "last_seq": store.last_seq,
        "last_ts": render_moment(store.last_time),
    }
    if store.subject_count:
        state["num_subjects"] = store.subject_count
    if subjects is not None:
        state["subjects"] = subjects
    gone = store.last_seq - store.first_seq + 1 - store.messages if store.messages else 0
    if gone:
        state["num_deleted"] = gone
        if deleted:
            state["deleted"] = deleted
    if store.lost:
        state["lost"] = {"msgs": list(islice(store.lost, _MOST_LOST)), "bytes": 0}
    state["consumer_count"] = consumers
    return state
