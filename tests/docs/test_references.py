"""Paths in the documentation exist, and so do the names in ``FILE:NAME``."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.docs.pages import PAGES
from tests.support.paths import ROOT

#: ``pubsub/server.py`` or ``pubsub/server.py:PubSubServer.open`` in backticks
_REFERENCE = re.compile(
    r"`((?:pubsub|tests|docs|examples|bench|twisted|newsfragments)/[\w./-]*)(?::([\w.]+))?`"
)
#: directories that programs create
_GENERATED = ("bench/build/",)
#: a function, a class or a constant of an enum in Cython
_CYTHON = r"^(?:cdef |cpdef |def |class )[^=\n]*\b{0}\b[(:]|^    {0}\b(?: =|$)"
#: a method of a class in Cython
_CYTHON_METHOD = r"^cdef class {0}\b.*\n(?:(?: .*)?\n)*?    (?:cdef |cpdef |def )[^=\n]*\b{1}\("


def references(page: Path) -> set[tuple[str, str]]:
    """Path and name, which may be empty."""
    return set(_REFERENCE.findall(page.read_text(encoding="utf-8")))


def defines(body: list[ast.stmt], name: str) -> bool:
    """Whether the code defines ``name``, or ``Class.method``."""
    first, _, rest = name.partition(".")
    for node in body:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and node.name == first:
            return not rest
        if isinstance(node, ast.ClassDef) and node.name == first:
            return not rest or defines(node.body, rest)
        targets = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", None)]
        if any(isinstance(target, ast.Name) and target.id == first for target in targets):
            return not rest
    return False


def missing(path: str, name: str) -> bool:
    """Whether the file, or that name in it, does not exist."""
    if path.startswith(_GENERATED):
        return False
    file = ROOT / path
    if not file.exists():
        return True
    if not name:
        return False
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".py":
        return not defines(ast.parse(text).body, name)
    pattern = _CYTHON_METHOD if "." in name else _CYTHON
    return re.search(pattern.format(*name.split(".")), text, re.MULTILINE) is None


def test_missing_finds_what_does_not_exist() -> None:
    path = "pubsub/server.py"
    assert not missing(path, "PubSubServer.open")
    assert not missing(path, "TICK")
    assert not missing("pubsub/router/native/parser.pyx", "parse")
    assert missing("pubsub/no.py", "")
    assert missing(path, "open")
    assert missing(path, "PubSubServer.no")
    assert missing("pubsub/router/native/parser.pyx", "pars")
    assert not missing("pubsub/router/native/engine.pyx", "NativeLink.read_ready")
    assert missing("pubsub/router/native/engine.pyx", "NativeLink.no")


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_referenced_files_and_names_exist(page: Path) -> None:
    assert [reference for reference in references(page) if missing(*reference)] == []


@pytest.mark.parametrize("page", ["CONTRIBUTING.md", "docs/internals/architecture.rst"])
def test_pages_for_developers_refer_to_code(page: str) -> None:
    """A pattern that finds nothing would make the test above pass."""
    assert len([name for _, name in references(ROOT / page) if name]) > 15
