"""Judges histories of key-value operations with Porcupine, which ``go`` fetches and builds."""

from __future__ import annotations

import atexit
import json
import shutil
import subprocess
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pytest

__all__ = ["Operation", "needs_go", "violation"]

needs_go = pytest.mark.skipif(shutil.which("go") is None, reason="Porcupine needs go")


class Operation(NamedTuple):
    """One request and its answer. Each written value is unique; ``""`` is a key without one.

    :ivar kind: ``get``, ``put``, or ``update``: a write on the condition that the key has the
        revision at which its value was ``expected``.
    :ivar began: when it was sent, on any scale that orders the events of all clients.
    :ivar outcome: ``ok``; ``refused`` if the condition was false; ``unknown`` for a write without
        an answer. Reads without an answer, and requests that reached no stream, are left out.
    :ivar revision: the sequence that was written or read; 0 for a key without a value.
    """

    kind: str
    key: str
    value: str
    began: int
    ended: int
    outcome: str = "ok"
    revision: int = 0
    expected: str = ""


@cache
def _built() -> TemporaryDirectory[str]:
    """The directory with the program, which lasts as long as this process."""
    directory = TemporaryDirectory(prefix="pubsub-porcupine-")
    atexit.register(directory.cleanup)
    command = ["go", "build", "-buildvcs=false", "-o", f"{directory.name}/checker", "."]
    subprocess.run(command, cwd=Path(__file__).parent, check=True)
    return directory


def violation(history: Iterable[Operation]) -> str:
    """Return the history of a key that is not linearizable; ``""`` if all are. Logs truncate it, so
    the operation at fault comes first, and again last with its context.

    :raises TimeoutError: too many writes without an answer left Porcupine undecided.
    """
    operations = sorted(history, key=lambda each: each.began)
    done = subprocess.run(
        [Path(_built().name, "checker")],
        input=json.dumps([each._asdict() for each in operations]),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    verdict, _, index = done.stdout.strip().partition(" ")
    if verdict == "unknown":
        raise TimeoutError("Porcupine could not decide in time")
    if verdict == "ok":
        return ""
    misfit = operations[int(index)]
    of_key = [each for each in operations if each.key == misfit.key]
    at, values = of_key.index(misfit), (misfit.value, misfit.expected)
    context = [
        each
        for place, each in enumerate(of_key)
        if abs(place - at) <= 6 or (each.kind != "get" and each.value in values)
    ]
    title = (f"key {misfit.key} is not linearizable at", *misfit)
    rows = [title, Operation._fields, *of_key, title, *context]
    return "\n".join(" ".join(map(str, row)) for row in rows)
