"""The commands that work on a store directory. They need much of the server, which the commands
that are clients do not import."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import asdict, replace
from itertools import islice
from pathlib import Path

from pubsub.admin.bar import progress_bar
from pubsub.admin.exports import export_streams
from pubsub.admin.force import Forced, StoppedServer, stopped_server
from pubsub.admin.imports import import_streams
from pubsub.admin.orphans import handle_orphans
from pubsub.admin.places import StorePlace, find_place
from pubsub.admin.repair import acknowledge, repair
from pubsub.admin.survey import StreamReport, Survey, is_database, survey
from pubsub.admin.terminal import AT_RISK, DAMAGED, FAILED, complain, print_line, printable
from pubsub.admin.transferred import Transferred
from pubsub.errors import UsageError
from pubsub.jetstream.store.files.ranges import SequenceRanges

__all__ = ["COMMANDS"]

_COLUMNS = ("account", "stream", "messages", "bytes", "first", "last", "consumers")
#: The maximum number of ranges of sequences to print.
_MOST_RANGES = 10
#: The maximum number of lost sequences in JSON: a missing file can stand for billions.
_MOST_LOST = 1_000_000

_DRY_RUN = """\
Nothing was changed. Compare this output on all surviving servers. Then run the command without
--dry-run on one server only: the one with the highest term or, if equal, the highest index.
"""
_FORCED = "Start this server before the others.\n"


def _orphans(options: argparse.Namespace) -> int:
    if options.unknown_streams and not options.remove:
        raise UsageError("--unknown-streams needs --remove")
    flags = {name: getattr(options, name) for name in ("remove", "unknown_streams", "take_over")}
    for line in handle_orphans(find_place(options.config, options.directory), **flags):
        print_line(line)
    return 0


def _list(options: argparse.Namespace) -> int:
    found = survey(find_place(options.config, options.directory), thorough=False)
    if options.json:
        streams = [
            asdict(replace(each, lost=[*islice(each.lost, _MOST_LOST)])) for each in found.streams
        ]
        listed = {"streams": streams, "faults": found.faults, "notes": found.notes}
        sys.stdout.write(json.dumps(listed) + "\n")
    else:
        _print_table(found.streams)
        _print_faults(found)
    return DAMAGED if found.faults else 0


def _print_table(streams: Sequence[StreamReport]) -> None:
    rows: list[tuple[str, ...]] = [(*_COLUMNS, "replica")]
    for each in streams:
        numbers = each.messages, each.size, each.first_seq, each.last_seq, each.consumers
        rows.append((each.account, each.name, *map(str, numbers), each.replica or "-"))
    if not any(each.replica for each in streams):
        rows = [row[:-1] for row in rows]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        names = [text.ljust(width) for text, width in zip(row[:2], widths[:2], strict=True)]
        figures = [text.rjust(width) for text, width in zip(row[2:], widths[2:], strict=True)]
        print_line("  ".join([*names, *figures]))


def _print_faults(found: Survey) -> None:
    if found.faults or found.cluster_faults or found.notes:
        print_line("problems found:")
    for fault in (*found.faults, *found.cluster_faults, *found.notes):
        print_line(f"  {fault}")


def _in_words(seqs: Sequence[int]) -> str:
    """Describe sequences: ``3 messages: 17-18, 21``."""
    if not isinstance(seqs, SequenceRanges):
        seqs = SequenceRanges((seq, seq) for seq in seqs)
    ranges = seqs.pairs()
    texts = ["-".join(map(str, sorted({*each}))) for each in ranges[:_MOST_RANGES]]
    if len(ranges) > _MOST_RANGES:
        texts.append("…")
    return f"{_counted(len(seqs), 'message')}: {', '.join(texts)}"


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def _size_of(place: StorePlace) -> int:
    """The size of all messages in files."""
    paths = place.directory.glob("*.sqlite" if is_database(place) else "streams/*/*/*.log")
    return sum(path.stat().st_size for path in paths)


def _examine(place: StorePlace) -> Survey:
    """Read all messages, and report damage."""
    with progress_bar("Reading", _size_of(place)) as bar:
        found = survey(place, thorough=True, progress=bar.update)
    _print_faults(found)
    for stream in found.streams:
        if stream.lost:
            lost = _in_words(stream.lost)
            verb = "is a replica that lacks" if stream.replica else "has lost"
            print_line(f"{stream.account} > {stream.name} {verb} {lost}")
    if any(stream.lost for stream in found.streams):
        print_line("these sequences can include messages that had already been deleted")
    return found


def _verify(options: argparse.Namespace) -> int:
    found = _examine(find_place(options.config, options.directory))
    messages = sum(stream.messages for stream in found.streams)
    summary = f"{_counted(len(found.streams), 'stream')} with {messages} readable messages"
    if not found.faults and not found.cluster_faults:
        print_line(f"{summary}: {'nothing is lost' if found.notes else 'no damage found'}")
        return 0
    if found.is_repairable:
        summary += "; repair the damage with: pubsub-admin repair"
    print_line(summary)
    if found.cluster_faults:
        print_line("the server gets the log and the catalog from the others when it starts")
    _print_unusable(found)
    return DAMAGED


def _print_unusable(found: Survey) -> None:
    if found.unusable:
        advice = "Restore them from a backup; their files are kept"
        print_line(f"unreadable streams: {found.unusable}. {advice}")


def _repair(options: argparse.Namespace) -> int:
    place = find_place(options.config, options.directory)
    found = _examine(place)
    damaged = [stream for stream in found.streams if stream.damaged]
    if not found.is_repairable:
        _print_unusable(found)
        print_line("there is nothing to repair")
        return DAMAGED if found.unusable else 0
    if damaged and not is_database(place):
        _copy_streams(place, damaged)
    for each in damaged:
        if each.replica:
            print_line(
                f"{each.account} > {each.name} is a replica: "
                "the server rebuilds it from the others at its next start"
            )
    for text in acknowledge(place):
        print_line(text)
    found = survey(place, thorough=bool(found.unusable))
    _print_unusable(found)
    return DAMAGED if found.unusable else 0


def _copy_streams(place: StorePlace, damaged: Sequence[StreamReport]) -> None:
    with progress_bar("Copying", sum(each.size for each in damaged if not each.replica)) as bar:
        repaired = repair(place, [(each.account, each.name) for each in damaged], bar.update)
    for each in repaired:
        lost = f", without {_in_words(each.lost)}" if each.lost else ""
        messages = _counted(each.messages, "message")
        print_line(f"{each.account} > {each.name} is repaired: {messages}{lost}")
        print_line(f"  the original is in {each.original}")


def _both_places(options: argparse.Namespace) -> tuple[Path, StorePlace]:
    """The directory of nats-server, and that of this server."""
    if options.theirs and not options.directory and not options.config:
        raise UsageError("specify this server's directory too, or its configuration file with -c")
    place = find_place(options.config, options.directory)
    theirs = options.theirs or place.options.store_dir
    if not theirs:
        raise UsageError("the configuration file has no store_dir: specify the directory")
    return Path(theirs), place


def _import(options: argparse.Namespace) -> int:
    source, place = _both_places(options)
    return _transfer(lambda start: import_streams(source, place, start))


def _export(options: argparse.Namespace) -> int:
    target, place = _both_places(options)
    if not is_database(place):
        place.check_existing()
    return _transfer(lambda start: export_streams(place, target, start(_size_of(place))))


def _transfer(
    run: Callable[[Callable[[int], Callable[[str, int], object]]], Iterable[Transferred]],
) -> int:
    """Show the progress and the results of ``run``, which gets a function for its total size."""

    def start(size: int) -> Callable[[str, int], object]:
        bar.reset(size)
        return progress

    def progress(name: str, done: int) -> None:
        bar.set_description_str(printable(name), refresh=False)
        bar.update(done)

    codes = {0}
    with progress_bar("", 0) as bar:
        for result in run(start):
            bar.clear()
            codes.add(_report(result))
    return FAILED if FAILED in codes else max(codes)


def _report(result: Transferred) -> int:
    """Print the result for one stream; return the exit code for it."""
    name = f"{result.account} > {result.name}"
    for fault in (*result.faults, *result.notes):
        print_line(f"{name}: {fault}")
    if result.error:
        complain(f"{name} is left out: {result.error}")
        return FAILED
    messages = _counted(result.messages, "message")
    print_line(f"{name}: {messages}, {_counted(result.consumers, 'consumer')}")
    return DAMAGED if result.faults else 0


def _choose(options: argparse.Namespace) -> int:
    return _new_groups(options, lambda server: [server.choose(options.account, options.stream)])


def _force(options: argparse.Namespace) -> int:
    def force(server: StoppedServer) -> Iterator[Forced]:
        # the catalog is last: until then, the command can be repeated
        for account, name in server.replicas(whole=True) if options.streams else ():
            yield server.choose(account, name)
        for account, name in server.replicas(whole=False) if options.streams else ():
            note = "it was catching up; choose it by its name if no server has a better replica"
            yield Forced(f"{account} > {name}", None, "is left out", [note])
        for (account, name), reason in server.unopened.items() if options.streams else ():
            yield Forced(f"{account} > {name}", None, "is left out", [reason])
        yield server.force_catalog()

    return _new_groups(options, force)


def _new_groups(
    options: argparse.Namespace, force: Callable[[StoppedServer], Iterable[Forced]]
) -> int:
    """Force groups, and print what they begin with and what may be lost."""
    place, notes = find_place(options.config, options.directory), False
    size = sum(each.stat().st_size for each in place.directory.glob("raft/*"))
    with (
        progress_bar("Applying the Raft log", size) as bar,
        stopped_server(place, dry_run=options.dry_run, progress=bar.update) as server,
    ):
        for each in force(server):
            bar.clear()
            at = each.position and f"term {each.position.term}, index {each.position.index}, "
            print_line(f"{each.name}: {at or ''}{each.contents}")
            for note in each.notes:
                print_line(f"  {note}")
            notes |= bool(each.notes)
    sys.stdout.write(AT_RISK + (_DRY_RUN if options.dry_run else _FORCED))
    return DAMAGED if notes else 0


#: each returns the exit code
COMMANDS = {
    "list": _list,
    "verify": _verify,
    "repair": _repair,
    "orphans": _orphans,
    "import": _import,
    "export": _export,
    "choose": _choose,
    "force": _force,
}
