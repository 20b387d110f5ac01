"""A reader of the repository sees whole and current pages, with links that work.

GitHub renders reStructuredText with plain docutils, which includes no files and knows no role or
directive of Sphinx.
"""

from __future__ import annotations

import functools
import importlib
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from docutils import nodes
from docutils.core import publish_doctree

from docs.refresh import diagrams
from docs.refresh.names import documented
from docs.refresh.pages import COPY, DOCS, PAGES, ROOT, fill, refreshed
from pubsub import interfaces
from tests.docs.howtos import reachable
from tests.releases.surface import MODULES

_SETTINGS = {
    "file_insertion_enabled": False,
    "raw_enabled": False,
    "syntax_highlight": "none",
    "doctitle_xform": False,
    "halt_level": 5,
    "warning_stream": False,
}
ALL = [*PAGES, ROOT / "NEWS.rst", *sorted((ROOT / "bench").glob("*.rst"))]


def _name(page: Path) -> str:
    return page.relative_to(ROOT).as_posix()


@functools.cache
def _parse(text: str) -> nodes.document:
    return publish_doctree(text, settings_overrides=_SETTINGS)


def _tree(page: Path) -> nodes.document:
    return _parse(page.read_text(encoding="utf-8"))


def _problems(tree: nodes.document) -> list[str]:
    messages = (*tree.parse_messages, *tree.transform_messages)
    return [message.astext() for message in messages if message["level"] > 1]


def _anchors(page: Path) -> set[str]:
    """The anchors of the headings for which GitHub and Sphinx choose the same one."""
    found = set()
    for section in _tree(page).findall(nodes.section):
        on_github = re.sub(r"[^\w -]", "", section[0].astext().lower()).replace(" ", "-")
        found |= {on_github}.intersection(section["ids"])
    return found


def _is_broken(page: Path, link: str) -> bool:
    if re.match(r"\w+:", link):
        return False
    path, _, anchor = link.partition("#")
    target = (page.parent / path).resolve() if path else page
    if path.startswith("/") or not target.exists():
        return True
    # the built manual has its pages, and copies of the files outside docs/ that they link to
    if page in PAGES and target not in PAGES and (target.is_dir() or target.is_relative_to(DOCS)):
        return True
    return bool(anchor) and target.suffix == ".rst" and anchor not in _anchors(target)


@pytest.mark.parametrize("page", ALL, ids=_name)
def test_page_is_whole_without_sphinx(page: Path) -> None:
    assert _problems(_tree(page)) == []


@pytest.mark.parametrize(
    "text",
    [
        ".. literalinclude:: hello.py",
        ".. include:: README.md",
        ".. csv-table::\n   :file: table.csv",
        ".. toctree::\n\n   page",
        ".. code-block:: sh\n   :caption: Start\n\n   true",
        "See :doc:`page`.",
        "See `No such section`_.",
    ],
)
def test_markup_that_a_reader_would_lose_is_found(text: str) -> None:
    assert _problems(_parse(text))


@pytest.mark.parametrize("page", ALL, ids=_name)
def test_links_of_a_page_work(page: Path) -> None:
    links = [each.get("refuri", "") for each in _tree(page).findall(nodes.reference)]
    assert [link for link in links if link and _is_broken(page, link)] == []


@pytest.mark.parametrize("name", ["README.md", "CONTRIBUTING.md", "RELEASING.md", "SECURITY.md"])
def test_links_in_markdown_work(name: str) -> None:
    links = re.findall(r"\]\((\S+?)\)", (ROOT / name).read_text(encoding="utf-8"))
    assert links
    assert [link for link in links if _is_broken(ROOT / name, link)] == []


def test_broken_links_are_found() -> None:
    page = DOCS / "howto" / "hooks.rst"
    for link in ("../topics/clusters.rst#jetstream", "#write-a-hook", "../../examples/hello.py"):
        assert not _is_broken(page, link), link
    for link in ("clusters.rst", "../topics/clusters.rst#no", "#no"):
        assert _is_broken(page, link), link
    for link in ("../../examples/no.py", "../../examples/", "../conf.py"):
        assert _is_broken(page, link), link


def test_built_manual_has_repository_files_release_notes_and_linked_types(tmp_path: Path) -> None:
    pytest.importorskip("sphinx")
    docs, site = tmp_path / "docs", tmp_path / "site"
    (docs / "howto").mkdir(parents=True)
    (tmp_path / "hello.py").write_text("example")
    (tmp_path / "RESULTS.rst").write_text("tables")
    (tmp_path / "NEWS.rst").write_text(
        ".. release notes start\n\n`x <hello.py>`__ `y <docs/howto/a.rst>`__\n"
    )
    (docs / "news.rst").write_text((DOCS / "news.rst").read_text())
    (docs / "index.rst").write_text("Manual\n======\n")
    entries = "* `A <howto/a.rst>`__\n* `B <howto/embed.rst>`__\n* `C <news.rst>`__\n"
    (docs / "contents.rst").write_text(f"Pages\n=====\n\nAll\n---\n\n{entries}")
    (docs / "howto" / "embed.rst").write_text("B\n===\n\n``f(a: ILink, b: Unknown)``\n")
    (docs / "howto" / "a.rst").write_text(
        "A\n===\n\n`x <../../hello.py>`__ `y <../../RESULTS.rst#b>`__ `z <../index.rst#all>`__\n"
    )
    subprocess.run([sys.executable, "-m", "sphinx", "-qW", "-c", DOCS, docs, site], check=True)
    html = (site / "howto" / "a.html").read_text(encoding="utf-8")
    *files, page = re.findall(r'href="([^"]+)">[xyz]</a>', html)
    assert [(site / "howto" / file).read_text() for file in files] == ["example", "tables"]
    assert page == "../index.html#all"
    file, page = re.findall(r'href="([^"]+)">[xy]</a>', (site / "news.html").read_text("utf-8"))
    assert ((site / file).read_text(), page) == ("example", "howto/a.html")
    html = (site / "howto" / "embed.html").read_text(encoding="utf-8")
    assert re.findall(r'href="../reference/([^"]+)"', html) == ["api/routers.html#ilink"]


def test_table_of_contents_lists_every_page() -> None:
    assert reachable() == {*PAGES} - {DOCS / "index.rst", DOCS / "contents.rst"}


@pytest.mark.parametrize("source", diagrams.SOURCES, ids=_name)
def test_diagram_is_current_and_shown(source: Path, tmp_path: Path) -> None:
    assert diagrams.is_current(source), "run python -m docs.refresh"
    assert any(f"diagrams/{source.stem}.svg" in page.read_text("utf-8") for page in PAGES)
    shutil.copy(source.with_suffix(".svg"), tmp_path)
    (tmp_path / source.name).write_text("graph { a -- b }")
    assert not diagrams.is_current(tmp_path / source.name)


@pytest.mark.parametrize("page", PAGES, ids=_name)
def test_long_examples_are_linked_and_not_copied(page: Path) -> None:
    for copy in COPY.finditer(page.read_text(encoding="utf-8")):
        assert len(copy[0].removeprefix(copy["head"]).strip().splitlines()) <= 45, copy["path"]


@pytest.mark.parametrize("page", PAGES, ids=_name)
def test_examples_and_tables_are_current(page: Path) -> None:
    assert page.read_text(encoding="utf-8") == refreshed(page), "run python -m docs.refresh"


def test_stale_parts_are_replaced_and_other_text_stays() -> None:
    head = '1. Step\n\n   .. copy of pubsub/_release.py from "VERSION =" before "#:"\n'
    head += "   .. code-block:: python\n\n"
    tail = "\n   More\n\n.. generated: health_checks\n\n"
    text = fill(f"{head}      old\n\n      older\n{tail}stale\n\n.. end of generated\n\nEnd\n")
    assert re.fullmatch(
        rf'{re.escape(head)}      VERSION = "\S+"\n{re.escape(tail)}'
        r"\.\. list-table::\n(\n?   .+\n)+\n\.\. end of generated\n\nEnd\n",
        text,
    )


@pytest.mark.parametrize("text", [".. copy of setup.py\n\nText\n", ".. generated: flags\n"])
def test_comment_that_would_never_be_refreshed_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="malformed"):
        fill(text)


def test_modules_that_are_called_public_are_those_that_releases_keep() -> None:
    section = _tree(DOCS / "reference" / "interfaces.rst").ids["what-is-public"]
    table = next(section.findall(nodes.tbody))
    named = [each.astext() for each in table.findall(nodes.literal)]
    assert sorted(named) == sorted(MODULES)
    assert all(importlib.import_module(f"pubsub.{name}").__all__ for name in named)


def test_every_public_interface_has_a_section() -> None:
    names = {name.lower() for name in interfaces.__all__ if re.match("I[A-Z][a-z]", name)}
    assert names
    assert names - {*map(str.lower, documented())} == set()


@pytest.mark.parametrize("page", sorted((DOCS / "reference" / "api").iterdir()), ids=_name)
def test_every_member_of_the_plugin_api_is_explained(page: Path) -> None:
    """A member with an explanation is the term of a definition list, and not a paragraph."""
    bare = [
        each.astext()
        for each in _tree(page).findall(nodes.paragraph)
        if [type(child) for child in each] == [nodes.literal]
        and isinstance(each.parent, nodes.section)
        and not each.astext().startswith(f"{each.parent[0].astext()}(")
    ]
    assert bare == []
