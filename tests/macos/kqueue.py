"""Replaces epoll by a ``select.kqueue`` that has the filters for reading and writing."""

from __future__ import annotations

import errno
import fcntl
import os
import select
import sys
import termios
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

READ, WRITE = -1, -2
ADD, DELETE, EOF = 1, 2, 0x8000

_epoll = select.epoll
_BROKEN = select.POLLHUP | select.POLLERR
#: What each filter waits for, and which of the results mean ``EOF``.
_WANTED = {READ: select.POLLIN | select.POLLRDHUP, WRITE: select.POLLOUT}
_ENDED = {READ: _BROKEN | select.POLLRDHUP, WRITE: _BROKEN}


class KernelEvent(NamedTuple):
    ident: int
    filter: int = READ
    flags: int = ADD
    #: with ``EOF``, the error of the socket
    fflags: int = 0
    #: the bytes that can be read or written; exact only for reading after an error
    data: int = 0


class KernelQueue:
    """Has one epoll for each filter, so that Linux itself forgets closed descriptors."""

    def __init__(self) -> None:
        self._filters = {WRITE: _epoll(), READ: _epoll()}
        self._any = select.poll()
        for each in self._filters.values():
            self._any.register(each, select.POLLIN)

    def close(self) -> None:
        for each in self._filters.values():
            each.close()

    def control(
        self, changes: Iterable[KernelEvent] | None, most: int, timeout: float | None = None
    ) -> list[KernelEvent]:
        for change in changes or ():
            if change.ident < 0:
                raise OSError(errno.EBADF, os.strerror(errno.EBADF))
            if change.flags & DELETE:
                self._filters[change.filter].unregister(change.ident)
            else:
                with suppress(FileExistsError):
                    self._filters[change.filter].register(change.ident, _WANTED[change.filter])
        if not most:
            return []
        self._any.poll(None if timeout is None else min(timeout, 3600) * 1000)
        return list(self._events())[:most]

    def _events(self) -> Iterator[KernelEvent]:
        for kind, poller in self._filters.items():
            for descriptor, state in poller.poll(0):
                event = KernelEvent(descriptor, kind, EOF if state & _ENDED[kind] else 0, 0, 1)
                if state & _BROKEN == _BROKEN:
                    # Asking the socket for its error would clear it.
                    size = _unread(descriptor) if kind == READ else 1
                    event = event._replace(fflags=errno.ECONNRESET, data=size)
                yield event


def _unread(descriptor: int) -> int:
    return int.from_bytes(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)


def install() -> None:
    import selectors

    selectors.DefaultSelector = selectors.PollSelector
    for name in dir(select):
        if name.lower().startswith(("epoll", "pollrdhup")):
            delattr(select, name)
    select.kqueue, select.kevent = KernelQueue, KernelEvent
    select.KQ_FILTER_READ, select.KQ_FILTER_WRITE = READ, WRITE
    select.KQ_EV_ADD, select.KQ_EV_DELETE, select.KQ_EV_EOF = ADD, DELETE, EOF
