"""The shell blocks of the documentation, their tests, and the reasons why some are not run."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TypeVar

import pytest

from tests.docs.pages import BLOCKS
from tests.support.paths import ROOT

__all__ = ["NOT_RUN", "OWN_TEST", "PAGES", "commands", "documented", "for_session", "lines"]

#: the number of a block in its page, or one line of a block, without its comment
Part = int | str
Test = TypeVar("Test", bound=Callable[..., None])

_STAGE = "make test-release or make soak runs these tests"
_CONTAINERS = "needs Docker or Kubernetes; python -m tests.containers runs it"
_MEASUREMENT = "its figures need an idle machine; the tests in tests/bench run the programs briefly"

#: page: a part that no test runs: the reason, and what is tested instead
NOT_RUN: dict[str, dict[Part, str]] = {
    "CONTRIBUTING.md": {".venv/bin/tox": _STAGE},
    "docs/internals/fault-testing.rst": dict.fromkeys(range(2), _STAGE),
    "bench/README.rst": {2: _MEASUREMENT},
    "docs/topics/workers.rst": {0: _MEASUREMENT},
    "docs/howto/security/oidc.rst": {
        "npm install": "needs the registry; .ci/run installs the same versions for the session",
    },
    "docs/howto/django.rst": {
        "pip install -r requirements.txt": "needs the registry; the extra test has these libraries",
    },
    "docs/howto/deploy.rst": {1: _CONTAINERS},
    "docs/howto/continuous-backups.rst": dict.fromkeys(
        (2, 3), "needs S3 and a cluster; tests/admin/backups/test_guide.py runs it with both"
    ),
    "docs/howto/containers.rst": dict.fromkeys(range(4), _CONTAINERS),
    "docs/howto/kubernetes.rst": dict.fromkeys(range(17), _CONTAINERS),
    "docs/howto/install.rst": {
        1: "needs root; tests/test_debian.py installs the same packages in a chroot",
        2: "needs a Mac; the page says that it is untried",
    },
}

_SHORT = "test_short_benchmark_prints_its_results"
_INSTALL = "test_reader_installs_into_an_empty_project"

#: page: a part that the session of the page leaves out: its test in test_special_commands.py,
#: test_long_commands.py, test_queue_workers.py or test_web_examples.py
OWN_TEST: dict[str, dict[Part, str]] = {
    "README.md": {0: _INSTALL, 1: "test_reader_runs_a_server", 2: "test_reader_runs_the_tests"},
    "CONTRIBUTING.md": {
        0: "test_contributor_installs_the_tools",
        ".venv/bin/tox run -e py314-native -- tests/router": "test_contributor_runs_a_subset",
        4: "test_npm_has_the_committed_plotting_library",
    },
    "docs/index.rst": {0: _INSTALL},
    "docs/howto/install.rst": {
        **dict.fromkeys((0, 3, 4, 5), _INSTALL),
        **dict.fromkeys((6, 7), "test_reader_installs_a_compiled_wheel"),
        8: "test_reader_installs_a_server_with_the_compiled_router",
    },
    "docs/tutorial/index.rst": {0: _INSTALL, 8: "test_signal_reloads_the_only_server"},
    "docs/reference/monitoring.rst": {
        0: "test_curl_asks_for_the_password_and_gets_the_debug_page",
        1: "test_pprof_shows_a_profile_in_the_browser",
    },
    "docs/howto/deploy.rst": {0: "test_onefile_is_built_and_starts"},
    "docs/topics/dashboard.rst": {0: "test_browser_opens_the_dashboard"},
    "docs/howto/work-queue.rst": {
        0: "test_workers_install_without_the_server",
        **dict.fromkeys((1, 2), "test_worker_reports_failures_and_finishes_its_job"),
    },
    "docs/howto/django.rst": {
        0: "test_django_embeds_the_server_across_a_reload",
        1: "test_gunicorn_workers_share_a_server",
        2: "test_django_example_passes_its_tests",
    },
    "docs/howto/embed.rst": {0: "test_uvicorn_workers_need_a_url"},
    "bench/README.rst": {0: _SHORT, 1: _SHORT},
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
    """The parts that ``OWN_TEST`` assigns to a test; those that several pages have, only once."""
    found = (
        commands(page)[part] if isinstance(part, int) else part
        for page, parts in OWN_TEST.items()
        for part, test in parts.items()
        if test == name
    )
    return list(dict.fromkeys(found))


def documented(test: Test) -> Test:
    """Run the test with each ``command`` that ``OWN_TEST`` assigns to it."""
    found = for_test(test.__name__)
    assert found, test.__name__
    names = [command.splitlines()[0] for command in found]
    return pytest.mark.parametrize("command", found, ids=names)(test)
