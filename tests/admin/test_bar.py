"""The progress bar."""

import io
import os
import struct
import sys

import pytest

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


@pytest.mark.parametrize(("size", "width"), [((0, 0), 79), ((24, 120), 119)])
def test_the_bar_fits_a_real_terminal_also_without_a_size(monkeypatch, size, width):
    fcntl, termios = pytest.importorskip("fcntl"), pytest.importorskip("termios")
    screen, device = os.openpty()
    with open(screen, "rb", buffering=0) as reader, open(device, "w", encoding="utf-8") as output:
        fcntl.ioctl(device, termios.TIOCSWINSZ, struct.pack("4H", *size, 0, 0))
        monkeypatch.setattr(sys, "stderr", output)
        with progress_bar("ORDERS", 100):
            print("\r", file=output, flush=True)
        line = reader.readline().decode().split("\r")[1]
    assert (line[:12], len(line)) == ("ORDERS:   0%", width)
