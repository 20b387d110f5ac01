"""Links the types in signatures to their sections. Plain reStructuredText cannot nest markup."""

from __future__ import annotations

import re
from functools import cache
from typing import Any

from docutils import nodes
from sphinx.application import Sphinx

from docs.refresh.names import documented


@cache
def _types() -> dict[str, str]:
    return {name: page for name, page in documented().items() if name[0].isupper()}


def link_types(app: Sphinx, tree: nodes.document, name: str) -> None:
    """Link each documented class in the inline code of a page that describes classes."""
    if name not in _types().values():
        return
    for code in [*tree.findall(nodes.literal)]:
        if isinstance(code.parent, nodes.reference | nodes.title):
            continue
        code[:] = [_linked(app, name, word) for word in re.split(r"(\w+)", code.astext()) if word]


def _linked(app: Sphinx, page: str, word: str) -> nodes.Node:
    if word not in _types():
        return nodes.Text(word)
    uri = app.builder.get_relative_uri(page, _types()[word])
    return nodes.reference("", word, refuri=f"{uri}#{word.lower()}", internal=True)


def setup(app: Sphinx) -> dict[str, Any]:
    app.connect("doctree-resolved", link_types)
    return {"parallel_read_safe": True}
