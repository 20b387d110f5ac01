"""One run of ``pubsub-admin backup``: a snapshot, an increment or nothing for each stream."""

from __future__ import annotations

import asyncio
import hashlib
import json
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from pubsub.admin.backups.chains import DAY, Chain, directory_of, start_of
from pubsub.admin.backups.heads import lacks_consumers, read_head
from pubsub.admin.backups.increments import (
    Increment,
    NeedsSnapshot,
    has_diverged,
    most_gets,
    replaces_messages,
)
from pubsub.admin.backups.pieces import DamagedPiece
from pubsub.admin.backups.progress import in_units, showing_progress
from pubsub.admin.backups.runs import ManifestEntry, RunHistory, RunManifest
from pubsub.admin.backups.snapshots import take_snapshot
from pubsub.admin.move.plan import chosen_names, dependencies_first
from pubsub.admin.move.side import MoveFailed
from pubsub.admin.move.streams import describe
from pubsub.admin.patterns import is_chosen
from pubsub.admin.terminal import print_line
from pubsub.jetstream import errors

if TYPE_CHECKING:
    from pubsub.admin.backups.pieces import BackupPiece
    from pubsub.admin.backups.places import BackupPlace
    from pubsub.admin.backups.runs import BackupRun
    from pubsub.admin.backups.session import RunConnection
    from pubsub.admin.move.side import Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["BackupJob"]

#: The links of a chain: a day of runs each minute. A restore reads them one after another.
_MOST_LINKS = 1500
_STATE = ("messages", "first_seq", "last_seq", "last_ts")
_POSITION = ("consumer_seq", "stream_seq")


def _fingerprint(stream: DescribedStream) -> str:
    """A digest that changes with anything that a backup has."""
    consumers = [
        [name, each["created"], each["config"], each["num_ack_pending"], each["num_redelivered"]]
        + [each[pair][key] for pair in ("delivered", "ack_floor") for key in _POSITION]
        for name, each in stream.consumers.items()
    ]
    state = [*map(stream.state.get, _STATE)]
    fields = stream.info["created"], stream.config, state, stream.source_positions, consumers
    return hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).hexdigest()[:32]


def _obstacle(stream: DescribedStream, chain: Chain) -> str:
    """Why a stream that has changed needs a new chain; ``""`` if the infos show no reason."""
    assert chain.head is not None
    before, state, sizes = chain.head.info, stream.state, chain.sizes
    new = state["last_seq"] - max(before["state"]["last_seq"], state["first_seq"] - 1)
    if chain.head.has_subjects:
        # most of these may have replaced each other
        new = state["messages"] - before["state"]["messages"]
    reasons = {
        "the stream is not the same": stream.info["created"] != before["created"],
        "its consumers remove messages": stream.config["retention"] != "limits",
        "the server's backups have the format of 2.9": chain.head.is_tar,
        "its limits have changed": replaces_messages(stream.config) != chain.head.has_subjects,
        "the increments outweigh the last one": sum(sizes[1:]) > sizes[0],
        "the chain is long": len(sizes) >= _MOST_LINKS,
        "many messages are new": new > most_gets(state),
    }
    return next((text for text, applies in reasons.items() if applies), "")


def _missed(stream: DescribedStream, chain: Chain) -> str:
    """A warning about the messages that have come and gone since the chain's last link."""
    assert chain.head is not None
    config, before = stream.config, chain.head.info
    first, last = before["state"]["last_seq"] + 1, stream.state["first_seq"] - 1
    # in the others, that is the ordinary end of a message
    is_loss = config["retention"] == "limits" and (
        config.get("max_age") or not replaces_messages(config)
    )
    if first > last or not is_loss or stream.info["created"] != before["created"]:
        return ""
    return f"messages {first} to {last} expired or were removed before a run could copy them"


class BackupJob:
    """The runs of one process. It keeps the indexes of their chains until it is closed."""

    def __init__(self, place: BackupPlace, patterns: Sequence[str]) -> None:
        self._place, self._patterns = place, patterns
        self._chains: dict[str, Chain] = {}
        #: the start of the present run, and the bytes that it has written
        self._began = self._written = 0

    def close(self) -> None:
        """Delete the temporary files."""
        for name in [*self._chains]:
            self._forget(name)

    def _forget(self, name: str) -> None:
        if (chain := self._chains.pop(name, None)) is not None:
            chain.index.close()

    async def run(self, session: RunConnection) -> tuple[BackupRun, RunHistory, str]:
        """Back up the streams, and write the manifest.

        :returns: the run, all runs, and an error if it lacks a chosen stream.
        """
        self._began, self._written = time.time_ns(), 0
        history = await asyncio.to_thread(RunHistory, self._place)
        earlier = await asyncio.to_thread(history.restore_point, self._patterns, is_strict=False)
        names, failed = await session.attempt("Listing the streams", self._names), []
        for name in self._chains.keys() - {*names}:
            self._forget(name)
        for name in names:
            last = earlier[name][1].last if name in earlier else None
            try:
                await session.attempt(name, partial(self._save, name, last))
            except MoveFailed as error:
                print_line(f"{name}: failed: {error}")
                failed.append(name)
                # without a server, all others would fail, too
                await session.side()
        streams = await asyncio.to_thread(self._saved_streams)
        manifest = RunManifest(self._patterns, streams, failed)
        run = await asyncio.to_thread(history.add, self._began, time.time_ns(), manifest)
        print_line(f"Finished {run}. Streams: {len(streams)}. Written: {in_units(self._written)}.")
        failed += [it for it in self._patterns if not any(is_chosen(n, [it]) for n in names)]
        return run, history, f"{run} has no backup of {', '.join(failed)}" * bool(failed)

    async def _names(self, side: Side) -> list[str]:
        """Mirrors and sources come first, so that none is ahead of its origin in a restore.
        Queues come before their dead letters, so that a job that fails meanwhile is in either."""
        streams: dict[str, DescribedStream | None] = {}
        for name in await chosen_names(side, self._patterns):
            streams[name] = None
            with suppress(MoveFailed):
                streams[name] = await describe(side, name)
        return dependencies_first(dict(reversed(streams.items())))[::-1]

    def _saved_streams(self) -> dict[str, ManifestEntry]:
        streams = {}
        for name, chain in sorted(self._chains.items()):
            # another process may have pruned it during this run
            chain.check_present()
            assert chain.head is not None
            state = chain.head.info["state"]
            streams[name] = ManifestEntry(chain.last, state["messages"], state["bytes"])
        return streams

    def _open(self, name: str, last: BackupPiece) -> Chain:
        if name not in self._chains or self._chains[name].last != last:
            self._forget(name)
            self._chains[name] = Chain.load(self._place, last)
        self._chains[name].check_present()
        return self._chains[name]

    async def _save(self, name: str, last: BackupPiece | None, side: Side) -> None:
        try:
            if (stream := await describe(side, name)) is None:
                self._forget(name)
                return
            try:
                await self._continue(side, stream, last)
            except (NeedsSnapshot, DamagedPiece) as reason:
                self._forget(name)
                await self._begin(side, stream, str(reason))
        except BaseException as error:
            self._forget(name)
            if not isinstance(error, MoveFailed) or error.code != errors.STREAM_NOT_FOUND.number:
                raise

    async def _continue(
        self, side: Side, stream: DescribedStream, last: BackupPiece | None
    ) -> None:
        if last is None:
            raise NeedsSnapshot("it is the first one")
        name, fingerprint = stream.name, _fingerprint(stream)
        chain = await asyncio.to_thread(self._open, name, last)
        assert chain.head is not None
        if missed := _missed(stream, chain):
            print_line(f"{name}: warning: {missed}")
        if not 0 <= self._began - (start_of(directory_of(last.name)) or 0) < DAY:
            raise NeedsSnapshot("the last one is a day old")
        if fingerprint == chain.head.fingerprint:
            return
        if reason := _obstacle(stream, chain):
            raise NeedsSnapshot(reason)
        if await has_diverged(side, stream, chain):
            raise NeedsSnapshot("the stream is not the same")
        head, increment = await read_head(side, stream), Increment(side, stream, chain)
        new = stream.state["last_seq"] - chain.head.info["state"]["last_seq"]
        size = stream.state["bytes"] * min(new / max(stream.state["messages"], 1), 1)
        with showing_progress(name, round(size)) as progress:
            await increment.write(head, fingerprint, progress)
        self._written += chain.sizes[-1]
        print_line(f"{name}: increment, new messages: {increment.added:,}")

    async def _begin(self, side: Side, stream: DescribedStream, reason: str) -> None:
        name, fingerprint = stream.name, _fingerprint(stream)
        chain = Chain.begin(self._place, name, self._began, replaces_messages(stream.config))
        self._chains[name] = chain
        needs_head = side.has_archives and lacks_consumers(side, stream)
        head = await read_head(side, stream) if needs_head else None
        with showing_progress(name, stream.state["bytes"]) as progress:
            overlap = await take_snapshot(side, stream, chain, fingerprint, progress)
            assert chain.head is not None
            may_be_inexact = side.is_nats_server or overlap.late < chain.index.total
            needs_link = head or overlap.removals or (chain.head.has_subjects and may_be_inexact)
            if needs_link and not chain.head.is_tar:
                increment = Increment(side, stream, chain, overlap)
                await increment.write(head, fingerprint, progress)
                if not increment.is_whole:
                    text = "nats-server leaves out keys that are overwritten during its snapshot"
                    print_line(f"{name}: warning: {text}, and too many were to read them all")
        self._written += sum(chain.sizes)
        count = chain.head.info["state"]["messages"]
        print_line(f"{name}: snapshot ({reason}), messages: {count:,}")
