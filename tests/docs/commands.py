"""The shell blocks of the documentation, and the reasons why some of them are not run."""

from __future__ import annotations

import re

from tests.docs.test_examples import BLOCKS, ROOT

__all__ = ["NOT_RUN", "OWN_TEST", "PAGES", "commands", "for_session", "for_test", "lines"]

#: the number of a block in its page, or one line of a block, without its comment
Part = int | str

_PARSED = "test_command_lines.py passes the arguments to the real parser"
_TOX = "test_command_lines.py checks that the environment of tox exists"
_INSTALL = "installs the dependencies from PyPI"
_MINUTES = f"takes minutes; {_PARSED}"
_LONG = f"takes more than 45 s on a busy machine with 2 cores; {_PARSED}"

#: page: a part that no test runs: the reason, and what is tested instead
NOT_RUN: dict[str, dict[Part, str]] = {
    "README.md": {
        0: f"{_INSTALL}; .ci/run runs it, which tests/test_packaging.py checks",
        2: "runs all tests; .ci/run runs it, which tests/test_packaging.py checks",
    },
    "CONTRIBUTING.md": {
        0: f"{_INSTALL}; test_command_lines.py checks that the extra exists",
        2: f"runs all tests on each Python; {_TOX}",
        3: f"compiles for minutes; {_TOX}",
        4: f"kills servers for minutes; {_TOX}",
    },
    "docs/tutorial/index.rst": {0: f"{_INSTALL}; .ci/run runs the same command from README.md"},
    "docs/howto/deploy.rst": {
        0: f"compiles for a minute; {_TOX}; tests/test_onefile.py packs the installed package",
        1: "needs docker and its registry; no test builds the image",
        2: "needs Kubernetes; tests/docs/test_deploy_examples.py reads the manifest",
    },
    "docs/topics/alternatives.rst": {
        "python -m bench.alternatives --kafka /opt/kafka/libs --picture /tmp/alternatives": (
            f"needs Kafka and other servers; {_PARSED}"
        ),
    },
    "docs/topics/benchmarks.rst": {
        "python -m bench": _MINUTES,
        "python -m bench --peer nats-server --peer /opt/nats-server-2.15/nats-server": _MINUTES,
        "python -m bench --compare bench/results/latest.json": _MINUTES,
        "python -m bench --name latest --readme README.md"
        " --docs docs/topics/benchmark-results.rst": _MINUTES,
        2: _LONG,
        3: f"needs a nats-server with compression (2.10), and {_LONG}",
        "python -m bench.bystanders --peer nats-server --rounds 3": _MINUTES,
        'python -m bench.bystanders --actions "*subscriptions end"': _LONG,
        5: _MINUTES,
        6: _LONG,
    },
    "docs/topics/durability.rst": {0: f"takes an hour; {_PARSED}"},
    "docs/topics/workers.rst": {0: _MINUTES},
}

_PIP = "test_pip_accepts_an_extra"
_LIST = "test_benchmark_lists_its_parts"
_SHORT = "test_short_benchmark_prints_its_results"

#: page: a part that the session of the page leaves out: its test in test_special_commands.py
OWN_TEST: dict[str, dict[Part, str]] = {
    "docs/tutorial/index.rst": {8: "test_signal_reloads_the_only_server"},
    "docs/reference/monitoring.rst": {
        0: "test_curl_asks_for_the_password_and_gets_the_debug_page",
        1: "test_pprof_shows_a_profile_in_the_browser",
    },
    "docs/howto/prometheus.rst": {0: _PIP},
    "docs/howto/browser.rst": {0: _PIP},
    "docs/howto/opentelemetry.rst": {0: _PIP},
    "docs/howto/postgresql.rst": {0: _PIP},
    "docs/topics/dashboard.rst": {
        0: "test_browser_opens_the_dashboard",
        1: "test_npm_has_the_committed_plotting_library",
    },
    "docs/topics/alternatives.rst": {"python -m bench.alternatives --list": _LIST},
    "docs/topics/benchmarks.rst": {
        "python -m bench --quick --rows publish --rows requests-16": _SHORT,
        1: _SHORT,
        "python -m bench.bystanders --list": _LIST,
    },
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


def lines(block: str) -> list[str]:
    """The lines of a block, without comments."""
    found = (re.sub(r"(^|\s+)#.*", "", line) for line in block.splitlines())
    return [line for line in found if line]


def for_session(page: str) -> list[str]:
    """The blocks of a page, without the parts in ``NOT_RUN`` and ``OWN_TEST``."""
    listed = {*NOT_RUN.get(page, {}), *OWN_TEST.get(page, {})}
    found = (
        "\n".join(line for line in lines(block) if line not in listed)
        if listed.intersection(lines(block))
        else block
        for number, block in enumerate(commands(page))
        if number not in listed
    )
    return [block for block in found if block]


def for_test(name: str) -> list[str]:
    """The parts that ``OWN_TEST`` assigns to a test."""
    return [
        commands(page)[part] if isinstance(part, int) else part
        for page, parts in OWN_TEST.items()
        for part, test in parts.items()
        if test == name
    ]
