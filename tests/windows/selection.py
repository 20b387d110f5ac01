"""The tests that run on Windows, and a plugin that leaves out and lists those that cannot."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

import pytest

#: Directories and files below ``tests/``.
TESTS = (
    "windows",
    "launch/embedding",
    "testing",
    "client",
    "transport",
    "jetstream/store/files",
)
#: By reason: files, which are not even imported, and patterns for the names of tests.
LEFT_OUT = {
    "Windows has no fork": (
        "launch/embedding/test_life.py::test_server_survives_a_fork_and_stops_at_the_exit",
        "launch/embedding/test_life.py::test_forked_process_keeps_neither_threads_nor_the_store",
        "testing/test_forkserver.py",
    ),
    "the server refuses JetStream in a cluster": (
        "launch/embedding/test_life.py::test_embedded_servers_replicate_a_stream",
        "launch/embedding/test_options.py::test_defaults_are_loopback_and_a_temporary_store",
        "jetstream/store/files/test_released_formats.py::test_only_a_server_outside_a_cluster_*",
        "testing/test_cluster.py",
        "testing/test_isolation.py::test_cluster_has_the_streams_and_listeners",
    ),
    "the server refuses the stores sqlite and postgresql": (
        "*[sqlite]",
        "launch/embedding/test_life.py::test_threads_of_postgresql_end_with_the_server",
        "testing/test_reset.py::test_other_places_are_refused[*postgresql*",
    ),
    "the server refuses Unix sockets and other endpoints of Twisted": (
        "transport/test_unix.py",
        "transport/test_tcp.py::test_kernel_knows_the_round_trip_of_tcp_connections",
        "transport/test_listen.py::test_unavailable_address_is_an_error[*unix:*",
    ),
    "the server refuses workers": (
        "launch/embedding/test_options.py::test_failed_start_*[keywords4-*",
        "transport/test_bound.py",
    ),
    "Windows has another path or wording in the error": (
        "launch/embedding/test_options.py::test_failed_start_*[*/no/such.conf*",
        "jetstream/store/files/test_store.py::test_missing_directory_is_reported",
        "transport/test_certificates.py::test_directory_is_refused",
    ),
    "the test needs signals between processes, or uvloop": ("launch/embedding/test_hosts.py",),
    "Windows has no limit of descriptors to set": (
        "launch/embedding/test_life.py::test_files_of_streams_leave_most_descriptors_to_clients",
        "transport/test_accepting.py::test_some_descriptors_are_spared_for_files",
    ),
    "with a small send buffer, Wine delivers other bytes than send() has accepted": (
        "transport/test_routed_tls.py::test_pending_output_follows_the_end_of_input[*-True-*",
    ),
    "Windows does not report the blocks of a file": (
        "jetstream/store/files/test_full_disk.py::test_allocated_space_occupies_the_disk",
    ),
    "the monotonic clock of Python moves in steps of 16 ms": (
        "jetstream/store/files/test_io.py::test_the_wait_for_the_reactor_is_told_apart",
    ),
}

_ROOT = Path(__file__).parents[1]
_found: dict[str, dict[str, None]] = {}


def _is_left_out(name: str) -> bool:
    for reason, patterns in LEFT_OUT.items():
        for pattern in patterns:
            if fnmatchcase(name, pattern.replace("[", "[[]")) or name.startswith(f"{pattern}["):
                _found.setdefault(reason, {})[pattern] = None
                return True
    return False


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    if _ROOT in collection_path.parents:
        return _is_left_out(collection_path.relative_to(_ROOT).as_posix()) or None
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    groups: dict[bool, list[pytest.Item]] = {True: [], False: []}
    for item in items:
        groups[_is_left_out(item.nodeid.removeprefix("tests/"))].append(item)
    config.hook.pytest_deselected(items=groups[True])
    items[:] = groups[False]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if _found:
        terminalreporter.section("left out on Windows")
    for reason, patterns in _found.items():
        terminalreporter.line("\n    ".join([f"{reason}:", *patterns]))
