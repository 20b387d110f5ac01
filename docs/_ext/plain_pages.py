"""Makes a site of pages in plain reStructuredText, which link to each other by relative paths."""

from __future__ import annotations

import re
from typing import Any

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx

_SECTION = re.compile(r"^(.+)\n-{3,}\n", re.MULTILINE)
_ENTRY = re.compile(r"^\* `[^`<]+<([\w/-]+)\.rst>`__", re.MULTILINE)


def add_navigation(app: Sphinx, name: str, source: list[str]) -> None:
    """Turn the list in each section of the index into a group of the sidebar."""
    if name == app.config.root_doc:
        _, *parts = _SECTION.split(source[0])
        for title, text in zip(parts[::2], parts[1::2], strict=True):
            entries = "".join(f"   {page}\n" for page in _ENTRY.findall(text))
            source[0] += f"\n.. toctree::\n   :hidden:\n   :caption: {title}\n\n{entries}"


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
    # before Sphinx collects the downloads, at priority 500
    app.connect("doctree-read", link_repository_files, priority=400)
    app.connect("doctree-resolved", link_built_pages)
    return {"parallel_read_safe": True}
