"""Sessions, configurations, programs and test suites in the documentation are run."""

from __future__ import annotations

import ast
import asyncio
import json
import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import nats
import nats.errors
import pytest

from pubsub.consensus import library
from pubsub.testing.child import ChildServer
from pubsub.testing.plugin import ServerFactory
from tests.docs.pages import BLOCKS, EXAMPLES, Block
from tests.support.certs import Authority
from tests.support.paths import ROOT
from tests.support.patience import PATIENCE


def _of(kind: str) -> list[Block]:
    return [block for block in BLOCKS if block.kind == kind]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ChildServer]:
    """One server for all sessions."""
    with ChildServer(tmp_path_factory.mktemp("docs")) as running:
        yield running


def test_pages_have_examples() -> None:
    """A pattern that finds nothing would make the tests below pass."""
    assert len(_of("session")) >= 4
    assert len(_of("config")) >= 2
    assert [block for block in BLOCKS if block.language == "python"]


@pytest.mark.parametrize("block", _of("session"), ids=str)
def test_session_runs_as_printed(block: Block, server: ChildServer) -> None:
    """Lines after ``>`` are sent; the server must answer with the others, and nothing else."""
    with (
        socket.create_connection((server.host, server.port), timeout=PATIENCE) as connection,
        connection.makefile("rwb", buffering=0) as stream,
    ):
        for line in block.text.splitlines():
            if line.startswith("> "):
                stream.write(line[2:].encode() + b"\r\n")
            else:
                pattern = re.escape(line).replace(re.escape("..."), ".*")
                assert re.fullmatch(pattern, stream.readline().decode().rstrip())
        if "-ERR 'Unknown" in block.text:
            assert stream.readline() == b"", "the server closes"
        else:
            stream.write(b"PING\r\n")
            assert stream.readline() == b"PONG\r\n"


#: Does the same as ``pubsub-server -t -c FILE`` in the directory of each FILE. One process for all
#: of them saves ten seconds.
_CHECK = """
import contextlib, io, json, os, sys
from pubsub.main import main
results = {}
for name in sys.argv[1:]:
    os.chdir(os.path.dirname(name))
    output = io.StringIO()
    with contextlib.redirect_stderr(output):
        results[name] = main(["-t", "-c", os.path.basename(name)]), output.getvalue()
print(json.dumps(results))
"""


def _check(configs: list[Path], **env: str) -> dict[str, tuple[int, str]]:
    """Return exit code and output for the name of each file."""
    # some configurations contain plugins from the examples
    packages = [str(EXAMPLES / path.parts[-3]) for path in EXAMPLES.glob("*/twisted/plugins")]
    path = os.pathsep.join([*packages, *filter(None, sys.path)])
    output = _run("-c", _CHECK, *map(str, configs), PYTHONPATH=path, **env)
    results: dict[str, tuple[int, str]] = json.loads(output.splitlines()[-1])
    return results


@pytest.fixture(scope="module")
def pages(tmp_path_factory: pytest.TempPathFactory) -> dict[str, tuple[int, str]]:
    """The results for the configurations in all pages."""
    place = tmp_path_factory.mktemp("pages")
    issued = Authority(place).issue("server")
    Path(issued.cert_file).rename(place / "server-cert.pem")
    Path(issued.key_file).rename(place / "server-key.pem")
    (place / "ca-ca.pem").rename(place / "ca.pem")
    files = {place / f"{number}.conf": block for number, block in enumerate(_of("config"))}
    for file, block in files.items():
        file.write_text(block.text)
    results = _check(list(files), **VARIABLES)
    return {str(block): results[str(file)] for file, block in files.items()}


@pytest.mark.parametrize("block", _of("config"), ids=str)
def test_configuration_in_a_page_is_valid(block: Block, pages: dict[str, tuple[int, str]]) -> None:
    code, output = pages[str(block)]
    assert code == 0, output


@pytest.mark.parametrize("block", [b for b in BLOCKS if b.language == "python"], ids=str)
def test_python_in_a_page_runs(
    block: Block, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Tests are run by pytest, programs beside the example configuration of the tutorial."""
    if block.kind == "client":
        # test_security_pages, test_stream_pages or test_commands runs it
        ast.parse(block.text)
        assert "python -m asyncio" in block.page.read_text(encoding="utf-8"), "await needs a hint"
        return
    if "pubsub_cluster" in block.text and (reason := library.missing()):
        pytest.skip(reason)
    monkeypatch.setenv("PASSWORD", "secret")
    paths = [str(EXAMPLES / "authenticator"), *filter(None, sys.path)]
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(paths))
    shutil.copy(EXAMPLES / "server.conf", pytester.path)
    program = pytester.makepyfile(test_page=block.text)
    if "def test_" in block.text:
        pytester.runpytest_subprocess().assert_outcomes(passed=1)
    else:
        assert _run(str(program))


#: the configurations about security need keys and certificates, which test_security_pages creates
CONFIGS = sorted({*EXAMPLES.rglob("*.conf")} - {*(EXAMPLES / "security").rglob("*.conf")})
# This overlay includes a file of its container: test_deploy_examples checks it.
CONFIGS.remove(EXAMPLES / "deploy/system-user.conf")
# Its plugin has to be installed: test_ldap_example checks it.
CONFIGS.remove(EXAMPLES / "ldap_authenticator/server.conf")
#: environment variables that some of them use
VARIABLES = {
    "PASSWORD": "secret",
    "NATS_TOKEN": "secret",
    "JETSTREAM_KEY": "c2VjcmV0+/8=",
    "NAME": "e1",
    "SITE": "oslo",
    "HUB": "nats://127.0.0.1:7422",
    "CLUSTER": "east",
    "EAST": "nats://e:7222",
    "WEST": "nats://w:7222",
    "CLIENT_PORT": "4222",
    "ROUTE_PORT": "6222",
    "GATEWAY_PORT": "7222",
}


@pytest.fixture(scope="module")
def examples() -> dict[str, tuple[int, str]]:
    """The results for all configurations among the examples."""
    return _check(CONFIGS, **VARIABLES)


@pytest.mark.parametrize("config", CONFIGS, ids=lambda path: path.relative_to(ROOT).as_posix())
def test_example_configuration_is_valid(config: Path, examples: dict[str, tuple[int, str]]) -> None:
    code, output = examples[str(config)]
    assert code == 0, output


def _run(*command: str, **env: str) -> str:
    result = subprocess.run(
        [sys.executable, *command],
        env={**os.environ, **env},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert result.returncode == 0, result.stdout
    return result.stdout


def test_hello_program_publishes_and_requests(server: ChildServer) -> None:
    output = _run(str(EXAMPLES / "hello.py"), server.url)
    assert output.splitlines() == ["greet.joe: hello", "nice to meet you, joe"]


def test_example_test_suite_passes() -> None:
    """The test suite in the guide to testing an application."""
    options = ["-q", "-p", "no:cacheprovider", "--rootdir", str(EXAMPLES / "testing")]
    output = _run("-m", "pytest", *options, str(EXAMPLES / "testing"))
    assert re.search(r"\b\d+ passed", output)


def test_example_authenticator_checks_passwords(
    pubsub_server_factory: ServerFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLES / "authenticator"))
    config = (EXAMPLES / "authenticator" / "server.conf").read_text()
    server = pubsub_server_factory(config, args=["-D"])

    async def connect(user: str, password: str) -> int:
        client = await nats.connect(server.url, user=user, password=password, allow_reconnect=False)
        await client.close()
        return client.max_payload

    async def refuse(*credentials: str) -> None:
        with pytest.raises((nats.errors.Error, OSError)):
            await connect(*credentials)

    assert asyncio.run(connect("ann", "secret"))
    asyncio.run(refuse("ann", "guess"))
    asyncio.run(refuse("bob", "secret"))
    assert "bob from 127.0.0.1" in server.log


def test_example_router_backend_delivers_and_logs(
    pubsub_server_factory: ServerFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLES / "router_backend"))
    server = pubsub_server_factory(args=["--router", "audited"])
    _run(str(EXAMPLES / "hello.py"), server.url)
    assert "First message on greet.joe" in server.log
    assert "  Router:   audited\n" in server.log


def test_embedded_server_publishes_the_time(free_port: Callable[[], int]) -> None:
    port = free_port()
    code = "import sys; sys.argv[0] = 'twistd'; from twisted.scripts.twistd import run; run()"
    process = subprocess.Popen(
        [sys.executable, "-c", code, "--pidfile=", "-ny", str(EXAMPLES / "embed.tac")],
        env={**os.environ, "PORT": str(port)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert process.stdout is not None
    try:
        assert any("Server is ready" in line for line in process.stdout)
        with socket.create_connection(("127.0.0.1", port), timeout=PATIENCE) as connection:
            stream = connection.makefile("rwb", buffering=0)
            stream.write(b'CONNECT {"verbose":false}\r\nSUB clock.* 1\r\n')
            assert stream.readline().startswith(b"INFO ")
            assert stream.readline() == b"MSG clock.tick 1 24\r\n"
    finally:
        process.terminate()
        output, _ = process.communicate(timeout=60)
    assert "Server Shut Down" in output


def test_in_process_example_connects_without_a_port() -> None:
    lines = _run(str(EXAMPLES / "in_process.py")).splitlines()
    assert lines[0].startswith("INFO {")
    assert lines[1:] == ["MSG greet 1 5", "hello"]
