"""The pages of the documentation, and the blocks of code in them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent
from typing import NamedTuple

from docs.refresh.pages import COPY
from tests.support.paths import ROOT

EXAMPLES = ROOT / "examples"
PAGES = [
    ROOT / "README.md",
    ROOT / "CONTRIBUTING.md",
    ROOT / "RELEASING.md",
    ROOT / "bench/README.rst",
    *sorted(EXAMPLES.glob("*/README.md")),
    # Sphinx copies linked pages into its output
    *sorted({*ROOT.glob("docs/**/*.rst")} - {*ROOT.glob("docs/_build/**/*.rst")}),
]
#: ```` ```text session ```` in Markdown
_FENCED = re.compile(r"^```(\w+)(?: (\w+))?\n(.*?)^```$", re.MULTILINE | re.DOTALL)
#: ``.. code-block:: text`` with ``:class: session`` in reStructuredText
_DIRECTIVE = re.compile(
    r"^( *)\.\. code-block:: (\w+)\n(?:\1   :class: (\w+)\n)?\n((?:\1   .*\n|\n)+)", re.MULTILINE
)


class Block(NamedTuple):
    """A literal block of a page."""

    page: Path
    line: int
    language: str
    kind: str
    text: str

    def __str__(self) -> str:
        return f"{self.page.relative_to(ROOT).as_posix()}:{self.line}"


def _blocks() -> Iterator[Block]:
    for page in PAGES:
        text = page.read_text(encoding="utf-8")
        markdown = page.suffix == ".md"
        # the files that pages have copies of are tested themselves
        text = COPY.sub(lambda copy: "\n" * copy[0].count("\n"), text)
        for found in (_FENCED if markdown else _DIRECTIVE).finditer(text):
            language, kind, body = found.groups()[-3:]
            line = text.count("\n", 0, found.start()) + 1
            yield Block(page, line, language, kind or "", dedent(body).strip("\n"))


BLOCKS = list(_blocks())
