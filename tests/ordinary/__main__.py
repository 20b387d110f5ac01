"""Runs ordinary but demanding work on this server and on nats-server, and compares the results.

A row fails if this server refuses or loses what nats-server completes, or if a bystander waits much
longer. It needs Linux, root, Go, HAProxy, strace, and an otherwise idle machine.
"""

# ruff: noqa: T201

import argparse
import os
import resource
import shlex
import shutil
import sys
import tempfile
import time
from pathlib import Path

from bench.go_programs import build
from pubsub.testing.child import OWN_COMMAND
from tests.ordinary.conditions import SLOW_SYNC, Conditions, why_no_throttling
from tests.ordinary.deployments import LAYOUTS, NATS_SERVER
from tests.ordinary.rows import ROWS
from tests.ordinary.runner import run
from tests.ordinary.tools import PROGRAMS
from tests.ordinary.verdict import faults
from tests.support.machines import why_no_machines

#: HAProxy needs two for each of its 4,000 connections.
_DESCRIPTORS = 10_000


def _arguments():
    names = [row.name for row in ROWS]
    parser = argparse.ArgumentParser(
        "python -m tests.ordinary", description=__doc__, epilog=f"Rows: {' '.join(names)}"
    )
    parser.add_argument("--server", metavar="COMMAND", help="another build, such as a release")
    parser.add_argument(
        "--slow-disk", action="store_true", help=f"each sync takes {SLOW_SYNC * 1000:.0f} ms more"
    )
    parser.add_argument(
        "--cpu", metavar="CORES", type=float, help="limit the CPU time of each server, as to 0.5"
    )
    parser.add_argument("rows", nargs="*", metavar="ROW", help="all by default")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.rows if name not in names]:
        parser.error(f"no row {', '.join(unknown)}; --help lists them")
    if arguments.cpu is not None and not 0.01 <= arguments.cpu <= os.cpu_count():
        parser.error(f"--cpu needs a number from 0.01 to {os.cpu_count()}")
    arguments.conditions = Conditions(arguments.slow_disk, arguments.cpu or 0.0)
    arguments.server = shlex.split(arguments.server or "") or OWN_COMMAND
    arguments.peer = NATS_SERVER
    programs = arguments.server[0], arguments.peer, "go", "haproxy", "strace", *PROGRAMS
    if missing := [each for each in programs if not shutil.which(each)]:
        parser.error(f"missing: {', '.join(missing)}; `.ci/run install ordinary` installs them")
    if problem := why_no_machines() or (arguments.cpu and why_no_throttling()):
        parser.error(problem)
    return arguments


def _compare(rows, directory, arguments, program):
    """Print a line for each row of one layout, and return the names of those that fail."""
    references, conditions = [], arguments.conditions
    runs = run(
        rows, directory / "nats-server", [arguments.peer], program, conditions, is_ours=False
    )
    for figures, row in zip(runs, rows, strict=True):
        print(f"     nats-server has run {row.name}", file=sys.stderr, flush=True)
        references.append(figures)
    failed = []
    runs = run(rows, directory / "ours", arguments.server, program, conditions, is_ours=True)
    for ours, row, theirs in zip(runs, rows, references, strict=True):
        found = faults(ours, theirs)
        line = f"{'FAIL' if found else 'ok':4} {row.name:29} {ours!s:40} nats-server: {theirs}"
        notes = [f"on nats-server: {theirs.errors}"] if theirs.errors else []
        print(line, *found, *notes, sep="\n       ", flush=True)
        failed += [row.name] if found else []
    return failed


def main():
    os.environ["PATH"] += f"{os.pathsep}/usr/sbin{os.pathsep}{sys.prefix}/go"
    arguments, began = _arguments(), time.monotonic()
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(_DESCRIPTORS, hard)), hard))
    chosen = [row for row in ROWS if row.name in arguments.rows or not arguments.rows]
    directory = Path(tempfile.mkdtemp(prefix="pubsub-ordinary-"))
    program = build(Path(__file__).with_name("load"), directory)
    failed, done = [], 0
    for layout in LAYOUTS:
        if rows := [row for row in chosen if row.layout == layout]:
            print(f"==> {layout}, after {done} of {len(chosen)} rows", file=sys.stderr, flush=True)
            failed += _compare(rows, directory / layout, arguments, program)
            done += len(rows)
    print(f"{done - len(failed)} of {done} rows passed in {time.monotonic() - began:.0f} s")
    if failed:
        print(f"Failed: {' '.join(failed)}\nThe logs are in {directory}")
        return 1
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
