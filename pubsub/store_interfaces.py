"""The interfaces of a store, which contains streams and their consumers.

``storage: file`` and ``storage: memory`` of a stream select two stores of this package. Other
packages can add stores as plugins, see :class:`IStoreBackend`. All stores use these interfaces and
pass the same tests (:mod:`pubsub.testing.store_tests`).

**Guarantees of a store.** Readers see a change at once. It is *durable* when the Deferred of the
:meth:`IStreamStore.commit` that follows it has fired. The server sends nothing that depends on a
change before it is durable: no acknowledgement, no message to a consumer, no answer. So a store may
collect changes for a while, and a crash may lose changes since the last commit. But it may lose
only the latest ones: if a change exists after a restart, so do all earlier ones.

This is one file because it is all that the author of a store has to read.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.histogram import Histogram

__all__ = [
    "CatalogPage",
    "CatalogRecord",
    "ConsumerProgress",
    "EncryptionKeys",
    "IAsyncStore",
    "IBinaryRecordStore",
    "ICompressingStore",
    "IConsumerStore",
    "IEncryptionKeyPlugin",
    "IDistantArchive",
    "IExtendedStoreBackend",
    "IFetchingStreamStore",
    "IHurriedStore",
    "IIdentifiedStore",
    "IMeasuredStore",
    "IReportingStore",
    "IReservingStore",
    "ISegmentArchive",
    "ISegmentArchivePlugin",
    "IShard",
    "ISharedStore",
    "ISharedStoreBackend",
    "IStore",
    "IStoreBackend",
    "IStreamStore",
    "ISubjectFilter",
    "PendingAck",
    "StoreExtras",
    "StoreFailed",
    "StoreProblem",
    "StoredMessage",
    "SubjectState",
]


class StoreFailed(Exception):
    """Data could not be written or read; the text contains the file and the reason.

    :ivar full: there is no space left. Stored data can still be read, and writing works again when
        there is space.
    """

    def __init__(self, text: str, *, full: bool = False) -> None:
        super().__init__(text)
        self.full = full


class StoredMessage(NamedTuple):
    """A message of a stream."""

    #: its sequence in the stream
    seq: int
    #: the time of storing, in nanoseconds since 1970
    time: int
    #: as it is stored, after the stream's transform
    subject: bytes
    #: a whole header block, ``b""`` without one
    headers: bytes
    #: the body, without the headers
    payload: bytes


class SubjectState(NamedTuple):
    """The messages of one subject."""

    #: the sequence of the oldest one
    first: int
    #: the sequence of the newest one
    last: int
    #: their number
    messages: int


class ISubjectFilter(Interface):
    """Selects messages by their subject (:mod:`pubsub.jetstream.filters`)."""

    literal = Attribute("bytes: the only subject that matches; b'' if there can be several")

    def matches(subject: bytes) -> bool:
        """Whether messages with this subject are selected."""


class PendingAck(NamedTuple):
    """A message that a consumer has delivered and that was not acknowledged yet."""

    #: the consumer sequence of the first delivery
    consumer_seq: int
    #: When the wait for the acknowledgement began, in nanoseconds since 1970. A NAK or a report of
    #: progress moves it, also into the future. Store it exactly: its last digits can mark a retry.
    time: int


class ConsumerProgress(NamedTuple):
    """The state of a consumer that has to survive a restart."""

    #: the last delivery: its number, and the stream sequence up to which it has delivered
    delivered: tuple[int, int] = (0, 0)
    #: the number and the stream sequence up to which everything is acknowledged
    ack_floor: tuple[int, int] = (0, 0)
    #: unacknowledged messages by stream sequence
    pending: Mapping[int, PendingAck] = {}
    #: number of deliveries by stream sequence, for messages that were delivered more than once
    redelivered: Mapping[int, int] = {}


class IConsumerStore(Interface):
    """Stores the progress of one consumer.

    The changes are durable with the next :meth:`IStreamStore.commit` of its stream.

    If a store notices that changes are missing because bytes were damaged, it can set an attribute
    ``damaged`` to true. Then the consumer delivers all messages again that may be unacknowledged.

    After a failed commit, the consumer calls :meth:`replace`, which is slow for a large progress.
    A store that keeps the changes, and writes them with the next commit, can avoid most of these
    calls: it sets an attribute ``keeps_lost_changes`` to true.
    """

    def progress() -> ConsumerProgress:
        """Return the stored progress. Its mappings may change with it: callers that read them in
        steps use :func:`pubsub.steps.current_items`."""

    def delivered(consumer_seq: int, stream_seq: int, time: int, count: int) -> None:
        """Store that a message was delivered for the ``count``-th time, and needs an
        acknowledgement.

        When ``time`` changes for a pending message, this is called again with the number of its
        first delivery. :meth:`passed` and :meth:`acknowledged` then restore the position.
        """

    def passed(consumer_seq: int, stream_seq: int) -> None:
        """Store the delivery of a message that needs no acknowledgement."""

    def acknowledged(stream_seqs: Iterable[int], floor: tuple[int, int]) -> None:
        """Remove acknowledged messages from the pending ones; ``floor`` is the new
        ``ack_floor``."""

    def given_up(stream_seq: int, count: int, floor: tuple[int, int]) -> None:
        """Remove a message from the pending ones that will not be delivered again after ``count``
        deliveries, but keep that number. ``floor`` is the new ``ack_floor``."""

    def replace(progress: ConsumerProgress) -> None:
        """Replace the stored progress."""

    def update(config: bytes) -> None:
        """Replace the stored configuration, see :meth:`IStreamStore.add_consumer`."""

    def destroy() -> None:
        """Remove the consumer."""


class IStreamStore(Interface):
    """The messages of one stream, and its consumers' progress.

    New messages receive consecutive sequences, beginning with ``first_seq`` of the stream's
    configuration. A removed message leaves a gap, and its sequence is never used again.
    """

    name = Attribute("str: the name of the stream")
    config = Attribute("bytes: the configuration, as it was given to create() or update()")
    created = Attribute("int: nanoseconds since 1970")
    first_seq = Attribute("int: the sequence of the oldest message; last_seq + 1 if there is none")
    last_seq = Attribute("int: the last sequence that was given; 0 if none was")
    messages = Attribute("int: how many there are")
    size = Attribute("int: the bytes they take, by the rules of the store")
    subject_count = Attribute("int: how many different subjects they have")
    last_time = Attribute("int: when the last message was stored, 0 if none was")
    lost = Attribute("Sequence[int]: sequences of messages whose bytes are damaged")

    # changes

    def append(time: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message, and return its sequence."""

    def together() -> AbstractContextManager[None]:
        """Return a context for messages that belong together: after a crash, the stream has all
        messages that were stored in the context, or none of them.

        There is no commit between its start and its end. A store whose commits are atomic has
        nothing to do.
        """

    def skip(count: int = 1) -> None:
        """Skip a number of sequences, which then have no message."""

    def remove(seq: int, erase: bool = False) -> bytes:
        """Remove a message; return its subject, or ``b""`` if it does not exist.

        :param erase: also overwrite its data on the medium.
        """

    def remove_all(seqs: Sequence[int]) -> None:
        """Remove several existing messages, which are in the order of the stream."""

    def remove_before(seq: int) -> int:
        """Remove all messages below a sequence, which may be ``last_seq + 1``; return their
        number.

        The server calls this only if it has to be fast: for all messages, for all but a few ones,
        or for a few ones.
        """

    def update(config: bytes) -> None:
        """Replace the stored configuration."""

    def commit() -> Deferred[None]:
        """Make all earlier changes durable. Called once per turn of the reactor.

        The Deferred may fail with :class:`StoreFailed`. In this case, all changes since the last
        successful commit are undone. After any other exception, the server cannot know what the
        store has: it refuses the clients of the stream until a restart, and neither commits nor
        closes it.
        """

    # reading

    def size_of(subject: bytes, headers: bytes, payload: bytes) -> int:
        """Return the number of bytes that a message adds to ``size``."""

    def load(seq: int) -> StoredMessage | None:
        """Return a message by its sequence; ``None`` if it does not exist.

        :raises StoreFailed: its data is damaged or unreadable.
        """

    def time_of(seq: int) -> int:
        """Return the time at which a message was stored; 0 if it does not exist."""

    def subject_of(seq: int) -> bytes:
        """Return the subject of a message; ``b""`` if it does not exist."""

    def next_seq(selected: ISubjectFilter | None, seq: int) -> int:
        """Return the sequence of the message that :meth:`next_message` finds; 0 if there is
        none."""

    def next_message(selected: ISubjectFilter | None, seq: int) -> StoredMessage | None:
        """Return the first message at or after a sequence that a filter selects."""

    def last_message(
        selected: ISubjectFilter | None, seq: int | None = None
    ) -> StoredMessage | None:
        """Return the last message (at or before ``seq``) that a filter selects."""

    def subject_state(subject: bytes) -> SubjectState | None:
        """Return the state of one subject; ``None`` if it has no messages. Fast."""

    def subjects(selected: ISubjectFilter | None) -> Iterator[tuple[bytes, SubjectState]]:
        """Return the subjects of the messages that a filter selects, in any order.

        The server may change the stream before it requests the next subject. A subject without
        messages at that time is left out.
        """

    def count(selected: ISubjectFilter | None, seq: int) -> int:
        """Return the number of messages at or after a sequence that a filter selects."""

    def seq_at(time: int) -> int:
        """Return the sequence of the first message stored at or after a time, otherwise ``last_seq
        + 1``."""

    def oldest(size: int) -> Sequence[int]:
        """Return the sequences of the oldest messages, up to the one with which they add ``size``
        bytes to the stream. If these are many, return some thousand of them."""

    def search(
        selected: ISubjectFilter | None, seq: int, most: int = 4096
    ) -> tuple[Sequence[int], int]:
        """Search a part of the stream for messages that a filter selects.

        The server calls this repeatedly, and serves clients in between. So a call should take less
        than a millisecond, and examine some thousand messages at most.

        :param seq: the sequence to begin with.
        :param most: the maximum number of messages to find.
        :return: their sequences, and the sequence at which the next part begins; 0 at the end.
        """

    # consumers

    def add_consumer(name: str, config: bytes) -> IConsumerStore:
        """Add a consumer, with a name that no other consumer of the stream has.

        The server also keeps records of its own in this way. Their names contain a dot. Each
        ``config`` is a JSON object in UTF-8, that of a record up to about 128 kB; but see
        :class:`IBinaryRecordStore`.
        """

    def consumers() -> Mapping[str, tuple[bytes, IConsumerStore]]:
        """Return the stored consumers: name, configuration, and progress."""

    # the end

    def close() -> Deferred[None]:
        """Commit, and close files. No method is called after that."""

    def destroy() -> Deferred[None]:
        """Remove the stream. The Deferred fires when the removal is durable."""


class IBinaryRecordStore(IStreamStore):
    """A store that takes any bytes as the ``config`` of a record of the server. This is optional:
    without it, binary records come as Base64 in JSON, which is a third larger."""


class IFetchingStreamStore(IStreamStore):
    """A store with messages that take long to load. This is optional."""

    def fetch(seq: int) -> Deferred[StoreFailed | None] | None:
        """Begin to fetch a message, so that :meth:`load` does not have to wait for it.

        :return: ``None`` if the message can be loaded at once. Otherwise a Deferred that fires when
            it is worth another call, or with the reason why the message cannot be read at present.
        """


class IStore(Interface):
    """An open store of streams, such as a directory, a database, or memory."""

    def recover() -> Iterable[tuple[str, IStreamStore]]:
        """Return the existing streams, with the names of their accounts. Called once, before all
        other methods."""

    def create(
        account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> IStreamStore:
        """Create a stream without messages.

        :param created: the time of its creation, in nanoseconds since 1970.
        :param first_seq: the sequence of its first message.
        :raises StoreFailed: the stream cannot be created.
        """

    def free_bytes() -> int:
        """Return the number of free bytes, as far as known."""

    def close() -> Deferred[None]:
        """Release all resources, after all streams were closed."""


class IMeasuredStore(IStore):
    """A store that measures how long its clients wait for the disk. This is optional."""

    syncs: Histogram = Attribute("Histogram: how long it took to make commits durable")


class ICompressingStore(IStore):
    """A store that can compress messages. This is optional: without it, streams with
    ``storage: file`` and ``compression`` are refused."""

    def compress(stream: IStreamStore, enabled: bool) -> None:
        """Compress the older messages of a stream from now on, or no further ones.

        Called for each stream with ``compression``, also after a restart.
        """


class IAsyncStore(IStore):
    """A store that can defer the syncs of individual streams. This is optional: without it,
    streams with ``persist_mode: async`` stay durable, and the log says so."""

    def defer_syncs(stream: IStreamStore) -> None:
        """Let the commits of a stream succeed as soon as they would survive a killed process. Sync
        them within ``sync_interval``, or within 2 minutes if that is 0.0, and when the stream
        closes. Other streams must keep their guarantees.

        Called for each stream with ``persist_mode: async``, also after a restart.
        """


class IReservingStore(IStore):
    """A store that keeps space for removals, so that a full disk can be emptied. This is
    optional."""

    def is_full() -> bool:
        """Whether messages have to be refused before they are appended: with them, the commit would
        fail, and so would the removals and acknowledgements in it.

        Called for each batch of messages, so it does no I/O unless the disk is full.
        """


class StoreProblem(NamedTuple):
    """Something in a store that is lost, skipped or unavailable."""

    #: for the operator: what is wrong, in which file or database, and what to do
    text: str
    #: the account of the stream, ``""`` if it is about no single stream
    account: str = ""
    #: the name of that stream, or ``""``
    stream: str = ""
    #: The stream exists, but :meth:`IStore.recover` did not return it. Its name stays taken, and
    #: requests about it are answered with ``text``.
    unopened: bool = False


class IReportingStore(Interface):
    """An :class:`IStore` or :class:`ISharedStore` that reports what is wrong with it. This is
    optional."""

    def problems() -> Sequence[StoreProblem]:
        """Return the present problems; ``/healthz`` fails while there is one.

        Called for each check of the server's health, so it does no I/O, and its time does not
        depend on the number of healthy streams. The store itself logs a problem when it finds it.
        """


class IStoreBackend(Interface):
    """A plugin that opens stores. Found with ``twisted.plugin.getPlugins``."""

    name = Attribute("str: the value of ``backend`` that selects it")

    def open(
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
    ) -> IStore:
        """Open the store. A plugin with an ``options_type`` also gets the keyword ``options``.

        :param directory: the directory of this server's streams (``store_dir``). It exists.
        :param in_thread: runs a function in a thread, and returns a Deferred with its result.
        :param sync_interval: seconds between two syncs. Commits succeed before the next sync, so
            their changes may not be durable yet. With 0.0, the changes of a successful commit are
            durable.
        :raises StoreFailed: the store cannot be opened.
        """


@dataclass(frozen=True)
class EncryptionKeys:
    """The options for the encryption of a store."""

    #: the server's ``encryption_key``: any text
    current: str = field(repr=False)
    #: its ``prev_encryption_key``, ``""`` without one
    previous: str = field(default="", repr=False)
    #: ``"chachapoly"`` or ``"aes"``
    cipher: str = "chachapoly"

    @staticmethod
    def spellings(key: str) -> Sequence[str]:
        """Return the texts to try for a key, itself first; none for ``""``.

        An editor may add a byte order mark to a file with the key, or remove it.
        """
        if not key.startswith("\ufeff"):
            return [key, f"\ufeff{key}"] if key else []
        return [key, bare] if (bare := key[1:].strip()) else [key]


class IEncryptionKeyPlugin(Interface):
    """A plugin that returns encryption keys, for example from a service that keeps them. Found with
    ``twisted.plugin.getPlugins``."""

    name = Attribute("str: the value of ``jetstream { key_source { plugin } }`` that selects it")

    def keys(options: Any) -> tuple[str, str]:
        """Return the key, and the previous one or ``""``.

        Called once, before the store is opened. The server waits for the result.

        :param options: the ``options`` of the block.
        :raises pubsub.errors.ConfigError: the options are invalid, or there is no key.
        """


class ISegmentArchive(Interface):
    """Keeps older parts of streams outside the directory of the store: on a larger or cheaper disk.

    The parts are files that never change, with checksums of their own. All methods raise
    ``OSError``.
    """

    def add(name: str, path: str) -> None:
        """Copy a local file into the archive, and return when the copy is durable. Called in a
        thread. A copy with this name that a crash has left incomplete is replaced."""

    def read(name: str, size: int, offset: int) -> bytes:
        """Read up to ``size`` bytes of a copy; fewer only at its end.

        Also called in the thread of the reactor, when a client requests an old message. The server
        waits for the result, so an archive that is far away must be an :class:`IDistantArchive`.
        """

    def remove(name: str) -> None:
        """Remove a copy, if it exists. Called in a thread."""


class IDistantArchive(ISegmentArchive):
    """An archive behind a network.

    All its methods are called in threads, several at the same time. The server keeps parts in
    memory, and reads at least a megabyte at once.
    """


class ISegmentArchivePlugin(Interface):
    """A plugin that opens archives. Found with ``twisted.plugin.getPlugins``."""

    name = Attribute("str: the value of ``jetstream { archive { plugin } }`` that selects it")

    def open(options: Any) -> ISegmentArchive:
        """Open the archive.

        :param options: the ``options`` of the block.
        :raises pubsub.errors.ConfigError: the options are invalid, or the archive is not usable.
        """


@dataclass(frozen=True)
class StoreExtras:
    """What a store can do besides keeping messages."""

    #: encrypt all files
    keys: EncryptionKeys | None = None
    #: for older parts of streams
    archive: ISegmentArchive | None = None
    #: the bytes of each stream that stay in the store's directory
    kept: int = 0


class IExtendedStoreBackend(IStoreBackend):
    """A plugin whose stores can encrypt their files, and use an archive. This is optional: with
    another plugin, the server refuses to start if the configuration requires one of these."""

    def open_extended(
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float,
        extras: StoreExtras,
    ) -> IStore:
        """Open the store like :meth:`IStoreBackend.open`.

        Data that was written with the previous key stays readable, and needs only the current key
        from now on.

        :raises StoreFailed: the store cannot be opened, or no key fits. Then nothing was changed.
        """


class ISharedStore(Interface):
    """Streams that several servers share. One server has them, and the others wait.

    The server calls ``acquire``, uses the streams until ``lost`` or its own end, closes the store
    that it got, and calls ``release``. After a loss, it begins again.
    """

    def acquire() -> Deferred[IStore]:
        """Wait until this server has the streams, and return them as an open store."""

    def settled() -> Deferred[None]:
        """Fires when this server has the streams, or has to wait for them. A server that starts
        waits for this before it accepts clients."""

    def lost() -> Deferred[str]:
        """Fires with the reason when this server has to give up the streams. Either they belong to
        another server, or may do so, and no commit succeeds any more; or another server should
        have them after ``release``."""

    def release() -> Deferred[None]:
        """Let another server have the streams, if this one still has them. Their store is
        closed."""

    def close() -> Deferred[None]:
        """End ``acquire``, which then never fires, and release all resources."""


class IIdentifiedStore(Interface):
    """An :class:`ISharedStore` that can name its database. This is optional."""

    identity = Attribute(
        "str: letters and digits, the same on all servers that share these streams, and different "
        "for other streams; ``''`` until this server has reached the database"
    )


class IHurriedStore(Interface):
    """An :class:`ISharedStore` whose commits can wait for a long time. This is optional."""

    def hurry() -> None:
        """The server is stopping: let commits fail that do not end within a few seconds. Called
        before the open store is closed."""


class CatalogRecord(NamedTuple):
    """A stream in the catalog of a database with several shards."""

    #: the name of its account
    account: str
    #: its name
    stream: str
    #: the number of its shard
    shard: int
    #: its configuration, as :meth:`IStore.create` gets it; ``b""`` if the stream was deleted
    config: bytes


class CatalogPage(NamedTuple):
    """The changes of a catalog since a version."""

    #: identifies the database
    database: str
    #: the latest version
    version: int
    #: whether the records are those of all streams, because older changes are not known any more
    complete: bool
    #: the streams that have changed
    records: Sequence[CatalogRecord]


class IShard(ISharedStore):
    """One of several parts of the streams in a database. The servers have different shards at the
    same time, and use their catalog to find the streams of each other."""

    vacant = Attribute("bool: whether no server has it at present, as far as this server knows")

    def read_catalog(version: int) -> Deferred[CatalogPage]:
        """Return the changes since an earlier version; all streams for -1.

        The Deferred fails with :class:`StoreFailed` if the database is unreachable.
        """

    def write_catalog(version: int, records: Sequence[CatalogRecord]) -> Deferred[bool]:
        """Write records of this shard, unless ``version`` is not the latest one any more. Return
        whether they were written.

        The Deferred fails with :class:`StoreFailed` if this server does not have the shard.
        """


class ISharedStoreBackend(Interface):
    """A plugin for streams that several servers share. Found with
    ``twisted.plugin.getPlugins``."""

    name = Attribute("str: the value of ``backend`` that selects it")

    def open_shared(
        directory: str,
        clock: IReactorTime,
        server: str,
        sync_interval: float,
        options: Any,
        extras: StoreExtras,
    ) -> Sequence[ISharedStore]:
        """Check the options, without connecting to anything. Return one store, or several that
        provide :class:`IShard`, in the order of their numbers.

        :param directory: the directory of this server's streams, which may not exist yet.
        :param server: the name of this server, for the logs of the others.
        :param options: the block ``backend_options``.
        :param extras: the encryption. An archive is not supported.
        :raises pubsub.errors.ConfigError: an option is invalid.
        """
