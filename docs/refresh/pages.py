"""Fills in the parts of a page that come from the code. Comments mark them.

The block below this comment is a copy of a file::

    .. copy of examples/server.conf
    .. code-block:: text

``FILE:NAME`` selects a class or a function; ``from "TEXT"`` and ``before "TEXT"`` after the file
select the lines from, and before, the first one with that text.

The lines between these comments are the result of a function in ``GENERATED``, for the words after
its name::

    .. generated: sections pubsub.embed

    .. end of generated
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable
from pathlib import Path
from textwrap import indent

from docs.refresh import classes, names, tables
from pubsub.config.reference import options_page

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = sorted(page for page in DOCS.rglob("*.rst") if "_build" not in page.parts)

GENERATED: dict[str, Callable[..., list[str]]] = {
    name: getattr(module, name) for module in (classes, names, tables) for name in module.__all__
}

COPY = re.compile(
    r"^(?P<head>(?P<margin> *)\.\. copy of (?P<path>[^\s:]+)(?::(?P<name>\w+))?"
    r'(?: from "(?P<first>[^"]+)")?(?: before "(?P<end>[^"]+)")?\n'
    r"(?P=margin)\.\. code-block:: \w+\n)(?:\n*(?P=margin)   .*\n)*",
    re.MULTILINE,
)
_REGION = re.compile(r"^(\.\. generated: ([^\n]+)\n).*?^(\.\. end of generated)$", re.M | re.S)


def _copy(found: re.Match[str]) -> str:
    text = (ROOT / found["path"]).read_text(encoding="utf-8")
    lines = text.splitlines()
    if found["name"]:
        (node,) = [n for n in ast.parse(text).body if getattr(n, "name", "") == found["name"]]
        lines = lines[classes.first_line(node) - 1 : node.end_lineno]
    if found["first"]:
        lines = lines[_index(lines, found["first"]) :]
    if found["end"]:
        lines = lines[: _index(lines, found["end"])]
    body = "\n".join(line.expandtabs().rstrip() for line in lines).strip("\n")
    return f"{found['head']}\n{indent(body, found['margin'] + '   ')}\n"


def _index(lines: list[str], text: str) -> int:
    for number, line in enumerate(lines):
        if text in line:
            return number
    raise ValueError(f"no line contains {text!r}")


def _region(found: re.Match[str]) -> str:
    name, *arguments = found[2].split()
    body = "\n".join(GENERATED[name](*arguments)).strip("\n")
    return f"{found[1]}\n{body}\n\n{found[3]}"


def fill(text: str) -> str:
    """Return the text with current copies and generated parts.

    :raises ValueError: a comment is malformed, so that its part would never be refreshed.
    """
    for pattern, start, replace in ((COPY, "copy of", _copy), (_REGION, "generated:", _region)):
        expected = len(re.findall(rf"(?m)^ *\.\. {start}", text))
        text, count = pattern.subn(replace, text)
        if count != expected:
            raise ValueError(f"{expected - count} of the comments '.. {start}' are malformed")
    return text


def refreshed(page: Path) -> str:
    """Return the text that a page should have."""
    if page == DOCS / "reference" / "options.rst":
        return options_page()
    return fill(page.read_text(encoding="utf-8"))
