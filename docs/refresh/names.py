"""The classes and functions that have a section in the pages of the Python API."""

from __future__ import annotations

import re
from itertools import groupby
from pathlib import Path

__all__ = ["api_index"]

_DOCS = Path(__file__).resolve().parents[1]
_GENERATED = re.compile(r"^\.\. generated: (?:sections|interfaces) .*?^\.\. end of", re.M | re.S)
_HEADING = re.compile(r"^(\w+)\n~+$", re.MULTILINE)


def documented() -> dict[str, str]:
    """By name, the page with its section, relative to ``docs/`` and without a suffix."""
    pages = [_DOCS / "howto" / "embed.rst", *sorted((_DOCS / "reference").rglob("*.rst"))]
    return {
        name: page.relative_to(_DOCS).with_suffix("").as_posix()
        for page in pages
        for region in _GENERATED.findall(page.read_text(encoding="utf-8"))
        for name in _HEADING.findall(region)
    }


def _sorted_as(name: str) -> str:
    """Most names are interfaces, so their ``I`` does not count."""
    return re.sub(r"^I(?=[A-Z][a-z])", "", name).upper()


def api_index() -> list[str]:
    """A link to each name, for a page in ``docs/reference``."""
    pages, lines = documented(), []
    for letter, names in groupby(sorted(pages, key=_sorted_as), lambda name: _sorted_as(name)[0]):
        links = (f"   `{name} <../{pages[name]}.rst#{_anchor(name)}>`__" for name in names)
        lines += [letter, ",\n".join(links).replace("../reference/", ""), ""]
    return lines


def _anchor(name: str) -> str:
    return name.lower().replace("_", "-")
