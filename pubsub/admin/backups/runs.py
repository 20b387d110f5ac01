"""A *run* is one backup of the chosen streams. Its manifest is written last, and makes it exist.

``runs/NUMBER.BEGAN.ENDED.SELECTION.CHECKSUM.json`` has the times in nanoseconds since 1970, and the
beginnings of two SHA-256 digests: of the patterns, and of the file itself. All later formats will
keep this name and the member ``format``. The other members of format 1:

* ``patterns``: those that chose the streams; empty for all.
* ``streams``: by name, the ``index`` of the last link (``chains.py``) as a name, a size and a
  SHA-256 digest, and the stream's ``messages`` and ``bytes``.
* ``failed``: the names of the chosen streams that the run could not back up.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple

from pubsub.admin.backups.chains import CHAINS, DAY, directory_of, start_of
from pubsub.admin.backups.pieces import BackupPiece, DamagedPiece
from pubsub.admin.backups.places import PlaceAbsent
from pubsub.admin.patterns import is_chosen
from pubsub.errors import PubSubError

if TYPE_CHECKING:
    from pubsub.admin.backups.places import BackupPlace

__all__ = [
    "FORMAT",
    "RunManifest",
    "NewerFormat",
    "BackupRun",
    "RunHistory",
    "ManifestEntry",
]

FORMAT = 1
_RUNS = "runs/"
_NAME = re.compile(rf"{_RUNS}(\d+)\.(\d{{1,19}})\.(\d{{1,19}})\.([0-9a-f]+)\.([0-9a-f]+)\.json")
_MILLISECOND = 10**6


class NewerFormat(PubSubError):
    """A later release has written to the place."""


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


def _selection(patterns: Sequence[str]) -> str:
    return _digest(json.dumps(sorted({*patterns})).encode())[:8]


class BackupRun(NamedTuple):
    """The name of a manifest. Its number keeps runs in order if a clock goes back; those that
    overlap can have the same one."""

    number: int
    began: int
    ended: int
    selection: str
    checksum: str

    @property
    def name(self) -> str:
        """That of the manifest."""
        return "{}{:08}.{}.{}.{}.{}.json".format(_RUNS, *self)

    @property
    def time(self) -> str:
        """Its end, as ``--at`` takes it."""
        moment = datetime.fromtimestamp(self.ended // 10**9, UTC)
        return f"{moment:%Y-%m-%dT%H:%M:%S}.{self.ended // _MILLISECOND % 1000:03}Z"

    def __str__(self) -> str:
        return f"run {self.number} of {self.time}"


class ManifestEntry(NamedTuple):
    """A stream in a manifest."""

    last: BackupPiece
    messages: int
    size: int


class RunManifest(NamedTuple):
    """The contents of a run."""

    patterns: Sequence[str]
    streams: Mapping[str, ManifestEntry]
    failed: Sequence[str]


class RunHistory:
    """The runs in a place when this was created. All methods block.

    :ivar runs: the oldest first.
    """

    def __init__(self, place: BackupPlace) -> None:
        self.place = place
        names = filter(None, (_NAME.fullmatch(each.name) for each in place.entries(_RUNS)))
        self.runs = sorted(BackupRun(int(n[1]), int(n[2]), int(n[3]), n[4], n[5]) for n in names)
        # whichever run is wanted, nothing here may touch a place that a later release uses
        for run in self.runs[-1:]:
            with suppress(DamagedPiece):
                self.manifest(run)

    def manifest(self, run: BackupRun) -> RunManifest:
        """Read a manifest.

        :raises DamagedPiece: it is.
        :raises NewerFormat: it has one.
        """
        try:
            fields = json.loads(data := self.place.read(run.name))
            if fields["format"] > FORMAT:
                raise NewerFormat(
                    f"{run} in {self.place} has format {fields['format']}, and this release knows "
                    f"only format {FORMAT}: upgrade pubsub"
                )
        except PlaceAbsent:
            raise DamagedPiece(self.place, run.name, "missing") from None
        except ValueError, TypeError, KeyError, RecursionError:
            raise DamagedPiece(self.place, run.name) from None
        if _digest(data) != run.checksum:
            raise DamagedPiece(self.place, run.name)
        streams = {
            name: ManifestEntry(BackupPiece(*each["index"]), each["messages"], each["bytes"])
            for name, each in fields["streams"].items()
        }
        return RunManifest(fields["patterns"], streams, fields["failed"])

    def add(self, began: int, ended: int, manifest: RunManifest) -> BackupRun:
        """Write the manifest of a new run."""
        streams = {
            name: {"index": each.last, "messages": each.messages, "bytes": each.size}
            for name, each in manifest.streams.items()
        }
        fields = {"format": FORMAT, **manifest._asdict(), "streams": streams}
        data = json.dumps(fields, separators=(",", ":")).encode() + b"\n"
        number = self.runs[-1].number + 1 if self.runs else 1
        # what is printed has to select this run
        ended -= ended % _MILLISECOND
        run = BackupRun(number, began, ended, _selection(manifest.patterns), _digest(data))
        self.place.create(run.name, data)
        self.runs.append(run)
        return run

    def restore_point(
        self, patterns: Sequence[str], at: int | None = None, *, is_strict: bool = True
    ) -> dict[str, tuple[BackupRun, ManifestEntry]]:
        """Each chosen stream, from the last run until a time that has looked for it and has not
        failed at it. A stream that this run has not found is left out.

        :param is_strict: otherwise, runs with damaged manifests are passed over.
        :raises DamagedPiece: a manifest is.
        """
        found: dict[str, tuple[BackupRun, ManifestEntry]] = {}
        # by selection: its patterns, and the streams at which all its runs so far have failed
        seen: dict[str, tuple[Sequence[str], set[str]]] = {}

        def is_open(name: str) -> bool:
            is_decided = (is_chosen(name, by) and name not in bad for by, bad in seen.values())
            return is_chosen(name, patterns) and not any(is_decided)

        for run in reversed(self.runs):
            # after a run of all streams, or one with these patterns, only their failures are open
            covering = [seen.get(key) for key in (run.selection, *map(_selection, ((), patterns)))]
            if (at is not None and run.ended > at) or any(
                each is not None and not any(map(is_open, each[1])) for each in covering
            ):
                continue
            try:
                manifest = self.manifest(run)
            except DamagedPiece:
                if is_strict:
                    raise
                continue
            found |= {name: (run, each) for name, each in manifest.streams.items() if is_open(name)}
            seen[run.selection] = manifest.patterns, {*filter(is_open, manifest.failed)}
        return found

    def newest_first(self, at: int | None = None) -> Iterator[tuple[BackupRun, RunManifest]]:
        """The runs until a time whose manifests are whole."""
        for run in reversed(self.runs):
            if at is None or run.ended <= at:
                with suppress(DamagedPiece):
                    yield run, self.manifest(run)

    def last_success(self, patterns: Sequence[str]) -> BackupRun | None:
        """The last run with these patterns that has failed at no stream, and found one for each."""
        for run in reversed(self.runs):
            with suppress(DamagedPiece):
                if run.selection != _selection(patterns):
                    continue
                _, streams, failed = self.manifest(run)
                if not failed and all(any(is_chosen(n, [it]) for n in streams) for it in patterns):
                    return run
        return None

    def prune(self, cutoff: int) -> tuple[int, int]:
        """Delete what no restore at or after a time needs; return the numbers of runs and chains.

        A run that began before that time and is still under way can lose its chain. It notices.
        """
        needed = {run for run, _ in self.restore_point((), cutoff, is_strict=False).values()}
        # these show that a stream was deleted, which an earlier run would revive
        selections: set[str] = set()
        for run in reversed(self.runs):
            if run.ended <= cutoff and selections.isdisjoint((run.selection, _selection(()))):
                selections.add(run.selection)
                needed.add(run)
        expired = {run for run in self.runs if run.ended <= cutoff} - needed - {*self.runs[-1:]}
        self.runs = [run for run in self.runs if run not in expired]
        unused = self._unused_chains(cutoff)
        for run in sorted(expired):
            self.place.delete(run.name)
        for directory in unused:
            for each in [*self.place.entries(directory)]:
                self.place.delete(each.name)
        # an upload can take longer than runs are kept
        self.place.clean((cutoff - DAY) / 1e9)
        return len(expired), len(unused)

    def _unused_chains(self, cutoff: int) -> list[str]:
        directories = {directory_of(each.name) for each in self.place.entries(CHAINS)}
        starts = {each: start_of(each) for each in directories}
        unused = {each: at for each, at in starts.items() if at is not None and at < cutoff}
        for run in self.runs:
            if any(0 <= run.began - start < DAY for start in unused.values()):
                with suppress(DamagedPiece):
                    for each in self.manifest(run).streams.values():
                        unused.pop(directory_of(each.last.name), None)
        return sorted(unused)
