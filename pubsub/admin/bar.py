"""A progress bar on a terminal."""

from __future__ import annotations

from tqdm import tqdm

from pubsub.admin.terminal import printable

__all__ = ["progress_bar"]


def progress_bar(label: str, size: int) -> tqdm:
    """Return a bar for ``size`` bytes of work, which a ``with`` block erases at its end.

    It writes nothing unless the standard error is a terminal.
    """
    return tqdm(
        desc=printable(label),
        total=size,
        unit="B",
        unit_scale=True,
        unit_divisor=1024,
        miniters=0,
        disable=None,
        leave=False,
    )
