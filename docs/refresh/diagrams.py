"""Renders ``docs/diagrams/NAME.dot`` as ``NAME.svg``, with Graphviz.

The pictures are committed, so that a reader of the repository sees them. Each one ends with a
digest of its source, so only the author of a change needs Graphviz.
"""

from __future__ import annotations

import hashlib
import subprocess
from pathlib import Path

SOURCES = sorted((Path(__file__).resolve().parents[1] / "diagrams").glob("*.dot"))

#: The background keeps the lines visible on a dark page.
_STYLE = (
    "-Gbgcolor=white -Gpad=0.2 -Gfontname=Helvetica -Gfontsize=12 -Gcolor=#b8c0cc"
    " -Nfontname=Helvetica -Nfontsize=12 -Nshape=box -Nstyle=rounded,filled"
    " -Nfillcolor=#e3ecff -Ncolor=#2757dd -Efontname=Helvetica -Efontsize=11 -Ecolor=#555555"
)


def _stamp(source: Path) -> str:
    digest = hashlib.sha256((_STYLE + source.read_text(encoding="utf-8")).encode()).hexdigest()
    return f"<!-- {source.name} {digest[:16]} -->\n"


def is_current(source: Path) -> bool:
    """Whether the picture shows this source."""
    picture = source.with_suffix(".svg")
    return picture.exists() and picture.read_text(encoding="utf-8").endswith(_stamp(source))


def render(source: Path) -> None:
    """Write the picture of a source."""
    command = ["dot", "-Tsvg", *_STYLE.split(), str(source)]
    try:
        picture = subprocess.check_output(command, encoding="utf-8")
    except FileNotFoundError:
        raise SystemExit(f"{source.name} has changed: install Graphviz to render it") from None
    source.with_suffix(".svg").write_text(picture + _stamp(source), encoding="utf-8")
