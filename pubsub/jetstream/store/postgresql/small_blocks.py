"""Finds small blocks that the database can merge.

A slow publisher causes a block for each message. Millions of them would take a server long to copy
when it starts.
"""

from __future__ import annotations

from typing import NamedTuple

from pubsub.jetstream.store.postgresql.changes import FileBlock

__all__ = ["MERGED", "BlockRun", "SmallBlocks"]

#: The number of blocks that are merged.
MERGED = 256
#: The size from which on a block is not small. So merged blocks have at most a mebibyte.
_LARGE = 4096


class BlockRun(NamedTuple):
    """Small blocks of one file that follow each other."""

    file: int
    #: the numbers of the first and the last one
    first: int
    last: int
    blocks: int
    #: the position in the file after the last one
    end: int


class SmallBlocks:
    """The latest small blocks of each file."""

    def __init__(self) -> None:
        #: the runs that may grow, and those that are to be merged; a file has at most one
        self._runs: dict[int, BlockRun] = {}
        self._full: dict[int, BlockRun] = {}

    def add(self, number: int, block: FileBlock) -> None:
        """A block was written."""
        file, position, data = block
        run = self._runs.get(file)
        self.forget(file)
        if data is None or len(data) >= _LARGE:
            return
        end = position + len(data)
        if run is None or run.end != position:
            self._runs[file] = BlockRun(file, number, number, 1, end)
        else:
            runs = self._runs if run.blocks + 1 < MERGED else self._full
            runs[file] = BlockRun(file, run.first, number, run.blocks + 1, end)

    def forget(self, file: int) -> None:
        """Drop the run of a file, for example because the file was removed."""
        self._runs.pop(file, None)
        self._full.pop(file, None)

    def take(self) -> list[BlockRun]:
        """Remove and return the runs that are to be merged before the next block is written."""
        found, self._full = self._full, {}
        return [*found.values()]
