"""The pytest fixtures, used in test suites of their own."""

from __future__ import annotations

import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from functools import partial

import pytest

from pubsub.consensus import library
from tests.support.patience import wait_for

posix = pytest.mark.skipif(sys.platform == "win32", reason="needs signals")

_ASYNCIO = """
    import asyncio
    import nats

    def test_a_server_for_one_test(pubsub_server):
        async def converse():
            client = await nats.connect(pubsub_server.url)
            subscription = await client.subscribe("greet.*")
            await client.publish("greet.joe", b"hello")
            message = await subscription.next_msg()
            await client.jetstream().add_stream(name="S")
            assert (await client.jetstream().publish("S", b"")).seq == 1
            await client.drain()
            return message.data

        assert asyncio.run(converse()) == b"hello"
        assert pubsub_server.http_url.startswith("http://127.0.0.1:")

    def test_two_servers(pubsub_server_factory):
        one = pubsub_server_factory("max_payload: 4096")
        two = pubsub_server_factory(args=["-n", "two"])
        assert one.port != two.port
"""


def test_asyncio_suite_gets_servers_that_stop_with_it(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(_ASYNCIO)
    pytester.runpytest_subprocess().assert_outcomes(passed=2)


@posix
def test_server_that_dies_fails_the_test_with_its_log(pytester: pytest.Pytester) -> None:
    pytester.makepyfile("""
        import os, signal

        def test_dies(pubsub_server):
            os.kill(pubsub_server.pid, signal.SIGKILL)
            while pubsub_server.running:
                pass
    """)
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines(["*ServerFailed: the server died with code -9*", "*its log:*"])


def test_server_killed_by_the_test_is_no_failure(pytester: pytest.Pytester) -> None:
    pytester.makepyfile("""
        def test_kill(pubsub_server):
            pubsub_server.kill()
    """)
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


def test_one_server_may_be_shared_by_the_session(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\npubsub_server_scope = session")
    pytester.makepyfile("""
        pids = set()

        def test_one(pubsub_server):
            pids.add(pubsub_server.pid)

        def test_two(pubsub_server):
            pids.add(pubsub_server.pid)
            assert len(pids) == 1
    """)
    pytester.runpytest_subprocess().assert_outcomes(passed=2)


def test_pubsub_command_selects_another_program(pytester: pytest.Pytester) -> None:
    """For comparisons; it must accept nats-server's flags."""
    pytester.makepyfile("""
        def test_start(pubsub_server):
            assert pubsub_server.port
    """)
    command = f"{sys.executable} -c pass"
    shown = shlex.join([sys.executable, "-c", "pass"])
    result = pytester.runpytest_subprocess("--pubsub-command", command)
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines([f"the server ended with code 0 at its start: {shown}*"])
    result.stdout.no_fnmatch_line("*During handling of*")
    result.stdout.no_fnmatch_line("*plugin.py*")


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("no-such-server -DV", "no program 'no-such-server -DV' was found"),
        ("", "no program '' was found"),
        ("'nats-server", "No closing quotation: 'nats-server"),
    ],
)
def test_missing_program_is_reported_once(
    pytester: pytest.Pytester, command: str, message: str
) -> None:
    """Not by a traceback for each test."""
    pytester.makepyfile("def test_start(pubsub_server): pass")
    # That plugin prints a warning if it is configured first, which the file system decides.
    result = pytester.runpytest_subprocess("-p", "no:asyncio", "--pubsub-command", command)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert result.errlines == [f"ERROR: --pubsub-command: {message}", ""]


def test_configuration_error_shows_the_line_of_the_test(
    pytester: pytest.Pytester,
) -> None:
    pytester.makepyfile("""
        def test_start(pubsub_server_factory):
            pubsub_server_factory("max_payload: {")
    """)
    result = pytester.runpytest_subprocess()
    result.stdout.fnmatch_lines(['>*pubsub_server_factory("max_payload: {")', "*at its start*"])
    result.stdout.no_fnmatch_line("*plugin.py*")
    result.stdout.no_fnmatch_line("*child.py*")


def _refused(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port)).close()
    except ConnectionRefusedError:
        return True
    except ConnectionResetError:
        # the port was closed while this connection waited to be accepted
        return True
    return False


def _watch(port: int, pid: int) -> Callable[[], bool]:
    """Return a function that tells whether a running server has ended."""
    assert not _refused(port)
    if sys.platform != "win32":
        return partial(_refused, port)
    import _winapi

    # Wine can go on listening at the port of a process that was killed.
    process = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, pid)
    return lambda: _winapi.WaitForSingleObject(process, 0) == _winapi.WAIT_OBJECT_0


_WITHOUT_TWISTED = ["-p", "no:pytest_twisted", "-p", "no:twisted"]


@pytest.mark.parametrize(
    ("options", "signals"),
    [
        pytest.param(_WITHOUT_TWISTED, ["SIGTERM"], id="SIGTERM"),
        pytest.param(_WITHOUT_TWISTED, ["SIGKILL"], id="SIGKILL", marks=posix),
        # The reactor of pytest-twisted handles SIGTERM, and the test continues. So this case does
        # the same as ``timeout -k`` and CI systems.
        pytest.param([], ["SIGTERM", "SIGKILL"], id="default plugins", marks=posix),
    ],
)
def test_servers_end_when_pytest_is_killed(
    pytester: pytest.Pytester, options: list[str], signals: list[str]
) -> None:
    """Some signals end pytest without the teardown of its fixtures. The first server is a process
    of its own, the second one a fork."""
    pytester.makepyfile("""
        import time

        def test_long(pubsub_server_factory):
            for _ in range(2):
                server = pubsub_server_factory()
                print(f"\\nport {server.port} {server.pid}", flush=True)
            while True:
                # not signal.pause(), which waits for ever after a signal that came just before it
                time.sleep(0.05)
    """)
    command = [sys.executable, "-m", "pytest", "-s", *options]
    with subprocess.Popen(command, cwd=pytester.path, stdout=subprocess.PIPE, text=True) as run:
        assert run.stdout is not None
        try:
            lines = (line for line in run.stdout if line.startswith("port "))
            ends = [_watch(*map(int, next(lines).split()[1:])) for _ in range(2)]
            assert not any(has_ended() for has_ended in ends)
            for name in signals:
                run.send_signal(getattr(signal, name))
        except BaseException:
            run.kill()
            raise
    wait_for(lambda: all(has_ended() for has_ended in ends), "the end of the servers")


def test_unused_plugin_imports_no_server_code(pytester: pytest.Pytester) -> None:
    """Every pytest run with this package installed loads the plugin."""
    pytester.makepyfile(pubsub="OWN = True")
    pytester.makepyfile("""
        import sys

        def test_light():
            assert "pytest_txpubsub" in sys.modules
            assert not [name for name in sys.modules if name.startswith(("pubsub", "twisted"))]
            import pubsub
            assert pubsub.OWN
    """)
    pytester.runpytest_subprocess(*_WITHOUT_TWISTED).assert_outcomes(passed=1)


_SHARED = """
    import pytest

    @pytest.fixture(scope="session")
    def of_run(pubsub_session_{kind}_factory):
        return pubsub_session_{kind}_factory("max_payload: 4096")

    @pytest.fixture(scope="module")
    def of_module(pubsub_module_{kind}_factory):
        return pubsub_module_{kind}_factory("max_payload: 8192")
"""
_SHARING = """
    import os, pathlib, pytest

    @pytest.mark.parametrize("number", range(2))
    def test_it(of_run, of_module, number, request):
        of_run.reset()
        shared = [getattr(each, "servers", [each])[0].directory for each in (of_run, of_module)]
        words = [os.getpid(), request.module.__name__, *shared]
        pathlib.Path(f"{words[1]}-{number}.seen").write_text("\\n".join(map(str, words)))
"""


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("server", []),
        pytest.param("server", ["-n", "2"], marks=pytest.mark.slow),
        pytest.param("cluster", ["-n", "2", "--dist", "loadfile"], marks=pytest.mark.slow),
    ],
)
def test_module_and_run_share_their_own_configurations(
    pytester: pytest.Pytester, kind: str, options: list[str]
) -> None:
    if options:
        pytest.importorskip("xdist")
    if kind == "cluster" and library.missing():
        pytest.skip("needs the Raft library")
    pytester.makeconftest(_SHARED.format(kind=kind))
    pytester.makepyfile(test_a=_SHARING, test_b=_SHARING)
    pytester.runpytest_subprocess(*options).assert_outcomes(passed=4)
    seen = [path.read_text().splitlines() for path in pytester.path.glob("*.seen")]
    pids, modules, of_run, of_module = zip(*seen, strict=True)
    # Each process has one of its own for the run, and one for each module.
    assert len({*pids}) == len({*of_run}) == len({*zip(pids, of_run, strict=True)})
    assert len({*zip(pids, modules, strict=True)}) == len({*of_module})
    assert len({*pids}) == (2 if options else 1)
