"""The shell blocks of the documentation, and the reasons why some of them are not run."""

from __future__ import annotations

from tests.docs.test_examples import BLOCKS, ROOT

__all__ = ["NOT_RUN", "PAGES", "commands"]

_EXTRA = "installs from PyPI; test_command_lines.py checks that the extra exists"
_PARSED = "test_command_lines.py passes the arguments to the real parser"
_TOX = "test_command_lines.py checks that the environment of tox exists"

#: page: number of a block that no test runs: the reason, and what is tested instead
NOT_RUN = {
    "README.md": {
        0: "installs from PyPI; .ci/run runs it, which tests/test_packaging.py checks",
        2: "runs all tests; .ci/run runs it, which tests/test_packaging.py checks",
    },
    "CONTRIBUTING.md": {
        0: _EXTRA,
        2: f"runs all tests on each Python; {_TOX}",
        3: f"compiles for minutes; {_TOX}",
        4: f"kills servers for minutes; {_TOX}",
    },
    "docs/tutorial/index.rst": {
        0: _EXTRA,
        8: "needs the only server of the machine; tests/config/test_signaling.py tests the search",
    },
    "docs/reference/monitoring.rst": {
        0: "asks for a password, and takes a minute; tests/monitor/test_debug.py tests the page",
        1: "opens a browser; tests/interop/test_profiles.py runs go tool pprof with -top",
    },
    "docs/howto/prometheus.rst": {0: _EXTRA},
    "docs/howto/browser.rst": {0: _EXTRA},
    "docs/howto/opentelemetry.rst": {0: _EXTRA},
    "docs/howto/postgresql.rst": {0: _EXTRA},
    "docs/howto/deploy.rst": {
        0: f"compiles for a minute; {_TOX}; tests/test_onefile.py packs the installed package",
        1: "needs docker and its registry; no test builds the image",
        2: "needs Kubernetes; tests/docs/test_deploy_examples.py reads the manifest",
    },
    "docs/topics/dashboard.rst": {
        0: "opens a browser; tests/monitor/dashboard/test_in_chromium.py opens the page",
        1: "downloads from npm; tests/monitor/dashboard/test_site.py compares the version",
    },
    "docs/topics/alternatives.rst": {0: f"needs Kafka and other servers; {_PARSED}"},
    "docs/topics/benchmarks.rst": dict.fromkeys(range(7), f"takes minutes; {_PARSED}"),
    "docs/topics/durability.rst": {0: f"takes an hour; {_PARSED}"},
    "docs/topics/workers.rst": {0: f"takes minutes; {_PARSED}"},
}


def _shell_blocks() -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for block in BLOCKS:
        if block.language == "console":
            # the other lines are output
            text = "\n".join(line[2:] for line in block.text.splitlines() if line.startswith("$ "))
        elif block.language in ("sh", "bash", "shell"):
            text = block.text
        else:
            continue
        found.setdefault(block.page.relative_to(ROOT).as_posix(), []).append(text)
    return found


#: the pages that have shell blocks, with the commands of each block
PAGES = _shell_blocks()


def commands(page: str) -> list[str]:
    """The shell blocks of a page."""
    return PAGES.get(page, [])
