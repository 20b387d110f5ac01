"""Brings the streams into the catalog that a server had before it joined the cluster.

Theory of operation. Until its record says ``adopted``, a server *offers* each store that the
catalog does not have. A free name is taken in place, with one replica. Servers of an earlier
release may each have a copy of one name. Such copies are never merged or deleted:

1. The record lists them in ``copies``, and is ``offline``. So they all stop.
2. Each server adds a digest of its copy.
3. If all digests are equal, the first copy is the stream, and the others go to ``lost+found``.
   Otherwise it stays offline until ``pubsub-admin choose`` has marked one.

No stream runs until all servers have made their offers, or have had some time for that. Otherwise a
client could write to one of two equal copies, or create a stream that another server has.
"""

from __future__ import annotations

import hashlib
import shlex
import struct
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from twisted.internet.defer import DeferredList, ensureDeferred
from twisted.logger import Logger

from pubsub.gojson import go_json
from pubsub.jetstream import errors
from pubsub.jetstream.catalog.records import Adopted, StreamRecord
from pubsub.jetstream.catalog.state import Conflict
from pubsub.jetstream.catalog.writes import Unavailable
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.names import is_record
from pubsub.jetstream.replicas.home import stored_fields
from pubsub.jetstream.streams.fetching import fetched
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.replicas.home import Copy, Home
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["CHOSEN", "Adoption"]

#: The record in a store by which the operator has chosen it; the dot shows that it is no consumer.
CHOSEN = "stream.chosen"
#: Seconds that a new member waits for the offers of the others.
_PATIENCE = 5.0
#: in place of a digest, for a copy that equals no other one
_UNIQUE = "-"
#: The bytes to digest in one step; a message counts as at least a 64th of them.
_STEP = 256 * 1024

_COMPARING = "several servers have a copy of it, and are comparing them"
_DIFFERENT = (
    "the servers {servers} have different copies of it. Stop the one whose copy you want to keep, "
    "run `pubsub-admin choose -c CONFIGURATION {stream}` there, and start it again; the "
    "other copies go to lost+found"
)
_OVERLAP = (
    "its subjects overlap with those of another stream, which another server had before they "
    "formed a cluster. Change the subjects of that stream, or delete one of the two"
)


class Adoption:
    """The offers of this server.

    :param homes: those of this server, each of which calls :meth:`step`.
    :param ended: called when ``is_over`` has become true.
    :ivar is_over: whether streams may run.
    """

    _log = Logger()

    def __init__(
        self,
        meta: MetaGroup,
        clock: IReactorTime,
        slices: Slices,
        homes: Iterable[Home],
        ended: Callable[[], object],
    ) -> None:
        self.is_over = self._is_offering = self._is_closed = False
        self._meta = meta
        self._clock = clock
        self._slices = slices
        self._homes = homes
        self._ended = ended
        #: until when the offers of the others are waited for
        self._deadline = 0.0

    @property
    def has_offered(self) -> bool:
        """Whether the catalog has heard of all copies of this server."""
        own = self._meta.catalog.servers.get(self._meta.server)
        return own is not None and own.adopted

    def check(self) -> None:
        """Make the offers if that is due, and notice when all servers have made theirs."""
        servers, now = self._meta.catalog.servers, self._clock.seconds()
        if not self.has_offered:
            self.is_over, self._deadline = False, now + _PATIENCE
            is_member = self._meta.is_current and self._meta.server in servers
            if is_member and not self._is_offering and not self._is_closed:
                self._is_offering = True
                ensureDeferred(self._offer())
        elif not self.is_over and (now >= self._deadline or self._have_all_offered()):
            self.is_over = True
            self._ended()

    def _have_all_offered(self) -> bool:
        meta = self._meta
        # a rescued catalog still has the servers whose loss has made that necessary
        is_rescued = meta.membership is not None and bool(meta.membership.generation)
        return all(
            server.adopted or (is_rescued and not meta.is_online(key))
            for key, server in meta.catalog.servers.items()
        )

    async def _offer(self) -> None:
        homes = [*self._homes]
        await self._slices.run(_align(homes))
        # The homes report their failures, and the next check tries again.
        is_done = not any(
            (copy := home.copy) is not None and self._offered(home, copy, home.record)
            for home in homes
        )
        if is_done and self._meta.is_current and not self._is_closed:
            with suppress(Unavailable, Conflict):
                await self._meta.write(Adopted(self._meta.server))
        self._is_offering = False
        if self.has_offered:
            self.check()

    def close(self) -> None:
        """Begin nothing more."""
        self._is_closed = True

    # one stream

    async def step(self, home: Home, copy: Copy) -> bool:
        """Take a step for a copy; return whether there was one."""
        record, me = home.record, self._meta.server
        if home.replica is None and copy.store is not None and CHOSEN in copy.store.consumers():
            await self._choose(home, copy.store, record)
        elif record is not None and not record.created and copy.created and me in record.present:
            # its files could not be opened when it was offered
            await self._put(self._taken(home, copy, record))
        elif not self.has_offered and (change := self._offered(home, copy, record)) is not None:
            await self._put(change)
        elif record is None:
            return False
        elif record.offline == _OVERLAP:
            return me in record.present and await self._retry_subjects(home, record)
        elif record.offline:
            return await self._compare(home, copy, record)
        elif any(each[0] == me for each in record.copies) and not home.is_stale(copy, record):
            others = tuple(each for each in record.copies if each[0] != me)
            await self._meta.write(record._replace(copies=others))
        else:
            return False
        return True

    def _taken(self, home: Home, copy: Copy, record: StreamRecord | None) -> StreamRecord:
        """The record that makes a copy the stream."""
        config = copy.store.config if copy.store is not None else go_json({"name": home.name})
        here, version = (self._meta.server,), record.version if record is not None else 0
        taken = StreamRecord(home.account, home.name, copy.created, config, copy.group, here, here)
        return taken._replace(version=version)

    def _offered(self, home: Home, copy: Copy, record: StreamRecord | None) -> StreamRecord | None:
        """The change by which the catalog learns of a copy, if it needs one."""
        me = self._meta.server
        if copy.group and getattr(copy.store, "applied", None) is None:
            # it has not caught up
            return None
        if record is None:
            return self._taken(home, copy, None)
        if (me, copy.created) in [each[:2] for each in record.copies]:
            return None
        if copy.created == record.created or (me in record.servers and not copy.created):
            # The catalog is new, or has lost records: the replicas of a group offer it one by one.
            lacks = len(record.wanted) < stored_fields(record.config)[1]
            if lacks and me not in record.servers and copy.group == record.group != 0:
                return record._replace(wanted=(*record.wanted, me), present=(*record.present, me))
            return None
        is_comparable = not record.group and not record.founding and record.created
        first = (record.present[0], record.created, "" if is_comparable else _UNIQUE)
        listed = record.copies if record.offline and record.copies else (first,)
        own = me, copy.created, "" if copy.store is not None and not copy.group else _UNIQUE
        return record._replace(offline=_COMPARING, copies=(*listed, own))

    async def _put(self, record: StreamRecord) -> None:
        """Write a record; offline, if another stream has its subjects."""
        try:
            await self._meta.write(record)
        except ApiError as error:
            if error.problem != errors.STREAM_SUBJECT_OVERLAP:
                raise
            await self._meta.write(record._replace(offline=_OVERLAP))
            self._report(record, _OVERLAP)

    def _report(self, record: StreamRecord, reason: str) -> None:
        self._log.error(
            "Stream {account} > {stream} is offline: {reason}",
            account=record.account,
            stream=record.name,
            reason=reason,
        )

    async def _retry_subjects(self, home: Home, record: StreamRecord) -> bool:
        streams = self._meta.catalog.account(record.account)
        config = streams.config(record.name)
        assert config is not None, "the record is that of the catalog"
        try:
            await self._slices.begin(streams.subjects.check(record.name, config.subjects))
        except ApiError:
            home.wake_later()
            return False
        await self._meta.write(record._replace(offline=""))
        return True

    async def _compare(self, home: Home, copy: Copy, record: StreamRecord) -> bool:
        own = self._meta.server, copy.created, ""
        if own in record.copies:
            await home.withdraw()
            digest = _UNIQUE
            if copy.store is not None:
                with suppress(StoreFailed):
                    digest = await self._slices.run(_digest(copy.store))

            def add(latest: StreamRecord | None) -> StreamRecord | None:
                if latest is None or own not in latest.copies:
                    return None
                copies = ((*own[:2], digest) if each == own else each for each in latest.copies)
                return latest._replace(copies=tuple(copies))

            await self._meta.update(record.account, record.name, add)
            return True
        digests = {digest for _, _, digest in record.copies}
        if record.offline != _COMPARING or "" in digests or not self.is_over:
            return False
        if len(digests) == 1 and _UNIQUE not in digests:
            await self._put(record._replace(offline=""))
            return True
        names = ", ".join(sorted(self._meta.name_of(server) for server, _, _ in record.copies))
        reason = _DIFFERENT.format(servers=names, stream=shlex.join(record[:2]))
        await self._meta.write(record._replace(offline=reason))
        self._report(record, reason)
        return True

    async def _choose(self, home: Home, store: IStreamStore, record: StreamRecord | None) -> None:
        """Make a marked copy the stream. The other ones are listed, so that they are kept."""
        copy, me = home.copy, self._meta.server
        assert copy is not None
        taken = self._taken(home, copy, record)
        if record is not None:
            others = dict.fromkeys(record.servers, record.created)
            others.update((server, created) for server, created, _ in record.copies)
            copies = tuple((key, created, _UNIQUE) for key, created in others.items() if key != me)
            taken = taken._replace(copies=copies)
            if record.created == copy.created and me in record.wanted:
                taken = taken._replace(wanted=record.wanted)
        await self._put(taken)
        store.consumers()[CHOSEN][1].destroy()
        await store.commit()
        home.warn("this server's copy was chosen, and is the stream from now on")


def _align(homes: Iterable[Home]) -> Steps[None]:
    aligned = []
    for home in homes:
        aligned.append(home.align())
        yield
    yield DeferredList(aligned, consumeErrors=True)


def _digest(store: IStreamStore) -> Steps[str]:
    """Digest what clients can see of a stream that does not run, but for times.

    :raises StoreFailed: a message cannot be read.
    """
    digest = hashlib.sha256(b"%d %d %b" % (store.first_seq, store.last_seq, store.config))
    for name, (_, kept) in sorted(store.consumers().items()):
        if not is_record(name):
            progress = kept.progress()
            state = name, progress.delivered[1], progress.ack_floor[1], len(progress.pending)
            digest.update(repr(state).encode())
            yield
    seq = work = 0
    while seq := store.next_seq(None, seq + 1):
        yield from fetched(store, seq)
        message = store.load(seq)
        if message is None:
            raise StoreFailed(f"message {seq} is lost")
        parts = message.subject, message.headers, message.payload
        digest.update(struct.pack("<4Q", seq, *map(len, parts)) + b"".join(parts))
        work += max(len(message.payload), _STEP // 64)
        if work >= _STEP:
            work = 0
            yield
    return digest.hexdigest()
