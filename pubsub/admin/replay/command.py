"""Reads the flags of a replay, prints its survey, asks, and reports the result."""

from __future__ import annotations

import asyncio
import logging
import math
import re
import signal
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from pubsub.admin.bar import progress_bar
from pubsub.admin.move.login import find_endpoint
from pubsub.admin.move.side import connected
from pubsub.admin.replay.backups import BackupLetters, find_archive
from pubsub.admin.replay.driver import ReplayDriver
from pubsub.admin.terminal import QUESTION, is_confirmed, print_line, printable
from pubsub.admin.times import parse_time
from pubsub.errors import UsageError
from pubsub.replay.cache import CachedLetters
from pubsub.replay.letters import LAST, LetterSelection
from pubsub.replay.requests import ReplayRequests
from pubsub.replay.run import LetterReplay
from pubsub.replay.targets import STREAM_NAME
from pubsub.router.subjects import is_valid

if TYPE_CHECKING:
    from argparse import Namespace

    from pubsub.replay.requests import Work

__all__ = ["replay"]

#: Seconds between two lines of progress if there is no terminal for a bar.
_LOG_INTERVAL = 10.0


def _selection(options: Namespace) -> LetterSelection:
    # An unset variable in a script must not select all letters.
    for flag in ("reason", "subject", "seq", "since", "until", "from_backup"):
        if getattr(options, flag) == "":
            raise UsageError(f"--{flag.replace('_', '-')} must not be empty")
    seqs = re.fullmatch(r"(\d{1,18})(-(\d{1,18})?)?", options.seq or "1-")
    first, last = (int(seqs[1]), int((seqs[3] or LAST) if seqs[2] else seqs[1])) if seqs else (0, 0)
    if not 0 < first <= last:
        raise UsageError("--seq needs a sequence or a range, such as 7, 100-200 or 100-")
    subject = options.subject or ""
    if subject and not (subject.isprintable() and is_valid(subject.encode())):
        raise UsageError(f"{subject!r} is not a valid subject")
    since = parse_time("--since", options.since) if options.since else 0
    until = parse_time("--until", options.until) if options.until else LAST
    if options.since and since > until:
        raise UsageError("--since is later than --until")
    return LetterSelection(first, last, since, until, subject, options.reason or "")


async def _with_progress(
    driver: ReplayDriver, run: LetterReplay, label: str, work: Work[None]
) -> None:
    source, next_line = run.source, time.monotonic() + _LOG_INTERVAL

    def report() -> None:
        nonlocal next_line
        text = f"{run.done:,} of {run.selected:,}" if run.done else f"{run.selected:,} selected"
        if obstacle := source.requests.obstacle:
            text += f"; retrying after {obstacle!r}"
        read = (source.position - source.first) / max(source.last - source.first + 1, 1)
        bar.n = min(run.done / run.selected if run.done else read, 1)
        bar.set_postfix_str(printable(text))
        if not sys.stderr.isatty() and time.monotonic() >= next_line:
            next_line = time.monotonic() + _LOG_INTERVAL
            sys.stderr.write(printable(f"{label}: {text}") + "\n")

    with progress_bar(label, 1, "{l_bar}{bar:10}|{postfix}") as bar:
        await driver.drive(work, report)


def _print_survey(run: LetterReplay) -> list[str]:
    """Print what a run would do, and return the warnings."""
    source, warnings = run.source, [*run.targets.warnings]
    if isinstance(source, BackupLetters):
        print_line(
            f"Messages in the backup: {run.selected:,} selected, "
            f"and {source.present:,} still in {source.name}"
        )
        _print_outdated(source.outdated)
        if run.streams:
            warnings.append("jobs that were finished after the backup will run again")
    else:
        print_line(f"Dead letters in {source.name}: {run.selected:,} selected")
    for letters, reason, example in run.reasons.listed():
        if example:
            print_line(f"{letters:9,}  {reason} ... (such as {example})")
        elif reason or not isinstance(source, BackupLetters):
            print_line(f"{letters:9,}  {reason or '(no reason)'}")
    if run.reasons.others:
        print_line(f"{run.reasons.others:9,}  (other reasons)")
    for stream, jobs in run.streams.items():
        print_line(f"Jobs for {stream}: {jobs:,}")
    for warning in warnings:
        print_line(f"Warning: {warning}")
    return warnings


def _print_outdated(count: int) -> None:
    if count:
        print_line(f"Left out, since their keys have newer values: {count:,}")


async def _ask() -> bool:
    """Ask while the client goes on answering pings."""
    if sys.stdin.isatty():
        sys.stdout.write(QUESTION)
        sys.stdout.flush()
        loop, typed = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(sys.stdin, typed.set)
        try:
            await typed.wait()
        finally:
            loop.remove_reader(sys.stdin)
    return is_confirmed("")


@contextmanager
def _stopping_at_signals(run: LetterReplay) -> Iterator[None]:
    """Let the first signal wait for the batch, so that no letter of a sent job stays behind."""

    def stop(*_: object) -> None:
        run.is_stopping = True
        restore()

    def restore() -> None:
        for number, handler in before.items():
            signal.signal(number, handler)

    is_main = threading.current_thread() is threading.main_thread()
    before = {each: signal.getsignal(each) for each in (signal.SIGINT, signal.SIGTERM) if is_main}
    for number in before:
        signal.signal(number, stop)
    try:
        yield
    finally:
        restore()


async def _send(driver: ReplayDriver, run: LetterReplay) -> None:
    is_complete, outdated = False, run.source.outdated
    try:
        with _stopping_at_signals(run):
            await _with_progress(driver, run, "Replaying", run.run())
        is_complete = not run.is_stopping
    finally:
        known = f", of which {run.duplicates:,} had been sent before" if run.duplicates else ""
        print_line(f"Replayed: {run.done:,}{known}")
        _print_outdated(run.source.outdated - outdated)
        if not is_complete and run.rest:
            print_line(f"Stopped early. To continue, run the command again with --seq {run.rest}")


async def _replay(options: Namespace, selection: LetterSelection, archive: Path | None) -> bool:
    async with connected("the server", find_endpoint(vars(options)), "replay") as side:
        driver = ReplayDriver(side)
        await driver.listen()
        place = ReplayRequests(time.monotonic), options.stream, side.client.max_payload
        source = CachedLetters(*place) if archive is None else BackupLetters(*place, archive)
        removes = archive is None and not options.keep
        run = LetterReplay(source, selection, removes=removes, rate=options.rate or 0.0)
        await _with_progress(driver, run, "Reading", run.survey())
        warnings = _print_survey(run)
        try:
            if options.mode != "dry-run" and run.streams:
                if warnings and options.mode != "yes" and not await _ask():
                    return False
                await _send(driver, run)
        finally:
            for line in run.skipped.lines():
                print_line(line)
        return not (run.skipped.counts or run.is_stopping)


def replay(options: Namespace) -> bool:
    """Run the command, and return whether no selected letter was left out.

    :raises PubSubError: a flag is invalid, or the replay cannot continue.
    """
    selection = _selection(options)
    if not (STREAM_NAME.fullmatch(options.stream) and options.stream.isprintable()):
        raise UsageError(f"{options.stream!r} is not a valid stream name")
    if options.rate is not None and not 0 < options.rate < math.inf:
        raise UsageError("--rate needs a positive number")
    archive = (
        find_archive(Path(options.from_backup), options.stream) if options.from_backup else None
    )
    # The client library makes asyncio warn at the end of each TLS connection.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    return asyncio.run(_replay(options, selection, archive))
