"""Divides the tests among machines with ``--shard I/N``, and starts the slowest first under xdist.

Both go by file, since the tests of a file often share a server.
"""

from __future__ import annotations

import argparse
import re
import zlib
from collections.abc import Mapping
from itertools import islice
from pathlib import Path
from typing import TypeVar

import pytest

from tests.support.hints import recorded

Test = TypeVar("Test")

#: Estimated seconds of a test that is marked slow, in a file without a recorded time.
_ESTIMATE = 3


def parse_shard(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"{text!r} is not I/N with I from 1 to N, such as 1/2")
    return int(match[1]), int(match[2])


def _is_in_shard(name: str, shard: int, shards: int) -> bool:
    """By name alone, so that no file is lost between machines that collect different tests."""
    return zlib.crc32(name.encode()) % shards == shard - 1


def slowest_first(
    files: Mapping[str, list[Test]], seconds: Mapping[str, int], workers: int
) -> list[Test]:
    """Order tests for xdist's ``worksteal``.

    That gives each worker an equal, consecutive share, and lets an idle one take from the end of
    another's. So the slow files go to the beginnings of the shares. The last worker gets none: the
    slow tests do most of the waiting, during which it keeps a processor busy.
    """
    shares: list[list[Test]] = [[] for _ in range(max(1, workers - 1))]
    loads = [0] * len(shares)
    for name in sorted(filter(seconds.get, files), key=seconds.get, reverse=True):
        least = loads.index(min(loads))
        shares[least] += files[name]
        loads[least] += seconds[name]
    fast = (test for name, tests in files.items() if not seconds.get(name) for test in tests)
    total, ordered = sum(map(len, files.values())), []
    for number, share in enumerate(shares):
        size = (total - len(ordered)) // (workers - number)
        ordered += [*share, *islice(fast, max(0, size - len(share)))]
    return [*ordered, *fast]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shard", type=parse_shard, metavar="I/N", help="run part I of N parts")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.option.shard and collection_path.match("test_*.py"):
        name = collection_path.relative_to(config.rootpath).as_posix()
        if not _is_in_shard(name, *config.option.shard):
            return True
    return None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    files: dict[str, list[pytest.Item]] = {}
    for item in items:
        files.setdefault(item.nodeid.partition("::")[0], []).append(item)
    if config.option.shard:
        # pytest collects the files on its command line in any case
        for name in [each for each in files if not _is_in_shard(each, *config.option.shard)]:
            config.hook.pytest_deselected(items=files.pop(name))
        items[:] = [item for tests in files.values() for item in tests]
    if hasattr(config, "workerinput"):
        estimates = {
            name: _ESTIMATE * sum(bool(item.get_closest_marker("slow")) for item in tests)
            for name, tests in files.items()
        }
        seconds = estimates | recorded("seconds")
        items[:] = slowest_first(files, seconds, config.workerinput["workercount"])
