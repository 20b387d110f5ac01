from __future__ import annotations

import io

from bench.progress import Progress, remaining, row_line
from bench.results import Results
from bench.rows import select
from tests.bench.made_up import PEER, with_mixed

ROW = select(["flow-1-1-128"])[0]


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_remaining_time_is_estimated_from_the_past() -> None:
    assert remaining(0, 10, 0.0) == "?"
    assert remaining(5, 10, 30.0) == "30 s"
    assert remaining(1, 11, 25.0) == "4 min 10 s"


def test_row_line_shows_medians_failures_and_missing_runs(results: Results) -> None:
    results.failures["flow-1-1-128"] = {PEER.key: "lost"}
    del results.runs["flow-1-1-128"]["python"]
    assert row_line(results, ROW) == (
        "pubsub native 6.00 M/s | pubsub python … | nats-server 2.9.10 FAILED"
    )


def test_terminal_shows_every_run(results: Results) -> None:
    stream = Terminal()
    Progress(results, [ROW], 3, stream).run_started(ROW, 0, "native")
    assert "[1/9, ? left] flow-1-1-128, round 1: pubsub native 6.00 M/s" in stream.getvalue()


def test_log_file_has_one_line_for_each_complete_row(results: Results) -> None:
    stream = io.StringIO()
    progress = Progress(results, [ROW], 3, stream)
    progress.run_started(ROW, 2, "native")
    progress.run_ended(ROW, 2, "native", "")
    assert stream.getvalue().startswith("1:1, 128 B: pubsub native 6.00 M/s | ")


def test_failure_is_shown_at_once(results: Results) -> None:
    stream = io.StringIO()
    results.runs["flow-1-1-128"]["native"].pop()
    progress = Progress(results, [ROW], 3, stream)
    progress.run_ended(ROW, 1, PEER.key, "round 2: lost")
    assert stream.getvalue() == "FAILED: flow-1-1-128 on nats-server-2.9.10: round 2: lost\n"


def test_mixed_systems_count_only_in_rows_that_measure_them() -> None:
    stream, results = Terminal(), with_mixed()
    routed = select(["routed-1-1"])[0]
    Progress(results, [ROW, routed], 1, stream).run_started(routed, 0, "native")
    assert "[1/7, ? left]" in stream.getvalue()
    assert "native → nats-server 2.9.10 3.00 M/s" in row_line(results, routed)
    assert "→" not in row_line(results, ROW)


def test_backends_left_out_of_a_row_do_not_count(results: Results) -> None:
    assert "python" not in row_line(results, select(["mesh-9"])[0])


def test_peers_do_not_count_in_rows_that_only_this_server_has(results: Results) -> None:
    assert row_line(results, select(["postgresql-1"])[0]) == "pubsub native …"
