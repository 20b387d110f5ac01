"""Values without quotes have the same meaning for nats-server and this server.

``nats-server -t`` prints a digest of all values in a file, so one run compares a hundred values.
nats-server is looked for in the environment variable NATS_SERVER and on PATH; older ones than the
one this server follows refuse some of these values.
"""

from __future__ import annotations

import random
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from pubsub.config.digest import config_digest
from pubsub.config.parser import parse
from pubsub.errors import ConfigError
from tests.support.needs.programs import program, version_of
from tests.support.thorough import rounds

pytestmark = pytest.mark.interop

#: the first version whose lexer reads ``0K1abc`` as text
_SINCE = (2, 15, 3)
#: characters after the digits of a value: units, digits, letters, punctuation
_UNITS = "kKmMgGtTpPeEbBiI"
_REST = [*_UNITS, *"0123456789", *"abcxyzZ", *"-._:+$%*@!~^&|<>?#[(`", "KB", "MiB", "e2", "E-5"]
#: Errors of this server for values that nats-server misreads: it uses the lowest 64 bits of the
#: first kind, and ignores the second kind together with the key.
_REFUSED = ("is out of range", "is not a size")


@pytest.fixture(scope="module")
def command() -> str:
    found = program("NATS_SERVER", "nats-server")
    if version_of(found) < _SINCE:
        pytest.skip(f"{found} is too old: set NATS_SERVER to {'.'.join(map(str, _SINCE))} or newer")
    return found


def _made_up(random_source: random.Random) -> str:
    """Return a random value that begins like a number: ``"12"``, ``"4e2abc"``, ``"-7KB2"``."""
    digits = str(random_source.randrange(10 ** random_source.randint(1, 4)))
    rest = random_source.choices(_REST, k=random_source.randint(0, 4))
    return "".join([random_source.choice(["", "", "-"]), digits, *rest])


def _text(values: Sequence[str]) -> str:
    """Return a file with these values; nats-server accepts any entry in the block of a resolver."""
    entries = "\n".join(f"  v{place}: {value}" for place, value in enumerate(values))
    return f"resolver: {{\n  type: MEM\n{entries}\n}}\n"


def _theirs(command: str, path: Path, text: str) -> str:
    """Return the digest that nats-server prints; ``""`` if it refuses the file."""
    path.write_text(text)
    tried = subprocess.run(
        [command, "-t", "-c", str(path)], capture_output=True, text=True, timeout=30
    )
    found = re.search(r"sha256:[0-9a-f]{64}", tried.stdout + tried.stderr)
    return found[0] if found else ""


def _ours(text: str) -> str:
    try:
        return config_digest(parse(text))
    except ConfigError as error:
        return "refused" if any(reason in error.message for reason in _REFUSED) else ""


def _different(command: str, path: Path, values: Sequence[str]) -> list[str]:
    """Find the values that the two servers read differently, by bisection."""
    text = _text(values)
    theirs, ours = _theirs(command, path, text), _ours(text)
    if theirs and theirs == ours:
        return []
    if len(values) == 1:
        return list(values) if ours not in (theirs, "refused") else []
    middle = len(values) // 2
    return [
        *_different(command, path, values[:middle]),
        *_different(command, path, values[middle:]),
    ]


@pytest.mark.thorough
def test_values_that_begin_like_numbers_are_read_alike(command: str, tmp_path: Path) -> None:
    source = random.Random(2153)
    values = [_made_up(source) for _ in range(rounds(300, 3000))]
    different: list[str] = []
    for start in range(0, len(values), 100):
        different += _different(command, tmp_path / "s.conf", values[start : start + 100])
    assert different == []


def test_comparison_finds_a_difference(command: str, tmp_path: Path) -> None:
    # for nats-server, the bracket is a part of the text; for this server, the end of the array
    values = ["12", "[1]", "4e2abc"]
    assert _different(command, tmp_path / "s.conf", values) == ["[1]"]
