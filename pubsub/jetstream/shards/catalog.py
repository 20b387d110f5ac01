"""The shards of a database, and the catalog with the streams of all of them."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from twisted.internet.defer import DeferredLock
from twisted.internet.task import deferLater

from pubsub.jetstream.claims import SubjectClaims
from pubsub.jetstream.store.sharded import ShardedStore
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.steps import awaited
from pubsub.store_interfaces import CatalogRecord, StoreFailed
from pubsub.wire.gojson import decode_object

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.steps import Steps
    from pubsub.store_interfaces import CatalogPage, IShard, IStore

__all__ = ["SUBJECT", "KnownStreams", "Shards"]

#: that of the requests between the servers
SUBJECT = b"$JS.SHARDS"
#: Seconds between two attempts to correct the catalog.
_PAUSE = 1.0
#: The changes that are reported in one step, which takes a few milliseconds.
_REPORTED = 128


class KnownStreams:
    """The streams of one account in the catalog.

    :ivar configs: the configurations by name.
    """

    def __init__(self) -> None:
        self.configs: dict[str, StreamConfig] = {}
        self.subjects = SubjectClaims()
        #: the configurations as they are in the database
        self.records: dict[str, bytes] = {}

    def replace(self, stream: str, record: bytes) -> Steps[None]:
        """Add, change or remove a stream, in steps.

        :param record: its configuration; ``b""`` to remove it.
        """
        before = self.configs.pop(stream, None)
        if before is not None:
            del self.records[stream]
            yield from self.subjects.release(stream, before.subjects)
        if record:
            config = StreamConfig.from_json(decode_object(record), unknown=lambda name: None)
            yield from self.subjects.add(stream, config.subjects)
            self.configs[stream], self.records[stream] = config, record


class Shards:
    """The shards of a database, some of which this server has.

    :param shards: all of them, in the order of their numbers.
    :ivar store: contains the streams of the shards that this server has.
    :ivar database: identifies the database, after :meth:`refresh`.
    :ivar changed: called with account and name when the record of a stream may have changed.
    """

    def __init__(self, shards: Sequence[IShard], clock: IReactorTime) -> None:
        self.store = ShardedStore(self.shard_of)
        self.database = ""
        self.count = len(shards)
        self.changed: Callable[[str, str], object] = lambda account, stream: None
        self._shards = shards
        self._clock = clock
        self._version = -1
        self._accounts: dict[str, KnownStreams] = {}
        #: held while the catalog is read or changed
        self._lock = DeferredLock()
        #: whether :meth:`correct` holds it until the database is reachable
        self._is_stuck = False
        #: The records that the catalog should have for the shards of this server, by shard, account
        #: and name. It may have others after a write without an answer, or after a failover.
        self._expected: dict[int, dict[tuple[str, str], bytes]] = {}
        #: whether that is possible at present
        self._is_in_doubt = False

    # which server has which stream

    def shard_of(self, account: str, stream: str) -> int:
        """Return the number of the shard to which a stream of this name belongs."""
        return zlib.crc32(f"{account} {stream}".encode()) % self.count

    def has(self, shard: int) -> bool:
        """Whether this server has a shard.

        :raises StoreFailed: no server has it.
        """
        if shard in self.present:
            return True
        if self._shards[shard].vacant:
            raise StoreFailed("another server will take over the shard soon")
        return False

    @property
    def present(self) -> Mapping[int, IStore]:
        """The shards that this server has."""
        return self.store.parts

    def own_parts(self) -> Collection[int]:
        """The numbers of the shards that this server has."""
        return self.present.keys()

    def other_parts(self) -> Collection[int]:
        """The numbers of the other shards."""
        return set(range(self.count)) - self.present.keys()

    @property
    def is_first(self) -> bool:
        """Whether this server answers requests about all streams."""
        return 0 in self.present

    # the catalog

    def known(self, account: str) -> KnownStreams:
        """Return the streams of an account, as they were at the last :meth:`refresh`."""
        return self._accounts.get(account) or KnownStreams()

    def _begin(self) -> Steps[None]:
        if self._is_stuck:
            raise StoreFailed("the database is unreachable")
        try:
            yield self._lock.acquire()
        except Exception:
            # the work was stopped while it waited
            self._lock.release()
            raise

    def refresh(self) -> Steps[None]:
        """Read the latest changes of the catalog.

        :raises StoreFailed: the database is unreachable.
        """
        yield from self._begin()
        try:
            yield from self._read()
        finally:
            self._lock.release()

    def _any(self) -> IShard:
        """A shard that this server has.

        :raises StoreFailed: it has none any more.
        """
        for number in self.present:
            return self._shards[number]
        raise StoreFailed("this server has lost the streams")

    def _read(self) -> Steps[None]:
        page: CatalogPage = yield from awaited(self._any().read_catalog(self._version))
        self.database = page.database
        accounts = {} if page.complete else self._accounts
        for record in page.records:
            known = accounts.setdefault(record.account, KnownStreams())
            yield from known.replace(record.stream, record.config)
        replaced = self._accounts if page.complete else {}
        self._accounts, self._version = accounts, page.version
        self._is_in_doubt |= page.complete
        earlier = [(account, name) for account, each in replaced.items() for name in each.records]
        changed = {*earlier, *((record.account, record.stream) for record in page.records)}
        for number, key in enumerate(changed, 1):
            self.changed(*key)
            if number % _REPORTED == 0:
                yield

    def write(
        self, record: CatalogRecord, check: Callable[[], Steps[None]] | None = None
    ) -> Steps[None]:
        """Change the catalog.

        :param check: raises an exception if the latest catalog does not allow the change.
        :raises StoreFailed: the database is unreachable, or another server has the shard.
        """
        yield from self._begin()
        try:
            written = False
            while not written:
                yield from self._read()
                if check is not None:
                    yield from check()
                written = yield from self._try(record.shard, [record])
            self._expect(record)
        except StoreFailed:
            self._is_in_doubt = True
            raise
        finally:
            self._lock.release()

    def _expect(self, record: CatalogRecord) -> None:
        expected = self._expected.get(record.shard, {})
        if record.config:
            expected[record.account, record.stream] = record.config
        else:
            expected.pop((record.account, record.stream), None)

    def remove_later(self, account: str, stream: str) -> None:
        """Let :meth:`reconcile` remove a deleted stream, since :meth:`write` has failed."""
        self._expect(CatalogRecord(account, stream, self.shard_of(account, stream), b""))
        self._is_in_doubt = True

    def reconcile(self) -> Steps[None]:
        """Read the catalog, and correct it if it may differ from the streams of this server. Does
        nothing while other work uses the catalog, or the database is unreachable."""
        if self._lock.locked:
            return
        yield self._lock.acquire()
        try:
            yield from self._read()
            if not self._is_in_doubt:
                return
            self._is_in_doubt = False
            for shard in [*self._expected]:
                yield from self._write_expected(shard)
        except StoreFailed:
            self._is_in_doubt = True
        finally:
            self._lock.release()

    def _write_expected(self, shard: int) -> Steps[None]:
        """Correct the records of a shard in the catalog, which was just read."""
        while shard in self._expected and shard in self.present:
            records = [*self._differences(shard, self._expected[shard])]
            if not records or (yield from self._try(shard, records)):
                return
            yield from self._read()

    def _try(self, shard: int, records: Sequence[CatalogRecord]) -> Steps[bool]:
        """Write records, unless another server was faster."""
        return (yield from awaited(self._shards[shard].write_catalog(self._version, records)))

    def correct(
        self, shard: int, streams: Callable[[], Mapping[tuple[str, str], bytes]]
    ) -> Steps[None]:
        """Correct the catalog after this server has taken over a shard: the previous one may have
        failed between the change of a stream and that of the catalog.

        :param streams: returns the configurations of the streams in the shard, by account and name.
        """
        # those of an earlier turn
        self._expected.pop(shard, None)
        yield self._lock.acquire()
        try:
            while shard in self.present:
                try:
                    yield from self._read()
                    self._expected[shard] = {**streams()}
                    yield from self._write_expected(shard)
                    return
                except StoreFailed:
                    self._is_stuck = True
                    yield deferLater(self._clock, _PAUSE)
        finally:
            self._is_stuck = False
            self._lock.release()

    def _differences(
        self, shard: int, streams: Mapping[tuple[str, str], bytes]
    ) -> Iterator[CatalogRecord]:
        for (account, stream), record in streams.items():
            if self.known(account).records.get(stream) != record:
                yield CatalogRecord(account, stream, shard, record)
        for account, known in self._accounts.items():
            for stream in known.records:
                if self.shard_of(account, stream) == shard and (account, stream) not in streams:
                    yield CatalogRecord(account, stream, shard, b"")
