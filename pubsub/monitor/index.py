"""``/``: the list of all pages. The page loads nothing from other sites and runs no script."""

from __future__ import annotations

from collections.abc import Iterable
from html import escape
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.config.options import Options

__all__ = ["PAGES", "document", "html_page", "index", "linked_pages", "path_prefix"]

#: the path of a page, its title, a description, and useful parameters
Entry = tuple[str, str, str, tuple[str, ...]]

PAGES: tuple[Entry, ...] = (
    ("/varz", "General", "configuration, uptime, memory, CPU, message counts", ()),
    (
        "/connz",
        "Connections",
        "open and closed connections",
        ("sort=msgs_to", "sort=pending", "subs=detail", "auth=1", "state=closed&sort=stop"),
    ),
    ("/routez", "Routes", "connections to other servers of the cluster", ("subs=1",)),
    ("/gatewayz", "Gateways", "connections to other clusters", ("accs=1", "accs=1&subs=1")),
    ("/leafz", "Leaf nodes", "connections to leaf nodes and hubs", ("subs=1",)),
    ("/subsz", "Subscriptions", "number of subscriptions, statistics of matching", ("subs=1",)),
    ("/accountz", "Accounts", "accounts with their imports and exports", ("acc=$G",)),
    ("/accstatz", "Account figures", "traffic of each account", ("unused=1",)),
    (
        "/jsz",
        "JetStream",
        "streams and consumers",
        ("accounts=1", "streams=1", "consumers=1", "config=1"),
    ),
    ("/mqttz", "MQTT", "sessions, their queues, and retained messages", ("sessions=1",)),
    ("/metrics", "Metrics", "for Prometheus; needs the library prometheus-client", ()),
    ("/healthz", "Health probe", "200 while clients can connect", ("details=1",)),
    ("/debug/vars", "Memory", "command line, garbage collection, statistics of memory", ()),
    ("/stacksz", "Stacks", "what all threads are doing, and what the server waits for", ()),
)
_DEBUG: Entry = (
    "/debug",
    "Debug",
    "what delays clients, and which functions need time and memory; for operators",
    ("cpu=5", "memory=10"),
)

_STYLE = """\
:root{color-scheme:light dark;--fg:#1c2430;--dim:#667085;--line:#e4e7ec;--bg:#fff;--hit:#0b6bcb}
@media(prefers-color-scheme:dark){:root{--fg:#e6e9ef;--dim:#98a2b3;--line:#2b3442;--bg:#12161d;\
--hit:#6cb2f7}}
body{margin:0;background:var(--bg);color:var(--fg);font:16px/1.5 system-ui,sans-serif}
main{max-width:44rem;margin:0 auto;padding:3rem 1.25rem}
h1{font-size:1.4rem;margin:0}
header p,dd{margin:0;color:var(--dim)}
code{font-size:.85rem}
dl{margin:2rem 0 0;border-top:1px solid var(--line)}
dl>div{padding:.9rem 0;border-bottom:1px solid var(--line)}
dt{font-weight:600}
a{color:var(--hit);text-decoration:none}
a:hover,a:focus{text-decoration:underline}
dd a{margin-right:.9rem;white-space:nowrap}
"""


def linked_pages(options: Options) -> tuple[Entry, ...]:
    """The pages that a server has with these options."""
    return (*PAGES, _DEBUG) if options.http_debug else PAGES


def index(server_name: str, version: str, base_path: str, pages: Iterable[Entry] = PAGES) -> str:
    """The page, as HTML.

    :param version: name and version of the server.
    :param base_path: ``http_base_path``. Links are relative, so that they also work behind
        a proxy that adds a prefix of its own.
    """
    return document(server_name, version, path_prefix(base_path), pages)


def path_prefix(base_path: str) -> str:
    """The beginning of links from the page at ``http_base_path`` to the pages below it."""
    prefix = base_path.rstrip("/").rpartition("/")[2]
    return f"{prefix}/" if prefix else ""


def document(server_name: str, about: str, prefix: str, pages: Iterable[Entry]) -> str:
    """A list of pages, as HTML.

    :param about: a line below the name of the server.
    :param prefix: replaces the slash at the beginning of their paths.
    """
    entries = "\n".join(_entry(prefix, *page) for page in pages)
    return html_page(server_name, about, f"<dl>\n{entries}\n</dl>")


def html_page(server_name: str, about: str, content: str, style: str = "") -> str:
    """A page in the style of the index.

    :param about: a line below the name of the server.
    :param content: HTML.
    :param style: more CSS.
    """
    title = f"{escape(server_name)} – NATS monitoring"
    return f"""<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width,initial-scale=1">
<title>{title}</title>
<style>
{_STYLE}{style}</style>
</head>
<body>
<main>
<header>
<h1>{escape(server_name)}</h1>
<p>{escape(about)}</p>
</header>
{content}
</main>
</body>
</html>
"""


def _entry(prefix: str, path: str, title: str, about: str, examples: tuple[str, ...]) -> str:
    target = escape(f"{prefix}{path[1:]}")
    links = "".join(
        f'<a href="{target}?{escape(example)}"><code>?{escape(example)}</code></a>'
        for example in examples
    )
    more = f"<dd>{links}</dd>" if links else ""
    return (
        f'<div><dt><a href="{target}">{title}</a> <code>{path}</code></dt>'
        f"<dd>{about}</dd>{more}</div>"
    )
