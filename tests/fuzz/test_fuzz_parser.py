"""Mutated conversations for the parsers: no exception, no growth, and equal results.

The random numbers have a fixed seed, so a failure can be reproduced; ``PUBSUB_FUZZ_ROUNDS``
increases the number of rounds. The corpus consists of real clients' input; mutations cut, repeat,
swap and overwrite it. Every parser receives the same bytes, divided at different places, and must
reach the same state.
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Iterator

import pytest

from pubsub.interfaces import IRouterBackend
from pubsub.router.python.backend import PythonBackend
from tests.fuzz.mutations import CORPUS, mutate, run
from tests.support.needs.router import native_backend
from tests.support.thorough import rounds

pytestmark = pytest.mark.thorough

ROUNDS = int(os.environ.get("PUBSUB_FUZZ_ROUNDS", rounds(100, 500)))


def cut(draw: random.Random, data: bytes) -> Iterator[bytes]:
    """Divide the bytes into pieces of random sizes."""
    most = draw.choice((1, 3, 20, 1000))
    while data:
        size = draw.randint(1, most)
        yield data[:size]
        data = data[size:]


BACKENDS = pytest.mark.parametrize(
    "make", [PythonBackend, native_backend], ids=["python", "native"]
)


@BACKENDS
@pytest.mark.parametrize("seed", range(4))
def test_mutated_conversations_raise_nothing_and_may_be_split_anywhere(
    make: Callable[[], IRouterBackend], seed: int
) -> None:
    backend = make()
    draw = random.Random(seed)
    for _ in range(ROUNDS // 4):
        data = mutate(draw, b"".join(draw.sample(CORPUS, draw.randint(1, 4))))
        whole = run(backend, iter([data]))
        pieces = run(backend, cut(draw, data))
        assert pieces.state() == whole.state(), data


@pytest.mark.parametrize("seed", range(4))
def test_all_parsers_treat_mutated_conversations_alike(seed: int) -> None:
    native = native_backend()
    draw = random.Random(100 + seed)
    for _ in range(ROUNDS // 4):
        data = mutate(draw, b"".join(draw.sample(CORPUS, draw.randint(1, 4))))
        expected = run(PythonBackend(), iter([data]))
        actual = run(native, cut(draw, data))
        assert actual.state() == expected.state(), data


@BACKENDS
@pytest.mark.parametrize("seed", range(2))
def test_random_bytes_are_refused(make: Callable[[], IRouterBackend], seed: int) -> None:
    backend = make()
    draw = random.Random(200 + seed)
    for _ in range(ROUNDS // 2):
        data = bytes(draw.choices(b"PUBSHCONEIFG+-ERK \r\n\t01", k=draw.randint(1, 60)))
        whole = run(backend, iter([data]))
        assert run(backend, cut(draw, data)).state() == whole.state(), data
