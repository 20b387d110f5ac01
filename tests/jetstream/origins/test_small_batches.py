"""The messages that many sources bring in one turn are committed together."""

from __future__ import annotations

import pytest

from pubsub.jetstream.origins import reader
from tests.jetstream.origins.worlds import add, messages, wait
from tests.jetstream.world import World


@pytest.mark.parametrize("together", [True, False])
def test_commits_do_not_grow_with_the_sources(
    together: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not together:
        monkeypatch.setattr(reader, "_LARGE", 1)
    world, names = World(), [f"O{number}" for number in range(20)]
    for name in names:
        world.stream(name)
    add(world, sources=[{"name": name} for name in names])
    wait(world, 1)
    commits = world.jetstream.accounts["A"].streams["M"].stream.context.commits
    before = commits.begun
    for name in names:
        world.client().publish(b"%b.a" % name.encode(), b"x")
    world.advance()
    assert (commits.begun - before < 10) == together
    assert sorted(each.subject for each in messages(world)) == sorted(f"{n}.a" for n in names)
