"""The calls for files, with the behaviour of POSIX on Windows, too.

Elsewhere :data:`files` is the module ``os`` itself, so it costs no call of a Python function.

On Windows, a file that Python has opened is text, and cannot be renamed or deleted; its path has at
most 260 characters; and there are no calls that read at an offset or sync a directory. This module
uses the system's own calls instead. Two differences remain, which ``rename`` handles: a directory
cannot move while a file in it is open, and only NTFS can replace a file that is open.
"""

from __future__ import annotations

import errno
import os
import re
import sys
from collections.abc import Iterable
from types import SimpleNamespace

__all__ = ["DIRECTORY", "REPLACES_OPEN", "files", "free_bytes", "lock", "name_fault", "unlock"]

#: whether each file system lets ``rename`` replace a file that stays open
REPLACES_OPEN = sys.platform != "win32"

if sys.platform != "win32":
    import fcntl

    files = os
    #: the flags that open a directory for a sync
    DIRECTORY = os.O_RDONLY

    def free_bytes(path: str) -> int:
        """The space that this user has for files in a directory."""
        found = os.statvfs(path)
        return found.f_bavail * found.f_frsize

    def lock(descriptor: int) -> None:
        """Lock a file until it is closed. Fails at once if it is locked by another descriptor."""
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def unlock(descriptor: int) -> None:
        """Undo :func:`lock`."""
        fcntl.flock(descriptor, fcntl.LOCK_UN)

    def name_fault(name: str, others: Iterable[str] = ()) -> str:
        """Why a directory cannot have this name beside others; ``""`` if it can."""
        return ""

else:
    import contextlib
    import ctypes
    import msvcrt
    import shutil
    import stat
    import struct
    import time
    from collections.abc import Callable, Iterator
    from ctypes.wintypes import DWORD, HANDLE, LPCWSTR, LPVOID
    from typing import Any

    #: no flag of the C library has this bit
    DIRECTORY = 1 << 30

    _READ, _WRITE, _DELETE, _APPEND = 0x8000_0000, 0x4000_0000, 0x1_0000, 0x4
    _ATTRIBUTES = 0x80
    _SHARE_ALL = 7
    _CREATE_NEW, _OPEN_EXISTING, _OPEN_ALWAYS = 1, 3, 4
    #: opens a directory, and a link rather than its target
    _ANY_KIND, _THE_LINK = 0x0200_0000, 0x0020_0000
    _END_OF_FILE_INFO, _DISPOSITION_INFO, _RENAME_INFO = 6, 64, 65
    #: for the last two: delete or replace, at once even if the file is open
    _LIKE_POSIX = 0x3
    _EXCLUSIVE_AT_ONCE = 0x3
    #: A lock keeps others from reading its bytes, so it is far behind the end of any file.
    _LOCKED_BYTE = 1 << 62
    _DENIED, _SHARING, _LOCKED, _AT_END = 5, 32, 33, 38
    #: the answers of a file system, or an older Windows, that lacks a call
    _UNSUPPORTED = (1, 50, 87, 120, 124)
    #: Python has no errno for an exceeded quota and for a full disk, as a write reports it.
    _ERRNO = {39: errno.ENOSPC, 1295: errno.EDQUOT, _LOCKED: errno.EAGAIN}
    #: Seconds to wait until a thread of the store, or a virus scanner, has closed a file; and
    #: between two attempts.
    _PATIENCE, _PAUSE = 5.0, 0.005
    _DEVICE = re.compile(r"(?i)(CON|PRN|AUX|NUL|COM[0-9]|LPT[0-9])(\..*)?")

    _kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    _native = ctypes.WinDLL("ntdll")
    _kernel.CreateFileW.restype = HANDLE
    _kernel.CreateFileW.argtypes = LPCWSTR, DWORD, DWORD, LPVOID, DWORD, DWORD, HANDLE
    _kernel.ReadFile.argtypes = _kernel.WriteFile.argtypes = HANDLE, LPVOID, DWORD, LPVOID, LPVOID
    _kernel.CloseHandle.argtypes = _kernel.FlushFileBuffers.argtypes = (HANDLE,)
    _kernel.SetFileInformationByHandle.argtypes = HANDLE, DWORD, LPVOID, DWORD
    _kernel.LockFileEx.argtypes = HANDLE, DWORD, DWORD, DWORD, DWORD, LPVOID
    _kernel.UnlockFileEx.argtypes = HANDLE, DWORD, DWORD, DWORD, LPVOID
    _native.NtSetInformationFile.argtypes = HANDLE, LPVOID, LPVOID, DWORD, DWORD

    def _error(path: str | None = None, code: int = 0) -> OSError:
        code = code or ctypes.get_last_error()
        if code in _ERRNO:
            return OSError(_ERRNO[code], ctypes.FormatError(code), path)
        return OSError(0, ctypes.FormatError(code), path, code)

    def _long(path: str | os.PathLike[str]) -> str:
        """The form of a path that may have more than 260 characters."""
        full = os.path.abspath(path)
        if full.startswith(("\\\\?\\", "\\\\.\\")):
            return full
        return f"\\\\?\\UNC{full[1:]}" if full.startswith("\\\\") else f"\\\\?\\{full}"

    def _at(offset: int) -> Any:
        """An ``OVERLAPPED``."""
        return ctypes.create_string_buffer(struct.pack("PPQP", 0, 0, offset, 0))

    def _create(path: str, access: int, how: int = _OPEN_EXISTING, flags: int = 0) -> int:
        handle: int = _kernel.CreateFileW(_long(path), access, _SHARE_ALL, None, how, flags, None)
        if handle == HANDLE(-1).value:
            raise _error(path)
        return handle

    @contextlib.contextmanager
    def _name_of(path: str) -> Iterator[int]:
        """Open a file or directory in order to rename or delete it."""
        handle = _create(path, _DELETE, flags=_ANY_KIND | _THE_LINK)
        try:
            yield handle
        finally:
            _kernel.CloseHandle(handle)

    def _set(handle: int, kind: int, data: bytes) -> int:
        """Change the name of a file; return 0 or the code of an error."""
        status = _native.NtSetInformationFile(handle, _at(0), data, len(data), kind)
        return _native.RtlNtStatusToDosError(status) if status < 0 else 0

    def _open(path: str, flags: int, mode: int = 0) -> int:
        """The file gets the permissions of its directory, rather than ``mode``."""
        how = _CREATE_NEW if flags & os.O_EXCL else _OPEN_ALWAYS
        access = {os.O_WRONLY: _WRITE | _ATTRIBUTES, os.O_RDWR: _READ | _WRITE}.get(
            flags & 3, _READ
        )
        if flags == DIRECTORY:
            # A sync needs some right to write; this is the one to create subdirectories.
            handle = _create(path, _APPEND | _ATTRIBUTES, flags=_ANY_KIND)
        else:
            handle = _create(path, access, how if flags & os.O_CREAT else _OPEN_EXISTING)
        try:
            descriptor = msvcrt.open_osfhandle(handle, flags & os.O_APPEND | os.O_NOINHERIT)
        except OSError:
            _kernel.CloseHandle(handle)
            raise
        try:
            if flags & os.O_TRUNC:
                _ftruncate(descriptor, 0)
        except OSError:
            os.close(descriptor)
            raise
        return descriptor

    def _pread(descriptor: int, size: int, offset: int) -> bytes:
        # An array of ctypes would create a class for each size.
        data, count = bytearray(size or 1), DWORD()
        handle, start = msvcrt.get_osfhandle(descriptor), ctypes.c_char.from_buffer(data)
        done = _kernel.ReadFile(handle, ctypes.byref(start), size, ctypes.byref(count), _at(offset))
        if not done and ctypes.get_last_error() != _AT_END:
            raise _error()
        return bytes(memoryview(data)[: count.value])

    def _pwrite(descriptor: int, data: bytes | bytearray | memoryview, offset: int) -> int:
        handle, data, count = msvcrt.get_osfhandle(descriptor), bytes(data), DWORD()
        if not _kernel.WriteFile(handle, data, len(data), ctypes.byref(count), _at(offset)):
            raise _error()
        return count.value

    def _ftruncate(descriptor: int, size: int) -> None:
        # Python's own call cuts at the position of the file, which a read in another thread moves.
        handle, end = msvcrt.get_osfhandle(descriptor), struct.pack("q", size)
        if not _kernel.SetFileInformationByHandle(handle, _END_OF_FILE_INFO, end, len(end)):
            raise _error()

    def _fsync(descriptor: int) -> None:
        if _kernel.FlushFileBuffers(msvcrt.get_osfhandle(descriptor)):
            return
        error = _error()
        # Network drives cannot sync a directory.
        if error.winerror not in _UNSUPPORTED or not stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise error

    def _patiently(call: Callable[..., None], *paths: str) -> None:
        end = time.monotonic() + _PATIENCE
        while True:
            try:
                return call(*paths)
            except OSError as error:
                if error.winerror not in (_DENIED, _SHARING) or time.monotonic() > end:
                    raise
            time.sleep(_PAUSE)

    def _unlink(path: str) -> None:
        if os.path.isdir(_long(path)):
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), path)
        _patiently(_unlink_now, path)

    def _unlink_now(path: str) -> None:
        with _name_of(path) as handle:
            code = _set(handle, _DISPOSITION_INFO, struct.pack("I", _LIKE_POSIX))
        if code in _UNSUPPORTED:
            os.unlink(_long(path))
        elif code:
            raise _error(path, code)

    def _rename(path: str, new: str) -> None:
        if not os.path.isdir(_long(path)):
            _patiently(_rename_now, path, new)
            return
        try:
            _rename_now(path, new)
        except PermissionError as error:
            # The store then moves each file, as for the directories that overlayfs cannot rename.
            raise OSError(errno.EXDEV, error.strerror, path) from error

    def _rename_now(path: str, new: str) -> None:
        target = f"\\??\\{_long(new)[4:]}".encode("utf-16-le", "surrogatepass")
        request = struct.pack("IPI", _LIKE_POSIX, 0, len(target)) + target + bytes(4)
        with _name_of(path) as handle:
            code = _set(handle, _RENAME_INFO, request)
        if code in _UNSUPPORTED:
            os.replace(_long(path), _long(new))
        elif code:
            raise _error(path, code)

    files = SimpleNamespace(
        open=_open,
        pread=_pread,
        pwrite=_pwrite,
        ftruncate=_ftruncate,
        fsync=_fsync,
        rename=_rename,
        unlink=_unlink,
        stat=lambda path: os.stat(_long(path)),
        listdir=lambda path: os.listdir(_long(path)),
        mkdir=lambda path, mode: os.mkdir(_long(path), mode),
        rmdir=lambda path: _patiently(os.rmdir, _long(path)),
        path=SimpleNamespace(isdir=lambda path: os.path.isdir(_long(path))),
    )

    def free_bytes(path: str) -> int:
        """The space that this user has for files in a directory."""
        return shutil.disk_usage(path).free

    def lock(descriptor: int) -> None:
        """Lock a file until it is closed. Fails at once if it is locked by another descriptor."""
        handle = msvcrt.get_osfhandle(descriptor)
        if not _kernel.LockFileEx(handle, _EXCLUSIVE_AT_ONCE, 0, 1, 0, _at(_LOCKED_BYTE)):
            raise _error()

    def unlock(descriptor: int) -> None:
        """Undo :func:`lock`."""
        if not _kernel.UnlockFileEx(msvcrt.get_osfhandle(descriptor), 0, 1, 0, _at(_LOCKED_BYTE)):
            raise _error()

    def name_fault(name: str, others: Iterable[str] = ()) -> str:
        """Why a directory cannot have this name beside others; ``""`` if it can."""
        if _DEVICE.fullmatch(name):
            return f"Windows reserves the name {name} for a device"
        for other in others:
            if other != name and other.lower() == name.lower():
                return f"Windows cannot tell the directory {name} from the existing {other}"
        return ""
