"""The progress bar."""

from __future__ import annotations

import io

from pubsub.admin.bar import ProgressBar


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_a_terminal_shows_the_progress() -> None:
    output, now = _Terminal(), [0.0]
    bar = ProgressBar(output, 4 * 2**20, lambda: now[0])
    bar.label = "ORDERS"
    bar.add(2**20)
    assert output.getvalue() == ""
    now[0] = 2.0
    bar.add(2**20)
    assert output.getvalue() == f"\r\x1b[KORDERS  [{'=' * 15}>{' ' * 14}]  50%  1 MiB/s"
    bar.add(2**20)
    bar.clear()
    assert output.getvalue().endswith("1 MiB/s\r\x1b[K")
    now[0] = 3.0
    # the size of the files is only an estimate
    bar.add(2**30)
    assert "[" + "=" * 30 + "] 100%" in output.getvalue()


def test_nothing_is_written_to_a_file() -> None:
    output, now = io.StringIO(), [0.0]
    bar = ProgressBar(output, 0, lambda: now[0])
    now[0] = 9.0
    bar.add(5)
    bar.clear()
    assert output.getvalue() == ""


def test_label_is_printed_as_text():
    output = _Terminal()
    bar = ProgressBar(output, 1)
    bar.label = "a\x1b[2J"
    bar.show(0.0, "b\x07")
    assert output.getvalue() == f"\r\x1b[Ka?[2J  [>{' ' * 29}]   0%  b?"
