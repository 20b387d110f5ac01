"""The work on large streams, on many streams, and on a stream with many sources."""

from __future__ import annotations

import contextlib
import itertools
import time
from typing import Any

from bench.clients import wait_for
from bench.generator import Failure
from bench.growth.consumers import temporary
from bench.growth.site import DELIVERIES, HOUR, Site, expect
from pubsub.wire.s2 import S2Reader

__all__ = [
    "add_many",
    "back_up",
    "delete_inside",
    "fill_ids",
    "fill_log",
    "fill_subjects",
    "filter_from_middle",
    "list_subjects",
    "publish_to_one",
    "restart_ids",
    "restart_log",
    "restart_sources",
    "restore",
    "runs_through_sources",
    "through_sources",
]

#: The subjects of a long stream, in the order in which they repeat.
_LOG = [f"S.a{number % 100}.b{number // 100}" for number in range(1000)]
#: Messages with ids that are sent before the next wait for an acknowledgement.
_WINDOW = 2000
#: Maximum seconds until messages have passed through sources, or for a chunk of a backup.
_PATIENCE = 180.0


def _expect_messages(site: Site, count: int, stream: str = "S") -> None:
    expect(site.state(stream)["messages"], count, "messages")


def fill_log(site: Site) -> float:
    """Store messages of 1,000 subjects."""
    site.add_stream("S")
    subjects = itertools.islice(itertools.cycle(map(str.encode, _LOG)), site.size)
    cost = site.cost(lambda: site.api.store(subjects))
    _expect_messages(site, site.size)
    return cost


def filter_from_middle(site: Site, *, wildcard: bool) -> float:
    """Start a consumer of one subject or of ten near the middle, fetch a message, and end it."""

    def start(turn: int) -> None:
        skipped = site.size // 2 + turn * 7919 % (site.size // 10)
        period = 100 if wildcard else len(_LOG)
        wanted = range(skipped + turn * 37 % min(period, site.size // 10), site.size, period)
        first = _LOG[wanted[0] % len(_LOG)]
        config = {
            "filter_subject": first.rpartition(".")[0] + ".*" if wildcard else first,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": skipped + 1,
        }
        with temporary(site, "S", f"c{turn}", len(wanted), **config):
            expect(site.pull("S", f"c{turn}", 1), first, "first subject")

    return site.cost_of_each(start)


def restart_log(site: Site) -> float:
    """Restart, and count the messages."""
    return site.restart(lambda: _expect_messages(site, site.size))


def delete_inside(site: Site) -> float:
    """Delete every second message of a stream, without overwriting it."""
    site.add_stream("S")
    site.api.store(itertools.repeat(b"S.a", 2 * site.size + 1))
    requests = (
        ("STREAM.MSG.DELETE.S", {"seq": 2 * number + 2, "no_erase": True})
        for number in range(site.size)
    )
    cost = site.cost(lambda: site.request_all(requests))
    _expect_messages(site, site.size + 1)
    return cost


def fill_subjects(site: Site, **config: object) -> float:
    """Store messages, each with its own subject."""
    site.add_stream("S", **config)
    cost = site.cost(lambda: site.api.store(b"S.%d" % number for number in range(site.size)))
    expect(site.state("S")["num_subjects"], site.size, "subjects")
    return cost


def list_subjects(site: Site) -> float:
    """Get all pages of a stream's info with its subjects."""

    def get(_: int) -> None:
        subjects: dict[str, int] = {}
        for _page in range(site.size):
            info = site.api.request("STREAM.INFO.S", subjects_filter=">", offset=len(subjects))
            subjects.update(info["state"]["subjects"])
            if len(subjects) >= info["total"]:
                break
        expect(len(subjects), site.size, "subjects")

    return site.cost_of_each(get)


def _next_message(site: Site) -> Any:
    wait_for([site.reader], lambda: bool(site.reader.messages), _PATIENCE, "no chunk or answer")
    return site.reader.messages.pop(0)


def _snapshot(site: Site, chunks: list[bytes]) -> Any:
    """Add the chunks of a snapshot to a list, and return the answer to its request."""
    answer = site.api.request("STREAM.SNAPSHOT.S", deliver_subject=DELIVERIES)
    while not chunks or chunks[-1]:
        chunk = _next_message(site)
        chunks.append(chunk.payload)
        if chunk.reply:
            site.reader.send(f"PUB {chunk.reply} 0\r\n\r\n".encode())
    return answer


def back_up(site: Site) -> float:
    """Receive a snapshot of the stream that :func:`fill_subjects` has made."""
    chunks: list[bytes] = []
    cost = site.cost(lambda: _snapshot(site, chunks))
    archive = b"".join(S2Reader().feed(b"".join(chunks)))
    expect(b"S.%d" % (site.size - 1) in archive, True, "the last message is in the backup")
    return cost


def restore(site: Site) -> float:
    """Restore the same stream from the server's own snapshot."""
    chunks: list[bytes] = []
    saved = _snapshot(site, chunks)
    site.api.publish(b"", "$JS.API.STREAM.DELETE.S", b"")
    site.api.answer()

    def send() -> None:
        answer = site.api.request("STREAM.RESTORE.S", config=saved["config"], state=saved["state"])
        for chunk in chunks:
            line = f"PUB {answer['deliver_subject']} {DELIVERIES} {len(chunk)}\r\n"
            site.reader.send(line.encode() + chunk + b"\r\n")
            _next_message(site)

    cost = site.cost(send)
    _expect_messages(site, site.size)
    return cost


def _with_id(number: int, reply: str = "") -> bytes:
    headers = f"NATS/1.0\r\nNats-Msg-Id: order-{number:016}\r\n\r\n"
    return f"HPUB S.a {reply} {len(headers)} {len(headers) + 5}\r\n{headers}hello\r\n".encode()


def fill_ids(site: Site) -> float:
    """Store messages with ids, which the stream has to remember."""
    site.add_stream("S", duplicate_window=HOUR)

    def store() -> None:
        for start in range(0, site.size, _WINDOW):
            *numbers, last = range(start, min(start + _WINDOW, site.size))
            site.api.client.send(
                b"".join([*map(_with_id, numbers), _with_id(last, site.api.inbox)])
            )
            site.api.answer()

    cost = site.cost(store)
    _expect_messages(site, site.size)
    return cost


def restart_ids(site: Site) -> float:
    """Restart, and publish a duplicate."""

    def repeat() -> None:
        site.api.client.send(_with_id(site.size // 2, site.api.inbox))
        expect(site.api.answer().get("duplicate"), True, "duplicate")

    return site.restart(repeat)


def _pass_through(site: Site, count: int, run: int = 1) -> None:
    """Publish ``run`` messages to each source in turn, and wait until all have arrived."""
    total = site.state("ALL")["messages"] + count
    site.api.store(b"S%d.a" % (number // run % site.size) for number in range(count))
    end = time.monotonic() + _PATIENCE
    while time.monotonic() < end:
        # asking for the info of a stream with many sources would cost more
        with contextlib.suppress(Failure):
            site.api.request("STREAM.MSG.GET.ALL", seq=total)
            break
        time.sleep(0.05)
    _expect_messages(site, total, "ALL")


def _add_streams(site: Site) -> None:
    names = (f"S{number}" for number in range(site.size))
    site.request_all(
        (f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"]}) for name in names
    )


def through_sources(site: Site) -> float:
    """Publish a fixed number of messages to streams that are the sources of one stream."""
    _add_streams(site)
    site.add_stream("ALL", sources=[{"name": f"S{number}"} for number in range(site.size)])
    _pass_through(site, site.size)
    return site.cost(lambda: _pass_through(site, site.part_of(100_000)))


def runs_through_sources(site: Site) -> float:
    """The same again, in runs: so both sizes need the same number of commits."""
    return site.cost(lambda: _pass_through(site, site.part_of(100_000), run=100))


def restart_sources(site: Site) -> float:
    """Restart, and pass a message through each source."""
    # nats-server 2.15.4 usually resumes its sources within a few seconds, but sometimes after 12
    return site.restart(lambda: _pass_through(site, site.size), peer_seconds=9)


def add_many(site: Site) -> float:
    """Create streams, and store a message in each."""

    def add() -> None:
        _add_streams(site)
        for start in range(0, site.size, 100):
            numbers = range(start, min(start + 100, site.size))
            for number in numbers:
                site.api.publish(b"", f"S{number}.a", b"hello")
            for _ in numbers:
                expect(site.api.answer()["seq"], 1, "sequence")

    cost = site.cost(add)
    expect(site.api.request("INFO")["streams"], site.size, "streams")
    return cost


def publish_to_one(site: Site) -> float:
    """Store one message in one of the streams."""

    def publish(turn: int) -> None:
        name = f"S{turn * 7919 % site.size}"
        site.api.publish(b"", f"{name}.a", b"hello")
        expect(site.api.answer()["stream"], name, "stream")

    return site.cost_of_each(publish)
