"""``python -m docs.refresh`` rewrites the pages and pictures that are out of date."""

from __future__ import annotations

from docs.refresh import diagrams
from docs.refresh.pages import PAGES, ROOT, refreshed

# The index of the Python API is made from other pages, so it comes last.
for page in sorted(PAGES, key=lambda page: page.name == "interfaces.rst"):
    text = refreshed(page)
    if text != page.read_text(encoding="utf-8"):
        page.write_text(text, encoding="utf-8")
        print(page.relative_to(ROOT))

for source in diagrams.SOURCES:
    if not diagrams.is_current(source):
        diagrams.render(source)
        print(source.with_suffix(".svg").relative_to(ROOT))
