"""The Raft engine in ``engine/``: loading it, and the records that pass in and out.

A record has a kind, a flag, the handle of a group, three numbers ``a``, ``b`` and ``c``, and data.
A handle stands for one opening of a replica, so the records of an earlier one are never mistaken.
"""

from __future__ import annotations

import ctypes
import os
import struct
import sys
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Final

from pubsub.consensus.interfaces import ConsensusError
from pubsub.runtime.extensions import advice_for_build

#: ``version`` in ``engine/main.go``
_VERSION: Final = 6
_PATH: Final = Path(__file__).parent / "engine" / "libraft.so"
#: operations of ``prctl``, and nanoseconds: about the time from one entry to the next
_SET_TIMER_SLACK: Final = 29
_GET_TIMER_SLACK: Final = 30
_TIMER_SLACK: Final = 4_000_000

#: kind, flag, size of the data, handle, a, b, c
RECORD: Final = struct.Struct("<BBIQQQQ")


class Command:
    """The kinds of records that the engine takes."""

    #: flag: durable; a: group; b: replica; c: commit index; data: term, vote, base index and term,
    #: and the start of the server in milliseconds since 1970
    OPEN: Final = 1
    #: an entry of the log; flag: kind; a: index; b: term; data
    LOAD: Final = 2
    #: flag: the members are unknown; a: applied index; b: last leader; c: condition; data: members
    START: Final = 3
    CLOSE: Final = 4
    #: a: term of the leadership; b: size of the body; flag: followers may learn of its commit late
    PROPOSE: Final = 5
    #: a: term of the leadership; b: applied index; data: pairs of a kind and a replica
    CHANGE: Final = 6
    #: a: term of the leadership; b: the next leader
    HAND_OVER: Final = 7
    #: a: number
    READ: Final = 8
    #: a: the last index to forget
    COMPACT: Final = 9
    #: flag: a :class:`Condition`
    CONDITION: Final = 10
    STATUS: Final = 11
    #: a: sending server; data: that of its ``Event.MESSAGES``
    MESSAGES: Final = 12
    #: a: sending server; b: source; c: size of the bodies; data: that of its ``Event.APPEND``
    APPEND: Final = 13
    #: a: the number of an ``Event.SYNC``
    SYNCED: Final = 14
    TICK: Final = 15
    #: the answer to ``Event.LATER``
    LATER: Final = 16
    #: a: server; flag: a :class:`Reach`
    SERVER: Final = 17
    #: a: server; b: the cost of appends that have left
    CREDIT: Final = 18
    #: flag: whether the log cannot be written
    FAILING: Final = 19
    #: ends a turn: what is to be sent or synced follows
    FLUSH: Final = 20
    #: a: server; b: the ticks by which a busy link delays the frames of that server
    DELAY: Final = 21
    #: flag: whether the disk is too slow for this server to lead
    SLOW: Final = 22


class Event:
    """The kinds of records that the engine returns."""

    #: to be logged; flag: kind; a: index; b: term; data; c: the source of the body times 2**32
    #: plus its offset, or 0 for the next proposal
    ENTRY: Final = 1
    #: a: the last index that is committed and synced
    COMMITTED: Final = 2
    #: a: server times 2**32 plus the number of entries; b: first index; c: cost; data: the head
    APPEND: Final = 3
    #: a: server; data
    MESSAGES: Final = 4
    #: a: number
    SYNC: Final = 5
    #: commit indexes are delayed; a: the milliseconds until ``Command.LATER``
    LATER: Final = 6
    #: to be logged; a: term; b: vote; c: commit index
    STATE: Final = 7
    #: a: leader; b: term
    ROLE: Final = 8
    #: a: index; data: the members after that entry
    MEMBERS: Final = 9
    #: a: number; b: the index that has to be applied
    READ: Final = 10
    #: a learner has advanced, or a follower's condition has changed
    PROGRESS: Final = 11
    #: the leader lacks the entries that this replica needs
    BEHIND: Final = 12
    #: a: the leader's commit index a moment ago, or 0; data: a leader's progress of each follower
    STATUS: Final = 13
    #: the group is closed; flag: its log has lost entries; data: the reason
    FAULT: Final = 14
    #: bad input; a: the server that sent it, or 0; data: the reason
    REFUSED: Final = 15
    #: all groups sleep, so ticks are needless until the next command
    IDLE: Final = 16
    #: the group is closed, as it has committed other entries than its leader
    FORKED: Final = 17


class Condition:
    """What a replica tells its leader of itself."""

    FIT: Final = 0
    #: it should not lead
    DECLINING: Final = 1
    #: it applies no entries, either
    STALLED: Final = 2


class Reach:
    """What is known of another server. Any report means that frames may have been lost."""

    REACHABLE: Final = 0
    SILENT: Final = 1
    CLOSED: Final = 2


class EngineUnavailable(ConsensusError):
    """The library cannot be used; the text says why, and what to do."""


def missing() -> str | None:
    """Say what is missing and how to get it, if the library is not built. This does not load it."""
    if _PATH.is_file():
        return None
    try:
        reason = _PATH.with_name("build-failure.txt").read_text("utf-8", "replace").strip()
    except OSError:
        reason = ""
    detail = f" ({reason})" if reason else ""
    advice = advice_for_build()
    return f"replication needs the Raft engine {_PATH}, which was not built{detail}: {advice}"


@contextmanager
def _coarse_timers() -> Iterator[None]:
    """Let Linux wake the threads that start meanwhile, and those that they start, a little late.

    After each call, Go's monitor thread would look at the caller every 20 microseconds, only to go
    to sleep and be woken by the next call. With one entry in flight, that is a tenth of all time.
    """
    if sys.platform != "linux":
        yield
        return
    prctl = ctypes.CDLL(None).prctl
    prctl.argtypes = ctypes.c_int, *[ctypes.c_ulong] * 4
    before = prctl(_GET_TIMER_SLACK, 0, 0, 0, 0)
    prctl(_SET_TIMER_SLACK, _TIMER_SLACK, 0, 0, 0)
    try:
        yield
    finally:
        prctl(_SET_TIMER_SLACK, max(before, 0), 0, 0, 0)


@cache
def _load() -> tuple[ctypes.PyDLL, int]:
    """The library, and the process that has its threads."""
    if (problem := missing()) is not None:
        raise EngineUnavailable(problem)
    size = ctypes.c_size_t
    try:
        # Calls are short, so they keep the interpreter's lock rather than wait to get it back.
        with _coarse_timers():
            library = ctypes.PyDLL(str(_PATH))
        library.raft_version.restype = size
    except (OSError, AttributeError) as error:
        raise EngineUnavailable(
            f"the Raft engine cannot be loaded ({error}): {advice_for_build()}"
        ) from None
    if (version := library.raft_version()) != _VERSION:
        raise EngineUnavailable(
            f"the Raft engine {_PATH} has version {version}, not {_VERSION}: {advice_for_build()}"
        )
    library.raft_new.argtypes = ctypes.c_uint64, size
    library.raft_call.argtypes = size, ctypes.c_char_p, size, size
    library.raft_free.argtypes = (size,)
    library.raft_new.restype = library.raft_call.restype = size
    library.raft_free.restype = None
    return library, os.getpid()


def _free(library: ctypes.PyDLL, process: int, handle: int) -> None:
    if os.getpid() == process:
        library.raft_free(handle)


class RaftEngine:
    """The groups of one server. The first engine loads the library, which starts threads: the
    children of a later ``fork`` cannot use it.

    :param seed: determines all that is random.
    :param election: the ticks without a leader after which a follower seeks another.
    :raises EngineUnavailable: the library is missing, unfit, or was loaded before a fork.
    """

    def __init__(self, seed: int, election: int) -> None:
        library, process = _load()
        if os.getpid() != process:
            raise EngineUnavailable("the Raft engine was loaded before this process was forked")
        self._call = library.raft_call
        self._handle: int = library.raft_new(seed, election)
        self._events = ctypes.POINTER(ctypes.c_char)()
        self._address = ctypes.addressof(self._events)
        self._free = weakref.finalize(self, _free, library, process, self._handle)
        # An embedded server still uses the engine in its own exit handler, which may run later.
        self._free.atexit = False

    def call(self, commands: bytes) -> bytes:
        """Run commands, and return the events; none after :meth:`close`."""
        if not self._handle:
            return b""
        size = self._call(self._handle, commands, len(commands), self._address)
        return self._events[:size]  # type: ignore[return-value]

    def close(self) -> None:
        """Free the groups, without any event."""
        self._handle = 0
        self._free()
