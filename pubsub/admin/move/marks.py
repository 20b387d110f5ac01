"""The *mark* of a copy, which says what it was made from. No other stream is ever replaced.

It is in the metadata of the copy, where pubsub ignores it. nats-server would take it for a part of
the configuration, and reject an application that creates its streams at each start. So the mark of
a finished copy there moves to a file. Without that file, the copy counts as a foreign stream.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from pubsub.values.digests import short_hash
from pubsub.values.marks import MOVE_MARK

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields

__all__ = ["CopyMark", "load_mark", "read_mark", "save_mark"]


class CopyMark(NamedTuple):
    """The original of a copy, and the state in which the last run has left the copy."""

    created: str
    last_seq: int
    #: digests of the names of the original's consumers, and of all its configurations
    consumers: str
    #: empty during an update; the server reads that, see ``values/marks.py``
    configs: str
    #: whether the messages of both were compared
    is_compared: bool = False
    #: :attr:`DescribedStream.settings` and ``deliveries`` of the copy; empty while it is changed
    settings: str = ""
    deliveries: int = 0
    #: why only a whole copy will do
    fault: str = ""

    def added_to(self, config: Fields) -> Fields:
        """The configuration with this mark in place of an earlier one."""
        return config | {"metadata": (config.get("metadata") or {}) | {MOVE_MARK: json.dumps(self)}}


def read_mark(text: str) -> CopyMark | None:
    """``None`` if the text is no mark."""
    try:
        mark = CopyMark(*json.loads(text))
    except TypeError, ValueError:
        return None
    return mark if [*map(type, mark)] == [*map(type, CopyMark("", 0, "", ""))] else None


def _path(info: Fields) -> Path:
    home = Path(os.environ.get("XDG_STATE_HOME") or "~/.local/state").expanduser()
    name = short_hash(f"{info['config']['name']} {info['created']}", 16).hex()
    return home / "pubsub-admin" / "move" / name


def load_mark(info: Fields) -> CopyMark | None:
    """The mark in the file for the stream with this info."""
    try:
        return read_mark(_path(info).read_text("ascii", "replace"))
    except OSError, RuntimeError:
        return None


def save_mark(info: Fields, mark: CopyMark) -> str:
    """Write that file; return the error, if any."""
    try:
        (path := _path(info)).parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".new").write_text(json.dumps(mark), "ascii")
        path.with_suffix(".new").replace(path)
    except (OSError, RuntimeError) as error:
        return str(error)
    return ""
