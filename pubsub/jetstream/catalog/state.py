"""The contents of the replicated catalog, and the rules by which it changes.

Each member applies the same changes in the same order, and finds the same outcome. So the rules
that span several streams (subjects, their number, the limits of servers) are checked here, and
writers of different streams never have to try again because of each other.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.catalog.quota import NO_QUOTA, Quota, Share, Shares
from pubsub.jetstream.catalog.records import (
    Adopted,
    ClusterLevel,
    Confirm,
    Delete,
    Evacuate,
    RemoveServer,
    ServerRecord,
    StreamRecord,
    Tombstone,
)
from pubsub.jetstream.claims import SubjectClaims
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import FILE, MEMORY, StreamConfig
from pubsub.jetstream.usage import no_space
from pubsub.values.levels import LEVEL_1, LEVEL_2
from pubsub.wire.gojson import decode_object

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.records import Change
    from pubsub.jetstream.catalog.writes import CatalogEntry
    from pubsub.steps import Steps

__all__ = ["AccountRecords", "Catalog", "Conflict", "Load", "count_load", "share_of"]


class Conflict(Exception):
    """A change was made for an earlier state of the catalog, and has no effect."""


class Load(Counter[tuple[int, str]]):
    """By server: its ``streams``, those that are ``replicated``, and the reserved bytes of each
    kind of storage."""


class _Needs(NamedTuple):
    """What a stream takes from others."""

    subjects: tuple[str, ...]
    share: Share


# one change needs this several times, and a configuration may have a megabyte
@lru_cache(maxsize=4)
def _needs(record: StreamRecord) -> _Needs:
    """Read only these fields: a whole StreamConfig takes many times as long."""
    try:
        config = json.loads(record.config.decode(errors="replace"))
        subjects = () if record.offline else tuple(map(str, config.get("subjects") or ()))
        storage = MEMORY if config.get("storage") == MEMORY else FILE
        reserved = max(int(config.get("max_bytes") or 0), 0)
        return _Needs(subjects, Share(int(config.get("num_replicas") or 1), storage, reserved))
    except ValueError, TypeError, AttributeError:
        # a stream whose configuration is damaged still has its name
        return _Needs((), Share(1, FILE, 0))


def share_of(record: StreamRecord) -> Share:
    """The number of replicas, the storage and the reserved bytes in a stream's configuration."""
    return _needs(record).share


def count_load(load: Load, record: StreamRecord, sign: int = 1) -> None:
    """Add a stream to the load of its wanted servers, or subtract it."""
    _, storage, reserved = _needs(record).share
    for server in record.wanted:
        load[server, "streams"] += sign
        load[server, "replicated"] += sign * (len(record.wanted) > 1)
        load[server, storage] += sign * reserved


class AccountRecords:
    """The streams of one account, by name."""

    def __init__(self) -> None:
        self.records: dict[str, StreamRecord] = {}
        self.subjects = SubjectClaims()
        self.shares = Shares()

    def config(self, stream: str) -> StreamConfig | None:
        """Read the configuration of a stream; ``None`` if there is no such stream."""
        record = self.records.get(stream)
        if record is None:
            return None
        return StreamConfig.from_json(decode_object(record.config), unknown=lambda name: None)


class Catalog:
    """The servers and streams of a domain. Others only read it.

    :ivar changed: called with account and name when a stream or its tombstone has changed.
    :ivar version: the number of changes of streams so far.
    :ivar level: that of the cluster, which never falls; no server has a lower one.
    :ivar writers: by server, the index of the last entry that it has written.
    :ivar removed: by server, the time before which it may not return.
    """

    def __init__(self) -> None:
        self.changed: Callable[[str, str], object] = lambda account, name: None
        self.version = 0
        self.level = LEVEL_1
        self.writers: dict[int, int] = {}
        self.servers: dict[int, ServerRecord] = {}
        self.removed: dict[int, int] = {}
        self.accounts: dict[str, AccountRecords] = {}
        #: by account and name, then by incarnation
        self.tombstones: dict[tuple[str, str], dict[int, Tombstone]] = {}
        self.load = Load()

    def account(self, name: str) -> AccountRecords:
        """The streams of an account, which may have none."""
        return self.accounts.get(name) or AccountRecords()

    def find(self, account: str, name: str) -> StreamRecord | None:
        """The record of a stream, if it exists."""
        streams = self.accounts.get(account)
        return streams.records.get(name) if streams is not None else None

    def streams(self) -> Iterator[StreamRecord]:
        """The streams of all accounts."""
        for account in self.accounts.values():
            yield from account.records.values()

    def has_room(self, key: int, storage: str, size: int) -> bool:
        """False if a server's limit does not allow to reserve so many more bytes."""
        server = self.servers.get(key)
        if server is None or size <= 0:
            return True
        most = server.max_memory if storage == MEMORY else server.max_file
        return not 0 <= most < self.load[key, storage] + size

    def is_deleted(self, account: str, name: str, created: int) -> bool:
        """Whether there is a tombstone for this incarnation of a stream."""
        return created in self.tombstones.get((account, name), ())

    # changes

    def apply_entry(self, entry: CatalogEntry, index: int) -> Steps[list[Exception | None] | None]:
        """Make the changes of an entry, and return why each was refused; or ``None`` if the entry
        does not follow the last one of its writer, and so has no effect."""
        if entry.after != self.writers.get(entry.writer, 0):
            return None
        outcomes: list[Exception | None] = []
        for change, quota in entry.changes:
            try:
                yield from self.apply(change, quota)
                outcomes.append(None)
            except (Conflict, ApiError) as refusal:
                outcomes.append(refusal)
            yield
        self.writers[entry.writer] = index
        return outcomes

    def apply(self, change: Change, quota: Quota = NO_QUOTA) -> Steps[None]:
        """Make a change, or none.

        :param quota: the limits of the account, if the change adds or updates a stream.
        :raises Conflict: the record has another version, or a server is gone or full by now.
        :raises ApiError: the account's other streams do not allow it.
        """
        match change:
            case StreamRecord():
                yield from self._put(change, quota)
            case Delete():
                yield from self._delete(change)
            case Confirm():
                self._confirm(change)
            case ClusterLevel(level):
                self.level = max(self.level, level)
                for key, each in self.servers.items():
                    self.servers[key] = each._replace(level=max(each.level, level))
            case ServerRecord() if change.level >= self.level:
                # What a removed server has beside the catalog's streams was deleted meanwhile.
                known = self.servers.get(change.key, change)
                self.servers[change.key] = change._replace(
                    evacuating=known.evacuating, adopted=known.adopted or change.key in self.removed
                )
                self.removed.pop(change.key, None)
            case Evacuate(server, evacuating) if server in self.servers:
                self.servers[server] = self.servers[server]._replace(evacuating=evacuating)
            case Adopted(server) if server in self.servers:
                self.servers[server] = self.servers[server]._replace(adopted=True)
            case RemoveServer(server, until) if server in self.servers and len(self.servers) > 1:
                del self.servers[server]
                self.removed[server] = until
            case _:
                raise Conflict

    def _put(self, record: StreamRecord, quota: Quota) -> Steps[None]:
        streams = self.account(record.account)
        before = streams.records.get(record.name)
        if record.version != (before.version if before else 0) or self.is_deleted(*record[:3]):
            raise Conflict
        former, needs = _needs(before) if before else None, _needs(record)
        streams.shares.check(quota, former.share if former else None, needs.share)
        self._check_servers(before, record, quota.is_requested and self.level >= LEVEL_2)
        if before and before.group == record.group != 0 and {*before.wanted} != {*record.wanted}:
            # a server that was wanted may be a voter already
            record = record._replace(present=tuple(dict.fromkeys(record.present + before.wanted)))
        old, new = former.subjects if former else (), needs.subjects
        if old != new:
            yield from streams.subjects.check(record.name, new)
            yield from streams.subjects.release(record.name, old)
            yield from streams.subjects.add(record.name, new)
        if before is not None:
            count_load(self.load, before, -1)
        if former is not None:
            streams.shares.add(former.share, -1)
        count_load(self.load, record)
        streams.shares.add(needs.share)
        self.version += 1
        self.accounts[record.account] = streams
        streams.records[record.name] = record._replace(version=self.version)
        self.changed(record.account, record.name)

    def _check_servers(
        self, before: StreamRecord | None, record: StreamRecord, is_requested: bool
    ) -> None:
        """Check the servers that are chosen for a stream, as another stream may have been placed
        meanwhile. Those that have it already stay allowed, unless a client asks for more."""
        having = {*record.present, *(before.servers if before is not None else ())}
        _, storage, reserved = _needs(record).share
        if is_requested and before is None and record.founding:
            having.clear()
        elif is_requested and before is not None and {*before.wanted} <= {*record.wanted}:
            more = reserved - _needs(before).share.reserved
            if not all(self.has_room(key, storage, more) for key in before.wanted):
                raise no_space(storage)
        for key in set(record.wanted) - having:
            server = self.servers.get(key)
            if server is None or not self.has_room(key, storage, reserved):
                raise Conflict
            if len(record.wanted) > 1 and 0 < server.max_ha_assets <= self.load[key, "replicated"]:
                raise Conflict

    def _delete(self, change: Delete) -> Steps[None]:
        account, name, created, version, time = change
        record = self.find(account, name)
        if record is None or record.created != created or version not in (0, record.version):
            raise Conflict
        streams = self.accounts[account]
        needs = _needs(record)
        yield from streams.subjects.release(name, needs.subjects)
        streams.shares.add(needs.share, -1)
        del streams.records[name]
        if not streams.records:
            del self.accounts[account]
        count_load(self.load, record, -1)
        self.version += 1
        self._keep(Tombstone(account, name, created, record.servers, time))
        self.changed(account, name)

    def _confirm(self, change: Confirm) -> None:
        found = self.tombstones.get((change.account, change.name), {}).get(change.created)
        if found is not None:
            others = tuple(server for server in found.servers if server != change.server)
            self._keep(found._replace(servers=others))

    def _keep(self, tombstone: Tombstone) -> None:
        """Add or replace a tombstone, or remove it if no server needs it."""
        key = tombstone.account, tombstone.name
        kept = self.tombstones.setdefault(key, {})
        kept[tombstone.created] = tombstone
        if not tombstone.servers:
            del kept[tombstone.created]
        if not kept:
            del self.tombstones[key]

    # snapshots

    def contents(self) -> tuple[dict[str, Any], list[Change | Tombstone]]:
        """Return the numbers and the records, as a copy that a thread can encode."""
        numbers = {
            "version": self.version,
            "writers": [*self.writers.items()],
            "removed": [*self.removed.items()],
        }
        records: list[Change | Tombstone] = [*self.servers.values()]
        if self.level > LEVEL_1:
            records.append(ClusterLevel(self.level))
        for account in self.accounts.values():
            records += account.records.values()
        for kept in self.tombstones.values():
            records += kept.values()
        return numbers, records

    def fill(self, numbers: Mapping[str, Any], records: Iterable[object]) -> Steps[None]:
        """Fill an empty catalog with the :meth:`contents` of another one."""
        self.version = numbers["version"]
        self.writers, self.removed = dict(numbers["writers"]), dict(numbers["removed"])
        for record in records:
            if isinstance(record, StreamRecord):
                streams = self.accounts[record.account] = self.account(record.account)
                streams.records[record.name] = record
                count_load(self.load, record)
                needs = _needs(record)
                streams.shares.add(needs.share)
                yield from streams.subjects.add(record.name, needs.subjects)
            elif isinstance(record, ServerRecord):
                self.servers[record.key] = record
            elif isinstance(record, Tombstone):
                self._keep(record)
            elif isinstance(record, ClusterLevel):
                self.level = record.level
            yield
