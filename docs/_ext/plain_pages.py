"""Makes a site of pages in plain reStructuredText, which link to each other by relative paths."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx

_SECTION = re.compile(r"^(.+)\n-{3,}\n", re.MULTILINE)
_ENTRY = re.compile(r"^\* `[^`<]+<([\w/-]+)\.rst>`__", re.MULTILINE)


def add_navigation(app: Sphinx, name: str, source: list[str]) -> None:
    """Turn the list in each section of the table of contents into a group of the sidebar."""
    if name == app.config.root_doc:
        contents = Path(app.srcdir, "contents.rst")
        app.env.note_dependency(str(contents))
        _, *parts = _SECTION.split(contents.read_text(encoding="utf-8"))
        source[0] += "\n.. toctree::\n   :hidden:\n\n   contents\n"
        for title, text in zip(parts[::2], parts[1::2], strict=True):
            entries = "".join(f"   {page}\n" for page in _ENTRY.findall(text))
            source[0] += f"\n.. toctree::\n   :hidden:\n   :caption: {title}\n\n{entries}"


def include_release_notes(app: Sphinx, name: str, source: list[str]) -> None:
    """Replace the page that links to ``NEWS.rst`` by that file, whose paths begin one level up."""
    if name == "news":
        news = Path(app.srcdir).parent / "NEWS.rst"
        app.env.note_dependency(str(news))
        title = "".join(source[0].splitlines(keepends=True)[:2])
        notes = news.read_text(encoding="utf-8").partition("release notes start\n")[2]
        notes = re.sub(r"<(?=[\w./-]+(#[\w-]+)?>`_)", "<../", notes)
        source[0] = title + notes.replace("<../docs/", "<")


def link_repository_files(app: Sphinx, tree: nodes.document) -> None:
    """Turn links to files outside ``docs/`` into downloads, which Sphinx copies into the site."""
    for link in list(tree.findall(nodes.reference)):
        path = link.get("refuri", "").partition("#")[0]
        if path.count("../") > app.env.docname.count("/"):
            link.replace_self(addnodes.download_reference("", "", *link.children, reftarget=path))


def link_built_pages(app: Sphinx, tree: nodes.document, name: str) -> None:
    """Point the links to the built pages. ``tests/docs/test_pages.py`` checks their targets."""
    for link in tree.findall(nodes.reference):
        if found := re.fullmatch(r"([\w./-]+)\.rst(#.+)?", link.get("refuri", "")):
            target, _ = app.env.relfn2path(found[1], name)
            link["refuri"] = app.builder.get_relative_uri(name, target) + (found[2] or "")
            link["internal"] = True


def setup(app: Sphinx) -> dict[str, Any]:
    app.connect("source-read", add_navigation)
    app.connect("source-read", include_release_notes)
    # before Sphinx collects the downloads, at priority 500
    app.connect("doctree-read", link_repository_files, priority=400)
    app.connect("doctree-resolved", link_built_pages)
    return {"parallel_read_safe": True}
