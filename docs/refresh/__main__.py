"""``python -m docs.refresh`` rewrites the pages that are out of date, and names them."""

from __future__ import annotations

from docs.refresh.pages import PAGES, ROOT, refreshed

for page in PAGES:
    text = refreshed(page)
    if text != page.read_text(encoding="utf-8"):
        page.write_text(text, encoding="utf-8")
        print(page.relative_to(ROOT))
