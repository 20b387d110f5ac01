"""Verifies the pieces of runs. Runs share most of them, so each is read once."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pubsub.admin.backups.chains import read_link
from pubsub.admin.backups.pieces import DamagedPiece, read_piece
from pubsub.admin.backups.progress import showing_progress

if TYPE_CHECKING:
    from pubsub.admin.backups.pieces import BackupPiece
    from pubsub.admin.backups.runs import BackupRun, ManifestEntry, RunHistory

__all__ = ["PieceChecker"]


class PieceChecker:
    """All methods block."""

    def __init__(self, history: RunHistory) -> None:
        self._history, self._place = history, history.place
        #: by the name of an index: the first fault in the chain up to it
        self._faults: dict[str, DamagedPiece | None] = {}

    def check(self, streams: Iterable[ManifestEntry]) -> None:
        """Read all pieces of some streams.

        :raises DamagedPiece: the first one that is.
        """
        for each in streams:
            if (fault := self._fault(each.last)) is not None:
                raise fault

    def _fault(self, last: BackupPiece) -> DamagedPiece | None:
        links: list[tuple[BackupPiece, BackupPiece]] = []
        index: BackupPiece | None = last
        while index is not None and index.name not in self._faults:
            try:
                link, _ = read_link(self._place, index)
            except DamagedPiece as error:
                self._faults[index.name] = error
            else:
                links.append((index, link.archive))
                index = link.parent
        fault = None if index is None else self._faults[index.name]
        label = f"Checking {last.name.split('/')[1].split('.')[0]}"
        with showing_progress(label, sum(archive.size for _, archive in links)) as progress:
            for index, archive in reversed(links):
                try:
                    for chunk in () if fault else read_piece(self._place, archive):
                        progress(len(chunk))
                except DamagedPiece as error:
                    fault = error
                self._faults[index.name] = fault
        return fault

    def last_whole(self, patterns: Sequence[str], at: int | None = None) -> BackupRun | None:
        """The last run until a time at which the chosen streams can be restored."""
        for run, _ in self._history.newest_first(at):
            with suppress(DamagedPiece):
                point = self._history.restore_point(patterns, run.ended)
                self.check(each for _, each in point.values())
                if any(each == run for each, _ in point.values()):
                    return run
        return None

    def advice(self, patterns: Sequence[str], at: int | None = None) -> str:
        """The same in words."""
        if (run := self.last_whole(patterns, at)) is None:
            return "no earlier run is whole"
        return f"the last whole run is {run}: restore it with --at {run.time}"
