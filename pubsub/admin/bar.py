"""A progress bar on a terminal."""

from __future__ import annotations

import os
import sys
from contextlib import suppress

from tqdm import tqdm

from pubsub.admin.terminal import printable

__all__ = ["progress_bar"]


def progress_bar(label: str, size: int, layout: str | None = None) -> tqdm:
    """Return a bar for ``size`` bytes of work, which a ``with`` block erases at its end.

    It writes nothing unless the standard error is a terminal.

    :param layout: tqdm's ``bar_format``, for work that is not measured in bytes.
    """
    # tqdm draws nothing on a terminal without a size, such as a serial console.
    columns = lines = 0
    with suppress(OSError, ValueError):
        columns, lines = os.get_terminal_size(sys.stderr.fileno())
    return tqdm(
        desc=printable(label),
        total=size,
        bar_format=layout,
        ncols=(columns or 80) - 1,
        nrows=lines or 24,
        unit="B",
        unit_scale=True,
        unit_divisor=1024,
        miniters=0,
        disable=None,
        leave=False,
    )
