"""The commands ``backup``, ``backups`` and ``restore``: their flags, schedule and output."""

from __future__ import annotations

import asyncio
import logging
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from time import sleep
from typing import TYPE_CHECKING

from pubsub.admin.backups.checking import PieceChecker
from pubsub.admin.backups.pieces import DamagedPiece
from pubsub.admin.backups.places import PlaceError, open_place
from pubsub.admin.backups.progress import in_units
from pubsub.admin.backups.restoring import RestoreJob
from pubsub.admin.backups.runs import NewerFormat, RunHistory
from pubsub.admin.backups.saving import BackupJob
from pubsub.admin.backups.session import RunConnection
from pubsub.admin.move.login import find_endpoint
from pubsub.admin.patterns import is_chosen
from pubsub.admin.terminal import DAMAGED, FAILED, complain, print_line
from pubsub.admin.times import parse_time
from pubsub.config.durations import parse_with_days
from pubsub.errors import PubSubError, UsageError

if TYPE_CHECKING:
    from argparse import Namespace
    from types import FrameType

    from pubsub.admin.backups.metrics import BackupMetrics
    from pubsub.admin.backups.runs import BackupRun, ManifestEntry
    from pubsub.admin.move.side import Fields

__all__ = ["back_up", "list_runs", "restore"]

#: Seconds until a failed run is repeated, at most.
_RETRY = 60.0
#: Seconds between two searches for expired chains, which list the whole place, at most.
_PRUNING = 3600.0


def _seconds(flag: str, text: str | None) -> float:
    with suppress(ValueError):
        if text is None:
            return 0.0
        if (seconds := parse_with_days(text)) > 0:
            return seconds
    raise UsageError(f"{flag} needs a positive duration, such as 1m or 7d")


def _interrupt(number: int, frame: FrameType | None) -> None:
    """Do what SIGINT does, also in the background of a script, where that is ignored."""
    handler = signal.getsignal(signal.SIGINT)
    (handler if callable(handler) else signal.default_int_handler)(number, frame)


@contextmanager
def _running() -> Iterator[None]:
    """Let SIGTERM abort uploads, as Ctrl-C does. A container's first process would ignore it."""
    # at the end of each TLS connection, asyncio warns of something that the client library does
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    is_main = threading.current_thread() is threading.main_thread()
    if is_main:
        before = signal.signal(signal.SIGTERM, _interrupt)
    try:
        yield
    finally:
        if is_main:
            signal.signal(signal.SIGTERM, before)


class _Schedule:
    """The runs of ``backup``."""

    def __init__(self, options: Namespace) -> None:
        self._every = _seconds("--every", options.every)
        self._keep = _seconds("--keep", options.keep)
        self._endpoint, self._patterns = find_endpoint(vars(options)), options.streams
        self._place = open_place(options.place)
        self._next_pruning = time.monotonic()
        self._metrics: BackupMetrics | None = None
        if options.metrics_listen and not self._every:
            raise UsageError("--metrics-listen needs --every; a single run has --metrics-file")
        if options.metrics_file or options.metrics_listen:
            from pubsub.admin.backups import metrics

            self._metrics = metrics.BackupMetrics(
                str(self._place), self._patterns, options.metrics_file, options.metrics_listen
            )

    def run(self) -> None:
        with closing(BackupJob(self._place, self._patterns)) as job:
            if not self._every:
                self._run_once(job)
                return
            # a restart must not hide how old the last backup is, nor raise an alarm
            with suppress(PlaceError):
                if self._metrics and (run := RunHistory(self._place).last_success(self._patterns)):
                    self._metrics.succeeded(run.ended)
            while True:
                following = time.monotonic() + self._every
                try:
                    self._run_once(job)
                except UsageError, NewerFormat:
                    raise
                except (PubSubError, OSError) as error:
                    complain(f"the run has failed, and will be repeated: {error}")
                    following = min(following, time.monotonic() + _RETRY)
                sleep(max(following - time.monotonic(), 0))

    def _run_once(self, job: BackupJob) -> None:
        run, history, failure = asyncio.run(self._save(job))
        if self._metrics and not failure:
            self._metrics.succeeded(run.ended)
        if self._keep and time.monotonic() >= self._next_pruning:
            runs, chains = history.prune(time.time_ns() - round(self._keep * 1e9))
            self._next_pruning = time.monotonic() + min(self._keep / 4, _PRUNING)
            if runs or chains:
                print_line(f"Expired runs: {runs}. Deleted chains: {chains}.")
        if failure:
            raise PubSubError(failure)

    async def _save(self, job: BackupJob) -> tuple[BackupRun, RunHistory, str]:
        async with RunConnection(self._endpoint, "backup") as session:
            return await job.run(session)


def back_up(options: Namespace) -> int:
    """Run once, or until a signal; return the exit code.

    :raises PubSubError: the only run has failed.
    """
    with _running():
        _Schedule(options).run()
    return 0


def _history(text: str) -> RunHistory:
    if not (history := RunHistory(open_place(text))).runs:
        raise PubSubError(f"there is no backup in {history.place}")
    return history


def list_runs(options: Namespace) -> int:
    """Print the runs, the oldest first; return the exit code."""
    with _running():
        history, faults = _history(options.place), dict[str, None]()
        checker = PieceChecker(history)
        print_line(f"{'run':>6}  {'time':24}  {'streams':>7}  {'messages':>13}  {'size':>12}")
        for run in history.runs:
            text = f"{run.number:6}  {run.time}"
            try:
                manifest = history.manifest(run)
                streams = manifest.streams.values()
                text += f"  {len(streams):7}  {sum(each.messages for each in streams):13,}"
                text += f"  {in_units(sum(each.size for each in streams)):>12}"
                text += f"  only {' '.join(manifest.patterns)}" * bool(manifest.patterns)
                text += f"  without {', '.join(manifest.failed)}" * bool(manifest.failed)
                checker.check(streams if options.verify else ())
            except DamagedPiece as error:
                text, faults[str(error)] = f"{text}  DAMAGED", None
            print_line(text)
        for fault in faults:
            complain(fault)
        if faults and options.verify:
            complain(checker.advice(()))
        elif options.verify:
            print_line("All runs are whole.")
        return DAMAGED if faults else 0


def _restore_point(
    history: RunHistory, patterns: list[str], at: int | None
) -> dict[str, tuple[BackupRun, ManifestEntry]]:
    if at is not None and all(run.ended > at for run in history.runs):
        raise UsageError(f"no run is that old; the first is {history.runs[0]}")
    point = history.restore_point(patterns, at)
    for pattern in patterns:
        if not any(is_chosen(name, [pattern]) for name in point):
            for run, manifest in history.newest_first(at):
                if any(is_chosen(name, [pattern]) for name in manifest.streams):
                    raise UsageError(f"{pattern} was deleted after {run}: add --at {run.time}")
            raise UsageError(f"no run {'until then ' * (at is not None)}has a stream {pattern}")
    if not point:
        raise UsageError("the run has no streams; choose an earlier one with --at")
    return point


def restore(options: Namespace, changes: Fields) -> int:
    """Restore the chosen streams; return the exit code."""

    async def send(job: RestoreJob) -> None:
        async with RunConnection(endpoint, "restore") as session:
            await job.run(session)

    at = None if options.at is None else parse_time("--at", options.at)
    endpoint = find_endpoint(vars(options))
    with _running():
        history = _history(options.place)
        checker = PieceChecker(history)
        try:
            point = _restore_point(history, options.streams, at)
            for run in sorted({run for run, _ in point.values()}):
                print_line(f"Restoring {run}")
            checker.check(each for _, each in point.values())
            job = RestoreJob(history.place, point, changes)
        except DamagedPiece as error:
            complain(f"{error}, so nothing was restored; {checker.advice(options.streams, at)}")
            return DAMAGED
        asyncio.run(send(job))
    print_line(f"Restored streams: {len(point) - len(job.faults)}. Others: {len(job.faults)}.")
    return FAILED if job.faults else 0
