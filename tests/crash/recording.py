"""Records the file operations of a server, and computes the files that a power failure leaves.

``recorder.c`` does the recording inside the server. After the server was killed, :class:`Storage`
repeats the operations in memory, drops what was not synced, and writes the result back.
"""

from __future__ import annotations

import atexit
import ctypes
import mmap
import os
import shutil
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from copy import deepcopy
from functools import cache
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.support.disk import File, TestDisk

__all__ = ["Control", "Storage", "build_recorder"]

_SOURCE = Path(__file__).with_name("recorder.c")

# see recorder.c
_OPENED, _WRITTEN, _TRUNCATED, _SYNC_BEGAN, _SYNC_ENDED, _SYNC_FAILED = range(1, 7)
_MADE, _REMOVED, _RENAMED = range(7, 10)
_entry = struct.Struct("<IIQQ")


class Control(ctypes.Structure):
    """Orders to the recorder, in memory that both share: see ``struct control`` in recorder.c."""

    _fields_ = (
        ("full", ctypes.c_int32),
        ("failing_syncs", ctypes.c_int32),
        ("passing_syncs", ctypes.c_int32),
        ("failing_writes", ctypes.c_int32),
        ("ignored_syncs", ctypes.c_int32),
        ("delay", ctypes.c_int32),
        ("stalled", ctypes.c_int32),
        ("calls_left", ctypes.c_int32),
        ("fatal", ctypes.c_char * 32),
    )


class _Sync(NamedTuple):
    """What a sync covers: the changes before its start."""

    #: the number of changes of each file
    files: dict[File, int]
    #: the number of changes of names since the beginning; 0 for none
    names: int


@cache
def build_recorder() -> Path:
    """Compile recorder.c once for this process; return the path of the library."""
    compiler = os.environ.get("CC", "cc").split()
    if shutil.which(compiler[0]) is None:
        raise SystemExit(f"{compiler[0]} was not found: this test needs a C compiler")
    directory = Path(tempfile.mkdtemp(prefix="pubsub-recorder-"))
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    library = directory / "recorder.so"
    flags = ["-shared", "-fPIC", "-O2", "-Wall", "-Wextra", "-o", str(library), str(_SOURCE)]
    subprocess.run([*compiler, *flags], check=True)
    return library


class Storage(TestDisk):
    """The files of a server in one directory, and what of them is durable.

    :param root: the directory, which is created.
    :param library: from :func:`build_recorder`.
    """

    def __init__(self, root: Path, library: Path) -> None:
        super().__init__()
        root.mkdir()
        self.root = root.resolve()
        self.tree = {str(self.root): None}
        self._durable = dict(self.tree)
        self._tape = self.root.with_suffix(".tape")
        shared = self.root.with_suffix(".control")
        shared.write_bytes(bytes(ctypes.sizeof(Control)))
        with shared.open("r+b") as file:
            self.control = Control.from_buffer(mmap.mmap(file.fileno(), 0))
        #: variables for the environment of the server
        self.environment = {
            "LD_PRELOAD": str(library),
            "RECORDER_ROOT": str(self.root),
            "RECORDER_CONTROL": str(shared),
            "RECORDER_TAPE": str(self._tape),
        }

    def _read_tape(self) -> Iterator[tuple[int, int, int, bytes]]:
        data = self._tape.read_bytes() if self._tape.exists() else b""
        at = 0
        while at + _entry.size <= len(data):
            kind, number, offset, size = _entry.unpack_from(data, at)
            at += _entry.size
            if at + size > len(data):
                # the server was killed while it recorded an operation: this never happened
                return
            yield kind, number, offset, data[at : at + size]
            at += size

    def catch_up(self) -> None:
        """Repeat the operations of the server, which has ended."""
        opened: dict[int, str | File] = {}
        syncs: dict[int, list[_Sync]] = {}
        for kind, number, offset, data in self._read_tape():
            text = data.decode() if kind in (_OPENED, _MADE, _REMOVED, _RENAMED) else ""
            if kind == _OPENED:
                if offset:
                    self.close(self.open(text, create=True))
                opened[number] = self._find(text) or text
            elif kind == _SYNC_BEGAN:
                syncs.setdefault(number, []).append(self._begin_sync(opened.get(number)))
            elif kind in (_SYNC_ENDED, _SYNC_FAILED):
                # several syncs of a file may overlap: they end in any order
                self._end_sync(opened.get(number), syncs[number].pop(0), kind == _SYNC_FAILED)
            elif kind == _MADE:
                self.make_directory(text)
            elif kind == _REMOVED:
                self.remove(text)
            elif kind == _RENAMED:
                self.rename(*text.split("\0"))
            else:
                file = opened[number]
                assert isinstance(file, File)
                if kind == _WRITTEN:
                    file.write(data, offset)
                else:
                    file.truncate(offset)
        self._tape.unlink(missing_ok=True)

    def _begin_sync(self, target: str | File | None) -> _Sync:
        """What a sync that starts now makes durable."""
        if isinstance(target, File):
            return _Sync({target: target.changes}, 0)
        names = self._durable_changes + len(self._changes)
        if target is not None:
            return _Sync({}, names)
        files = {id(file): file for file in self.tree.values() if file is not None}
        return _Sync({file: file.changes for file in files.values()}, names)

    def _end_sync(self, target: str | File | None, begun: _Sync, failed: bool) -> None:
        for file, changes in begun.files.items():
            if failed:
                file.fail(changes)
            else:
                file.sync(changes)
        if begun.names and not failed:
            assert not isinstance(target, File)
            self._sync_names(target, begun.names - self._durable_changes)

    def copy(self) -> Storage:
        """A copy in memory, to try different power failures."""
        other = Storage.__new__(Storage)
        kept = {name: value for name, value in vars(self).items() if name != "control"}
        vars(other).update(deepcopy(kept))
        return other

    def fail_power(self, chance: Random, *, tears: bool = False) -> None:
        """Drop a random part of the data that was not synced."""
        self.crash(chance, tears=tears)

    def check(self) -> None:
        """Check that the record is complete: the server has ended regularly."""
        found = {str(path): path.read_bytes() for path in self._files()}
        expected = {path: bytes(file.data) for path, file in self.tree.items() if file}
        if found != expected:
            paths = [path for path in found | expected if found.get(path) != expected.get(path)]
            raise RuntimeError(f"the record of file operations is incomplete: {paths}")

    def _files(self) -> list[Path]:
        paths = [path for path in self.root.rglob("*") if path.is_file()]
        return [path for path in paths if not str(path).endswith(("-shm", "reserve"))]

    def restore(self) -> None:
        """Write the files for the next start of the server."""
        for path in sorted(self.root.rglob("*"), reverse=True):
            if path.is_dir() and str(path) not in self.tree:
                path.rmdir()
            elif path.is_file() and self.tree.get(str(path)) is None:
                path.unlink()
        for name, file in sorted(self.tree.items()):
            path = Path(name)
            if file is None:
                path.mkdir(exist_ok=True)
            elif not path.exists() or path.read_bytes() != file.data:
                path.write_bytes(file.data)

    def damage(self, path: str, offset: int, bit: int) -> None:
        """Invert a bit of a file on the medium."""
        file = self.tree[path]
        assert file is not None
        for data in (file.data, file.durable):
            if offset < len(data):
                data[offset] ^= 1 << bit
