"""``python -m bench.growth``: measures what operations cost at one size and at ten times that."""

from __future__ import annotations

import argparse
import compileall
import dataclasses
import sys
from collections.abc import Sequence
from pathlib import Path

import pubsub
from bench import plots
from bench.generator import Failure
from bench.growth import picture
from bench.growth.report import render, results
from bench.growth.rows import ROWS, Content, Row
from bench.growth.site import Site
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "main"]

_TITLE = "Growth"
#: With a larger divisor, a bucket has fewer keys than groups.
_MOST_SCALE = 1000
#: nats-server 2.15.4 copies messages of its 200 sources twice after about one restart in three.
_PEER_ATTEMPTS = 8


class _Sites:
    """The filled servers of one content: one for each program and size."""

    def __init__(self, scale: int) -> None:
        self._scale = scale
        self._content: Content | None = None
        self._sites: dict[tuple[Server, int], Site] = {}

    def measure(self, row: Row, server: Server) -> dict[str, float]:
        """Return the figure and the count (``n``) of each size."""
        if row.content is not self._content:
            self.close()
            self._content = row.content
        figures: dict[str, float] = {}
        for name, size in row.content.sizes(self._scale).items():
            figures[name] = self._figure(row, server, size)
            figures[f"n {name}"] = size
        return figures

    def _figure(self, row: Row, server: Server, size: int) -> float:
        for _ in range(_PEER_ATTEMPTS - 1 if row.fills and not server.ours else 0):
            try:
                return self._attempt(row, server, size)
            except Failure as error:
                print(f"repeated: {row.name} on {server.label}: {error}", file=sys.stderr)
        return self._attempt(row, server, size)

    def _attempt(self, row: Row, server: Server, size: int) -> float:
        if row.fills:
            self._drop(server, size)
        try:
            return row.measure(self._site(row.content, server, size))
        except BaseException:
            # its state is unknown, so the next row fills a new one
            self._drop(server, size)
            raise

    def _drop(self, server: Server, size: int) -> None:
        if site := self._sites.pop((server, size), None):
            site.close()

    def _site(self, content: Content, server: Server, size: int) -> Site:
        if (server, size) not in self._sites:
            options = "" if server.ours else content.peer_options
            site = self._sites[server, size] = Site(server, size, self._scale, options)
            site.filling = content.fill(site)
            site.filled_memory = site.memory()
        return self._sites[server, size]

    def close(self) -> None:
        """End the servers, and remove their stores."""
        while self._sites:
            self._sites.popitem()[1].close()


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.growth",
        description="Measure the CPU time and memory of JetStream at two sizes.",
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    names = [row.name for row in ROWS]
    add("--rows", metavar="NAME", nargs="+", choices=names, default=names, help="see --list")
    add("--scale", type=int, metavar="N", default=1, help="divide all numbers by N")
    add("--list", action="store_true", help="list the rows and exit")
    add("--picture", metavar="FILE", type=Path, help="draw a picture, as PNG")
    options = parser.parse_args(argv)
    if not 1 <= options.scale <= _MOST_SCALE:
        parser.error(f"--scale must be between 1 and {_MOST_SCALE}")
    if options.publish and (options.scale != 1 or options.rows != names):
        parser.error("--publish needs all rows at their full sizes; --again replaces single rows")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    rows = {row.name: row for row in ROWS if row.name in options.rows}
    servers = chosen_servers(options)
    if len(servers) > 2:
        raise ValueError("the table needs one peer, not several")
    # As pip does. With PYTHONDONTWRITEBYTECODE, each restart would compile the edited modules.
    compileall.compile_dir(Path(pubsub.__file__).parent, quiet=2)
    sites = _Sites(options.scale)
    plan = plan_for(list(rows), servers, lambda name, server: sites.measure(rows[name], server))
    most_rounds = {name: row.rounds for name, row in rows.items() if row.rounds}
    return dataclasses.replace(plan, most_rounds=most_rounds, close=sites.close)


def _draw(found: Rounds, options: argparse.Namespace) -> None:
    path = options.picture
    if path and found.rows() and plots.can_draw():
        picture.save(results(found), list(found.labels.values()), path)
        print(f"saved as {path}", file=sys.stderr)


BENCHMARK = Benchmark("growth", _plan, lambda found: {_TITLE: render(found)}, _draw)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    options = _arguments(argv)
    if options.list:
        for row in ROWS:
            print(f"{row.name}: {row.content.noun}: {row.title}")
        return 0
    return BENCHMARK.run(options, argv)


if __name__ == "__main__":
    sys.exit(main())
