"""Assigns each test to exactly one tier, and selects tiers with ``--tier``.

``quick`` is ``make test``. ``make test-all`` and CI add ``rest``, which has every test that is not
listed here. ``make test-release`` adds ``release``. Tiers go by path, since collecting all tests
takes each process half a minute.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest

from tests.support.thorough import THOROUGH

TESTS = Path(__file__).parents[1]
TIERS = ("quick", "rest", "release")

#: Directories, files and test functions. Their slow tests belong to ``rest``.
QUICK = (
    *("accounts", "client", "config", "connection", "consensus", "credentials", "parts"),
    *("releases", "router", "system", "transport", "values", "wire"),
    *("jetstream/api", "jetstream/consumers", "jetstream/streams"),
    "test_packaging.py::test_compiled_modules_are_those_of_the_tox_environment",
    "test_packaging.py::test_raft_library_is_there_if_it_is_required",
    # smoke tests of the other subsystems
    "admin/test_main.py",
    "auth/oidc/test_authenticator.py",
    "auth/test_userpass.py",
    "cluster/gateways/test_transcripts.py",
    "cluster/leafnodes/test_propagation.py",
    "cluster/routes/test_propagation.py",
    "declared/test_streams.py",
    "grants/test_templates.py",
    "health/test_work_queue.py",
    "hooks/test_chain.py",
    "http_gateway/test_calls.py",
    "jetstream/backups/test_formats.py",
    "jetstream/origins/test_mirror.py",
    "jetstream/shards/test_catalog.py",
    "jetstream/store/files/test_released_formats.py",
    "jetstream/store/sqlite/test_migration.py",
    "launch/embedding/test_objects.py",
    "launch/workers/test_channel.py",
    "logs/test_server_log.py",
    "monitor/metrics/test_page.py",
    "monitor/test_healthz.py",
    "mqtt/test_servers.py::test_workers_are_one_broker",
    "mqtt/test_sessions.py::test_a_resumed_session_gets_unacknowledged_messages_first",
    "ocsp/test_responses.py",
    "ordinary/test_table.py",
    "plugin_support/test_advice.py",
    "process/test_signals.py",
    "replay/test_run.py",
    "runtime/test_end_of_turn.py",
    "stamps/test_sender.py",
    "state/test_interfaces.py",
    "telemetry/test_spans.py",
    "test_tap.py::test_twistd_runs_reloads_and_ends_the_server",
    "testing/test_cluster.py::test_stream_survives_the_death_of_its_leader",
)
#: With ``PUBSUB_NO_EXTENSIONS``, these run no other code: the parser has no compiled twin, and the
#: router's tests have a case for each backend.
REPEATS = ("config", "router")
#: The exceptions, which start a server, choose a backend or use a twin.
NO_REPEATS = (
    *("config/test_line_breaks.py", "router/native/test_backend.py", "router/test_choose.py"),
    *("config/test_access.py", "router/test_large_dicts.py", "router/test_reserved.py"),
)
#: The last two are skipped outside of their tox environments.
RELEASE = ("bench", "sanitize", "docs/test_long_commands.py")
#: Their slow tests build and install distributions, and belong to ``release``.
PACKAGING = ("test_debian.py", "test_install.py", "test_onefile.py", "test_packaging.py")
#: Their cases with the mark ``gate`` belong to ``release``. Elsewhere, that mark has no effect.
GATE = ("auth/restrictions", "jetstream/ways/test_ways.py", "releases/test_documented_programs.py")


def _is_within(name: str, *entries: str) -> bool:
    return any(name == each or name.startswith((f"{each}/", f"{each}::")) for each in entries)


@cache
def tier_of(name: str, *, is_slow: bool, is_gate: bool = False) -> str:
    """Return the tier of a test such as ``wire/test_s2.py::test_name``."""
    if _is_within(name, *RELEASE) or (is_slow and _is_within(name, *PACKAGING)):
        return "release"
    if is_gate and _is_within(name, *GATE):
        return "release"
    return "quick" if not is_slow and _is_within(name, *QUICK) else "rest"


def may_contain(path: str, tier: str) -> bool:
    """Whether a file or directory has to be collected for a tier."""
    if tier == "rest":
        return not _is_within(path, *RELEASE)
    entries = QUICK if tier == "quick" else RELEASE + PACKAGING + GATE
    return _is_within(path, *entries) or any(_is_within(each, path) for each in entries)


def is_repeat(path: str) -> bool:
    """Whether all of a file or directory runs the same code without the compiled modules."""
    return _is_within(path, *REPEATS) and not any(_is_within(each, path) for each in NO_REPEATS)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", action="append", choices=TIERS, help="run this tier; repeatable")
    parser.addoption("--slow", action="store_true", help="without --tier: include the slow tests")
    parser.addoption(
        "--without-repeats",
        action="store_true",
        help="with --tier: leave out tests that are the same with and without compiled modules",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "gate: runs in the release gate instead of CI")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.option.tier and TESTS in collection_path.parents:
        path = collection_path.relative_to(TESTS).as_posix()
        if not any(may_contain(path, tier) for tier in config.option.tier):
            return True
        if config.option.without_repeats and is_repeat(path):
            return True
    return None


def _is_selected(item: pytest.Item) -> bool:
    options, is_slow = item.config.option, item.get_closest_marker("slow") is not None
    if options.tier:
        name = item.nodeid.removeprefix("tests/").partition("[")[0]
        is_gate = item.get_closest_marker("gate") is not None
        return tier_of(name, is_slow=is_slow, is_gate=is_gate) in options.tier
    return not is_slow or bool(options.slow or options.markexpr or THOROUGH)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    groups: dict[bool, list[pytest.Item]] = {True: [], False: []}
    for item in items:
        groups[_is_selected(item)].append(item)
    config.hook.pytest_deselected(items=groups[False])
    items[:] = groups[True]
