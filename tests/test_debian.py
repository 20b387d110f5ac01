"""A new user installs from a Git URL on a minimal Debian 12, with pip and with uv.

The system is a chroot with conda-forge's Python, so its old Go never appears on this machine's
PATH. The tests need root, debootstrap, micromamba and the package registries.
``PUBSUB_DEBIAN_ROOT`` names a directory in which the system is kept for later runs, and
``CFLAGS=-O0`` shortens the builds.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.docs.pages import BLOCKS
from tests.support.conda import python_command
from tests.support.distributions import ENGINE, copy_tree, run
from tests.support.terminal import need
from tests.wheels import VERSIONS

pytestmark = [pytest.mark.slow, pytest.mark.time_limit(2400)]

PACKAGES = "ca-certificates,gcc,libc6-dev,git,golang-go"
PYTHON = "/opt/python"
NOBODY = "65534:65534"
CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
INHERITED = re.compile(r"CFLAGS|GOPROXY|PIP_INDEX_URL|UV_DEFAULT_INDEX|(?i:(https?|no)_proxy)")
#: The mounts end with the namespace.
ENTER = f"""
mount --rbind /proc "$1/proc"; mount --rbind /dev "$1/dev"; mount --bind "$2" "$1/home"
exec chroot --userspec={NOBODY} --groups= "$1" sh -ec "$3"
"""


def _example(page: str, word: str) -> str:
    blocks = (each for each in BLOCKS if each.language == "python" and str(each).startswith(page))
    (text,) = (each.text for each in blocks if word in each.text)
    return text


#: CI collects this file, so it notices a missing example although it does not run the tests.
EXAMPLES = {
    "hook.py": _example("docs/howto/embed.rst", "eggs"),
    "test_failover.py": _example("README.md", "pubsub_cluster"),
}


@dataclass
class Installer:
    create: str
    add: str
    #: reinstalls from the cache
    again: str
    #: the prefix of a program in the environment
    run: str


INSTALLERS = {
    "pip": Installer(
        "python3 -m venv .venv",
        ".venv/bin/pip install",
        ".venv/bin/pip install --force-reinstall --no-deps {}",
        ".venv/bin/",
    ),
    "uv": Installer("uv init --bare", "uv add", "uv sync --reinstall-package txpubsub", "uv run "),
}


@dataclass
class Debian:
    root: Path
    home: Path

    def shell(self, folder: str, script: str, status: int = 0) -> str:
        """Run a script as an unprivileged user, in a folder of the home; return all output."""
        script = f"mkdir -p ~/{folder}; cd ~/{folder}; {script}"
        done = subprocess.run(
            ["unshare", "--mount", "sh", "-ec", ENTER, "sh", self.root, self.home, script],
            env={
                **{name: value for name, value in os.environ.items() if INHERITED.fullmatch(name)},
                "HOME": "/home",
                "PATH": f"{PYTHON}/bin:/usr/bin:/usr/sbin:/home/tools/bin",
                "SSL_CERT_FILE": CERTIFICATES,
                "PIP_CERT": CERTIFICATES,
            },
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        assert done.returncode == status, done.stdout[-6000:]
        return done.stdout

    def source(self, name: str, *, is_small: bool) -> Path:
        """Copy the sources; a small copy has one empty module in place of the compiled ones."""
        tree = copy_tree(self.home / name)
        if is_small:
            for path in tree.rglob("*.p[yx][xd]"):
                path.unlink()
            (tree / "pubsub/router/native/engine.pyx").touch()
        run("chown", "-R", NOBODY, tree)
        return tree

    def project(self, name: str, installer: Installer, *, is_small: bool) -> str:
        """Create a project with the examples; return the requirement of pubsub."""
        source = self.source(f"{name}-source", is_small=is_small).name
        commit = self.shell(
            source,
            "git init -qb main; git add .; "
            "git -c user.name=a -c user.email=a@example.com commit -qm all; git rev-parse HEAD",
        )
        self.shell(name, installer.create)
        for file, text in EXAMPLES.items():
            (self.home / name / file).write_text(text)
        # pip caches the wheel only if the URL names a commit.
        return f"'txpubsub @ git+file://localhost/home/{source}@{commit.strip()}'"


@pytest.fixture(scope="module")
def debian(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Debian]:
    if sys.platform != "linux" or os.geteuid():
        pytest.skip("a chroot needs Linux and root")
    need("debootstrap", "apt-get install debootstrap")
    need("micromamba", "see https://mamba.readthedocs.io")
    directory = tmp_path_factory.mktemp("debian")
    root = Path(os.environ.get("PUBSUB_DEBIAN_ROOT") or directory / "root")
    if not (root / "usr/bin/go").exists():
        run("debootstrap", "--variant=minbase", f"--include={PACKAGES}", "bookworm", root)
    if not (prefix := Path(f"{root}{PYTHON}")).exists():
        run(*python_command(prefix, f"--relocate-prefix={PYTHON}", version=VERSIONS[-1]))
    # It reaches the registries as this machine does.
    for name in filter(os.path.exists, ("/etc/hosts", "/etc/resolv.conf", CERTIFICATES)):
        shutil.copyfile(name, f"{root}{name}")
    system = Debian(root, directory / "home")
    system.home.mkdir()
    run("chown", NOBODY, system.home)
    assert system.shell("", "id -un; go env GOVERSION").startswith("nobody\ngo1.19")
    system.shell("", "python3 -m venv tools; tools/bin/pip install uv")
    yield system
    # more than a gigabyte
    shutil.rmtree(directory)


def test_toolchain_with_another_checksum_is_refused(debian: Debian) -> None:
    sums = debian.source("checksum", is_small=True) / ENGINE / "toolchain.sum"
    sums.write_text(re.sub(r"(?<!go\.mod) h1:....", " h1:AAAA", sums.read_text()))
    output = debian.shell("checksum", "PUBSUB_RAFT=yes uv build --wheel || exit 9", status=9)
    assert re.search(r"cannot fetch it: .*golang.org/toolchain.*checksum mismatch", output), output
    assert "building the Raft library" not in output


@pytest.mark.parametrize("name", INSTALLERS)
def test_documented_examples_work(debian: Debian, name: str) -> None:
    tool, folder = INSTALLERS[name], f"readme-{name}"
    requirement = debian.project(folder, tool, is_small=False)
    debian.shell(folder, f"{tool.add} {requirement} pytest-asyncio")
    assert "not built" not in debian.shell(folder, f"{tool.run}pubsub-server --version")
    debian.shell(folder, f"{tool.run}python -c 'import pubsub.router.native.engine'")
    assert "b'eggs'" in debian.shell(folder, f"{tool.run}python hook.py")
    assert "1 passed" in debian.shell(folder, f"{tool.run}pytest")


@pytest.mark.parametrize("name", INSTALLERS)
def test_printed_command_rebuilds_despite_the_cache(debian: Debian, name: str) -> None:
    tool, folder = INSTALLERS[name], f"rebuild-{name}"
    requirement = debian.project(folder, tool, is_small=True)
    version = f"{tool.run}pubsub-server --version"
    debian.shell(folder, f"CC=no-cc GOTOOLCHAIN=local {tool.add} {requirement} pytest-asyncio")
    # The negative control: with working tools, the usual way to reinstall changes nothing.
    debian.shell(folder, tool.again.format(requirement))
    report = debian.shell(folder, version)
    assert "compiled modules were not built (there is no program no-cc)" in report
    assert "Raft library was not built (go1.19" in report
    assert re.fullmatch(r"nats-server: v\S+\n", debian.shell(folder, f"{version} 2>/dev/null"))
    install, rebuild = (line.strip() for line in report.splitlines()[-2:])
    assert install == "sudo apt-get install gcc python3-dev golang-go"
    error = debian.shell(folder, f"{tool.run}pytest", status=1)
    assert install in error
    assert rebuild in error
    debian.shell(folder, rebuild)
    assert "not built" not in debian.shell(folder, version)
