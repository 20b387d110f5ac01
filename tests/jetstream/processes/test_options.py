"""Each option of the ``jetstream`` block has an effect, or is refused."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

import pytest

from pubsub.config.blocks.jetstream.rows import ROWS, WITHOUT_EFFECT
from tests.jetstream.processes.clients import Client, Site, code
from tests.support.patience import wait_for

SECOND = 10**9


def _fill(client: Client, storage: str) -> list[int]:
    refused = client.create(storage=storage, max_bytes=1001)
    client.create(storage=storage)
    return [refused, *(code(client.request("S", "x" * 600)) for _ in range(2))]


def _batch(client: Client, name: str, number: int, stream: str = "S") -> int:
    client.create(stream, allow_atomic=True)
    headers = [f"Nats-Batch-Id: {name}", f"Nats-Batch-Sequence: {number}"]
    return code(client.request(stream, "", headers))


def _abandoned(client: Client) -> int:
    client.sync("SUB $JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.S 1")
    _batch(client, "a", 1)
    wait_for(lambda: client.sync() or client.messages, "the advisory")
    return _batch(client, "a", 2)


class Effect(NamedTuple):
    """The value of an option, requests, and their results."""

    value: str
    requests: Callable[[Client], Any]
    results: Any


EFFECTS = {
    "max_memory_store": Effect("1000", lambda c: _fill(c, "memory"), [10028, 0, 10023]),
    "max_file_store": Effect("1000", lambda c: _fill(c, "file"), [10047, 0, 10023]),
    "limits.max_ack_pending": Effect(
        "5", lambda c: [c.create(), *(c.consumer(max_ack_pending=n) for n in (6, 5))], [0, 10121, 0]
    ),
    "limits.max_request_batch": Effect(
        "5", lambda c: [c.create(), *(c.consumer(max_batch=n) for n in (6, 5))], [0, 10125, 0]
    ),
    "limits.duplicate_window": Effect(
        '"5s"', lambda c: [c.create(duplicate_window=n * SECOND) for n in (6, 5)], [10052, 0]
    ),
    "limits.default_max_consumers": Effect(
        "1", lambda c: [c.create(), *map(c.consumer, "ab")], [0, 0, 10026]
    ),
    "limits.batch.max_inflight_per_stream": Effect(
        "1", lambda c: [_batch(c, "a", 1), _batch(c, "b", 1), _batch(c, "c", 1, "T")], [0, 10210, 0]
    ),
    "limits.batch.max_inflight_total": Effect(
        "1", lambda c: [_batch(c, "a", 1), _batch(c, "b", 1, "T")], [0, 10210]
    ),
    "limits.batch.max_msgs": Effect("1", lambda c: [_batch(c, "a", n) for n in (1, 2)], [0, 10199]),
    "limits.batch.timeout": Effect('"50ms"', _abandoned, 10176),
}
#: options that the tests below, or those of stores, backups, clusters and leaf nodes, use
ELSEWHERE = {
    "limits.max_consumers_per_user", "limits.max_waiting_per_user",
    "limits.batch.max_inflight_per_user",
    "enabled", "strict", "domain", "store_dir", "sync_interval", "backend", "backend_options",
    "archive", "backup_format", "encryption_key", "prev_encryption_key", "key_source", "cipher",
    "limits", "limits.max_ha_assets", "unique_tag", "extension_hint", "max_buffered_size",
    "balance_leaders", "request_queue_limit", "info_queue_limit", "election_timeout",
}  # fmt: skip


def test_each_accepted_option_is_listed() -> None:
    paths = {row.path.partition(".")[2] for row in ROWS if not row.unsupported} - {""}
    plugins = {path for path in paths if path.startswith(("archive.", "key_source."))}
    assert paths - plugins == {*EFFECTS, *ELSEWHERE, *WITHOUT_EFFECT, "limits.batch"}


def _written(path: str, value: str) -> str:
    head, _, rest = path.partition(".")
    return f"{head} {{ {_written(rest, value)} }}" if rest else f"{head}: {value}"


@pytest.mark.parametrize("restart", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_limits_apply_after_a_reload_and_at_the_start(site: Site, restart: bool) -> None:
    server = site.start("a", "native", site.jetstream())
    found = {}
    for path, effect in EFFECTS.items():
        more = _written(path, effect.value)
        server.reload(f"server_name: a\nhttp: '127.0.0.1:-1'\n{site.jetstream(more=more)}")
        if restart:
            server.restart()
        client = site.client()
        found[path] = effect.requests(client)
        for name in "ST":
            client.api(f"STREAM.DELETE.{name}")
    assert found == {path: effect.results for path, effect in EFFECTS.items()}


@pytest.mark.parametrize(("strict", "result"), [("true", 10025), ("false", 0)])
def test_strict_refuses_unknown_fields(site: Site, strict: str, result: int) -> None:
    site.start("a", "native", site.jetstream(more=f"strict: {strict}, domain: hub"))
    assert (
        code(site.client().request("$JS.hub.API.STREAM.CREATE.S", '{"name":"S","x":1}')) == result
    )


def test_options_that_tune_nats_server_are_logged_once(site: Site) -> None:
    more = "\n".join(f"{name}: 1000" for name in WITHOUT_EFFECT).replace("sync: 1000", "sync: true")
    server = site.start("a", "native", site.jetstream(more=more))
    assert [server.log.count(f"{name} has no effect") for name in WITHOUT_EFFECT] == [1] * 6
    site.reload("a", "max_buffered_msgs: 1000", "max_buffered_msgs: 2000")
    assert site.client().create() == 0
