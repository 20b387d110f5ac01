"""The progress bar."""

import io
import sys

from pubsub.admin.bar import progress_bar


class _Terminal(io.StringIO):
    def isatty(self):
        return True


def shown(monkeypatch, output, label):
    monkeypatch.setattr(sys, "stderr", output)
    with progress_bar(label, 4 * 2**20) as bar:
        bar.update(2 * 2**20)
        bar.refresh()
    return output.getvalue()


def test_a_terminal_shows_the_progress_until_the_end(monkeypatch):
    *_, half, erased, rest = shown(monkeypatch, _Terminal(), "ORDERS").split("\r")
    assert half.startswith("ORDERS:  50%|")
    assert "2.00M/4.00M" in half
    assert (erased, rest) == (" " * len(half), "")


def test_nothing_is_written_to_a_file(monkeypatch):
    assert shown(monkeypatch, io.StringIO(), "ORDERS") == ""


def test_label_is_printed_as_text(monkeypatch):
    assert shown(monkeypatch, _Terminal(), "a\x1b[2J").startswith("\ra?[2J:   0%")
