"""The ways to install that the manual describes give a working server, outside the checkout.

Nothing is compiled or downloaded: a new environment borrows the libraries of this one.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import venv
from importlib.metadata import distributions
from pathlib import Path
from urllib.request import urlopen

import pytest
from websockets.sync.client import connect

import twisted
from pubsub.testing.child import ChildServer
from tests.docs.pages import PAGES
from tests.support.client import Client
from tests.support.distributions import copy_tree, run
from tests.support.paths import ROOT
from tests.support.patience import PATIENCE, wait_for
from tests.support.terminal import need

OFFLINE = {
    "PIP_NO_INDEX": "1",
    # pip reads this as "isolation: 0"
    "PIP_NO_BUILD_ISOLATION": "0",
    "PIP_DISABLE_PIP_VERSION_CHECK": "1",
    "PIP_NO_CACHE_DIR": "1",
    "PIP_NO_COMPILE": "0",
    "PUBSUB_EXTENSIONS": "no",
}


@pytest.fixture(autouse=True)
def _outside_the_checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("PYTHONPATH", "MAKEFLAGS", "MAKELEVEL"):
        monkeypatch.delenv(name, raising=False)
    for name, value in OFFLINE.items():
        monkeypatch.setenv(name, value)


def environment(path: Path) -> Path:
    """Create an environment with all packages of this one but ours; return its programs."""
    # After an import of pip, later tests could not import setuptools.
    if not [*distributions(name="pip")]:
        pytest.skip("this environment has no pip: python -m ensurepip")
    venv.create(path, symlinks=True)
    packages = Path(sysconfig.get_path("purelib", vars={"base": str(path)}))
    ours = shutil.ignore_patterns("*pubsub*", "*.pth", "dropin.cache")
    borrowed = Path(twisted.__file__).parents[1]
    names = os.listdir(borrowed)
    for name in {*names} - ours("", names) - {"twisted", "__pycache__"}:
        (packages / name).symlink_to(borrowed / name)
    # pip writes our plugins into this package
    shutil.copytree(
        borrowed / "twisted", packages / "twisted", ignore=ours, copy_function=os.symlink
    )
    assert "No module named 'pubsub'" in run(path / "bin/python", "-c", "import pubsub", status=1)
    return path / "bin"


def store_a_message(port: int) -> None:
    with Client(port).connect() as client:
        assert b"did_create" in client.answer_to("$JS.API.STREAM.CREATE.S", '{"name":"S"}').payload
        assert b'"seq":1' in client.answer_to("S", "hello").payload


def test_no_page_installs_the_bare_name() -> None:
    """Whoever has that name on PyPI could run code on the reader's machine."""
    bare = re.compile(r"""(?:pip install|uv add) [^`\n]*?(?<=[ "'])txpubsub(?!(?:\[\S*\])? @)""")
    for command in ("pip install txpubsub", "uv add --dev 'txpubsub[s3]'"):
        assert bare.search(command)
    assert [page for page in PAGES if bare.search(page.read_text(encoding="utf-8"))] == []


@pytest.mark.slow
def test_installed_from_a_repository_it_stores_a_message(tmp_path: Path) -> None:
    need("git", "apt-get install git")
    source = copy_tree(tmp_path / "source")
    git = ["git", "-C", source, "-c", "user.name=a", "-c", "user.email=a@example.com"]
    for arguments in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "all"]):
        run(*git, *arguments)
    programs = environment(tmp_path / "venv")
    # older versions of pip refuse a URL without a host
    url = source.as_uri().replace("file://", "file://localhost")
    run(programs / "python", "-m", "pip", "install", f"txpubsub[all] @ git+{url}")
    shutil.rmtree(source)
    with ChildServer(tmp_path, command=[str(programs / "pubsub-server")], jetstream=True) as server:
        store_a_message(server.port)
    assert "A NATS server" in run(programs / "python", "-m", "twisted", "--help")


@pytest.mark.slow
def test_installed_from_a_wheel_it_does_what_the_image_is_used_for(
    tmp_path: Path, free_port
) -> None:
    """It stores, has WebSocket and /metrics, and obeys the command of the official Helm chart."""
    source = copy_tree(tmp_path / "source")
    programs = environment(tmp_path / "venv")
    pip = [programs / "python", "-m", "pip"]
    run(*pip, "wheel", "--no-deps", "--wheel-dir", "dist", source)
    shutil.rmtree(source)
    (wheel,) = Path("dist").iterdir()
    run(*pip, "install", wheel)
    alias = programs / "nats-server"
    alias.symlink_to("pubsub-server")
    pid_file = tmp_path / "nats.pid"
    port = free_port()
    config = (
        f'pid_file: "{tmp_path}/nats.pid"\nwebsocket {{listen: 127.0.0.1:{port}, no_tls: true}}'
    )
    with ChildServer(tmp_path, config, ["-m", "-1"], [str(alias)], jetstream=True) as server:
        store_a_message(server.port)
        with urlopen(f"{server.http_url}/metrics", timeout=PATIENCE) as page:
            assert b"jetstream_stream_total_messages" in page.read()
        with connect(f"ws://127.0.0.1:{port}", proxy=None) as client:
            assert client.recv(PATIENCE, decode=False).startswith(b"INFO ")
        run(alias, f"-sl=ldm={pid_file}")
        wait_for(lambda: "Server Exiting.." in server.log)
        assert "Entering lame duck mode" in server.log
        server.kill()


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    need("make", "apt-get install make")
    source = copy_tree(tmp_path / "clone")
    shutil.copy(ROOT / "Makefile", source)
    return source


def test_make_run_installs_once_and_serves_streams(clone: Path, free_port) -> None:
    # in place of the step that creates the environment
    (environment(clone / ".venv") / "pip").touch()
    port = free_port()
    command = ["make", "-C", clone, "run", f"FLAGS=-a 127.0.0.1 -p {port}"]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as make:
        try:
            log = ""
            while "Server is ready" not in log:
                log += (line := make.stdout.readline())
                assert line, log
            store_a_message(port)
        finally:
            make.terminate()
            make.communicate(timeout=PATIENCE)
    assert "installing the libraries" in log
    assert "the Raft library was not built (PUBSUB_EXTENSIONS=no)" in log
    assert f"PUBSUB_RAFT=yes make -C {clone} compile\n" in log
    assert any((clone / "data").iterdir())
    assert "pip" not in run("make", "-C", clone, "--dry-run", "run").replace(str(clone), "")
    (clone / "setup.py").touch()
    assert " -m pip " in run("make", "-C", clone, "--dry-run", "run")


def test_make_says_that_python_is_missing(clone: Path) -> None:
    output = run("make", "-C", clone, "run", "PYTHON=no-such-python", status=2)
    assert "pubsub needs Python 3.14 or newer" in output


def test_make_says_that_venv_is_missing(clone: Path) -> None:
    (clone / "venv.py").write_text("raise SystemExit('ensurepip is not available')")
    output = run("make", "-C", clone, "test", f"PYTHON={sys.executable}", status=2)
    assert "apt-get install python3-venv" in output


@pytest.mark.slow
@pytest.mark.time_limit(1500)
def test_make_dist_gives_a_cluster_without_go_or_a_compiler(
    clone: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    need("go", "https://go.dev/doc/install")
    (clone / "tests").mkdir()
    shutil.copy(ROOT / "tests" / "wheels.py", clone / "tests")
    with monkeypatch.context() as online:
        for name in OFFLINE:
            online.delenv(name)
        run("make", "-C", clone, "dist", f"PYTHON={sys.executable}")
    (wheel,) = (clone / "dist").iterdir()
    assert "-linux_" not in wheel.name
    programs = environment(tmp_path / "venv")
    monkeypatch.setenv("PATH", str(programs))
    run("python", "-m", "pip", "install", wheel)
    shutil.rmtree(clone)
    Path("test_replicas.py").write_text(
        "import asyncio, nats\n"
        "async def store(url):\n"
        "    async with await nats.connect(url) as client:\n"
        "        await client.jetstream().add_stream(name='S', num_replicas=3)\n"
        "        return await client.jetstream().publish('S', b'')\n"
        "def test_stored(pubsub_cluster):\n"
        "    assert asyncio.run(store(pubsub_cluster.urls)).seq == 1\n"
    )
    assert "1 passed" in run("python", "-m", "pytest", "test_replicas.py")
