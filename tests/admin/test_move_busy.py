"""``pubsub-admin move`` while a bucket is written: its copy has every key."""

from __future__ import annotations

import pytest

from pubsub.admin.move import command, side, update
from tests.admin.moving import lines_with, move, site, start  # noqa: F401

_KEYS = 400


def put(client, keys, size=1):
    client.sync(*(f"PUB k.{key} {size}\r\n{'v' * size}" for key in keys))
    assert client.request("k.0", "1")["seq"]


def keys(client):
    return client.api("STREAM.INFO.S")["state"]["num_subjects"]


def create(client):
    assert not client.create(subjects=["k.*"], max_msgs_per_subject=1)


@pytest.mark.parametrize(
    ("kind", "knows_end"),
    [
        pytest.param("native", True, marks=pytest.mark.slow),
        pytest.param("newer", True, marks=pytest.mark.interop),
        pytest.param("newer", False, marks=pytest.mark.interop, id="control"),
    ],
)
def test_a_first_copy_has_every_key(site, move, monkeypatch, kind, knows_end):  # noqa: F811
    """So much is overwritten that the snapshot goes beyond its announced end."""
    source, target = start(site, old="native", new=kind)
    create(source)
    put(source, range(_KEYS), 40_000)
    feed, fed = command.ArchiveEnd.feed, []

    def overwrite(self, chunk):
        if not fed:
            put(source, range(_KEYS), 100)
        fed.append(knows_end and feed(self, chunk))

    with monkeypatch.context() as patch:
        patch.setattr(side, "_WINDOW", 1)
        patch.setattr(command.ArchiveEnd, "feed", overwrite)
        status, output = move("old", "new", "--yes")
    assert (status, keys(target), target.stored()) == (1 - knows_end, _KEYS, _KEYS), output
    put(source, range(_KEYS))
    status, output = move("old", "new", "--yes")
    assert (status, lines_with(output, "leave out")) == ((0, []) if knows_end else (1, ["S"]))


@pytest.mark.slow
def test_an_update_has_every_key_or_says_so(site, move, monkeypatch):  # noqa: F811
    source, target = start(site, old="native", new="native")
    create(source)
    put(source, range(_KEYS))
    assert move("old", "new", "--yes")[0] == 0
    messages_at = update.messages_at

    def run(busy_rounds):
        rounds = iter(range(busy_rounds))

        def overwrite(*arguments):
            if next(rounds, None) is not None:
                put(source, range(50))
            return messages_at(*arguments)

        put(source, range(100))
        with monkeypatch.context() as patch:
            patch.setattr(update, "messages_at", overwrite)
            patch.setattr(update, "_ROUNDS", 5)
            status, output = move("old", "new", "--yes")
        assert lines_with(output, "update") == ["S"]
        return status, keys(target), "may lack keys" in output

    assert run(3) == (0, _KEYS, False)
    # the control: the writer is always faster
    assert run(100) == (1, _KEYS - 50, True)
    assert run(0) == (0, _KEYS, False)
