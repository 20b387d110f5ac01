"""The work on a key-value bucket, with the requests that clients send for it."""

from __future__ import annotations

from collections.abc import Iterator

from bench.growth.consumers import temporary
from bench.growth.site import DELIVERIES, HOUR, Site, expect

__all__ = [
    "first_watch",
    "put_keys",
    "purge_by_filter",
    "purge_each",
    "read_keys",
    "restart",
    "start_watch",
    "watch_group",
    "watch_key",
]

_STREAM = "KV_b"
_BUCKET = {
    "subjects": ["$KV.b.>"],
    "max_msgs_per_subject": 1,
    "discard": "new",
    "allow_rollup_hdrs": True,
    "allow_direct": True,
    "deny_delete": True,
}
#: A key is ``gGROUP.kNUMBER``.
_GROUPS = 100
#: Sets of further keys, ``oldSET.kNUMBER``, are spread over the whole stream: one for each round
#: of the two rows that purge.
_SETS, _SET_SIZE = 10, 1000
_PURGE = b"NATS/1.0\r\nKV-Operation: PURGE\r\nNats-Rollup: sub\r\n\r\n"


def _key(number: int) -> str:
    return f"$KV.b.g{number % _GROUPS}.k{number}"


def _count(site: Site) -> int:
    return site.size + _SETS * site.part_of(_SET_SIZE)


def _expect_all(site: Site) -> None:
    expect(site.state(_STREAM)["messages"], _count(site), "keys")


def put_keys(site: Site) -> float:
    """Create the bucket, and put each key once."""
    parts = site.part_of(_SET_SIZE)

    def subjects() -> Iterator[bytes]:
        for part in range(parts):
            numbers = range(site.size * part // parts, site.size * (part + 1) // parts)
            yield from (_key(number).encode() for number in numbers)
            yield from (b"$KV.b.old%d.k%d" % (number, part) for number in range(_SETS))

    site.add_stream(_STREAM, **_BUCKET)
    cost = site.cost(lambda: site.api.store(subjects()))
    _expect_all(site)
    return cost


def start_watch(site: Site) -> float:
    """Start a watch of all keys, fetch the first one, and end it."""

    def start(turn: int) -> None:
        config = {"filter_subject": "$KV.b.>", "deliver_policy": "last_per_subject"}
        with temporary(site, _STREAM, f"w{turn}", _count(site), **config):
            expect(site.pull(_STREAM, f"w{turn}", 1), _key(0), "first key")

    return site.cost_of_each(start)


def read_keys(site: Site) -> float:
    """Fetch the first keys of a list of all keys, which has been started."""
    name, count = f"w{next(site.turns)}", site.part_of(20_000)
    config = {"filter_subject": "$KV.b.>", "deliver_policy": "last_per_subject"}
    with temporary(site, _STREAM, name, _count(site), headers_only=True, **config):
        site.pull(_STREAM, name, 1)
        return site.cost(lambda: site.pull(_STREAM, name, count))


def _watch(site: Site, turn: int, keys: str, count: int) -> str:
    """Receive the current values as clients do, and return the last key."""
    config = {
        "filter_subject": f"$KV.b.{keys}",
        "deliver_policy": "last_per_subject",
        "deliver_subject": DELIVERIES,
        "flow_control": True,
        "idle_heartbeat": HOUR,
    }
    with temporary(site, _STREAM, f"w{turn}", count, **config):
        return site.receive(count)


def _watch_key(site: Site, turn: int) -> None:
    # the lower numbers are in the sets, too
    lowest = site.part_of(_SET_SIZE)
    number = lowest + turn * 7919 % (site.size - lowest)
    expect(_watch(site, turn, f"*.k{number}", 1), _key(number), "watched key")


def watch_key(site: Site) -> float:
    """Watch one key by a wildcard."""
    return site.cost_of_each(lambda turn: _watch_key(site, turn))


def watch_group(site: Site) -> float:
    """Watch the keys of one group."""

    def watch(turn: int) -> None:
        numbers = range(turn % _GROUPS, site.size, _GROUPS)
        last = _watch(site, turn, f"g{turn % _GROUPS}.>", len(numbers))
        expect(last, _key(numbers[-1]), "last key")

    return site.cost_of_each(watch)


def restart(site: Site) -> float:
    """Restart, and get a key."""

    def get() -> None:
        found = site.api.request(f"STREAM.MSG.GET.{_STREAM}", last_by_subj=_key(0))
        expect(found["message"]["seq"], 1, "revision")
        _expect_all(site)

    return site.restart(get)


def first_watch(site: Site) -> float:
    """Restart, and watch one key. This includes the indexes that a server builds on demand."""
    return site.restart(lambda: _watch_key(site, next(site.turns)))


def _next_set(site: Site) -> tuple[str, list[bytes]]:
    """Return the prefix and the keys of the set that was changed longest ago."""
    request = f"STREAM.MSG.GET.{_STREAM}"
    oldest = site.api.request(request, next_by_subj="$KV.b.*.k0", seq=2)["message"]["subject"]
    prefix = oldest.removesuffix(".k0")
    return prefix, [f"{prefix}.k{number}".encode() for number in range(site.part_of(_SET_SIZE))]


def purge_by_filter(site: Site) -> float:
    """Remove a set of keys with one request, and put them again."""
    prefix, keys = _next_set(site)

    def purge() -> None:
        answer = site.api.request(f"STREAM.PURGE.{_STREAM}", filter=f"{prefix}.>")
        expect(answer["purged"], len(keys), "purged")

    cost = site.cost(purge)
    site.api.store(keys)
    return cost


def purge_each(site: Site) -> float:
    """Replace each key of a set by a marker, as ``purge`` of a client does."""
    _, keys = _next_set(site)
    last = site.state(_STREAM)["last_seq"]
    size = len(_PURGE)
    lines = b"".join(b"HPUB %b %d %d\r\n%b\r\n" % (key, size, size, _PURGE) for key in keys)

    def purge() -> None:
        site.api.publish(lines, _key(site.size - 1))
        expect(site.api.answer()["seq"], last + len(keys) + 1, "last sequence")

    cost = site.cost(purge)
    _expect_all(site)
    return cost
