"""Everything that the stage needs from the network, which its nodes cannot reach.

Each function returns a path in the cache, and fills it only once. No image registry is used.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from importlib.metadata import requires
from pathlib import Path

from packaging.requirements import Requirement

from tests.containers.progress import say
from tests.support.conda import python_command

ROOT = Path(__file__).parents[2]
CACHE = Path(os.environ.get("PUBSUB_CONTAINERS_DIR", "/var/cache/pubsub-containers")).resolve()

_ENGINE = ROOT / "pubsub/consensus/engine"
_NODE = (
    "docker.io,docker-cli,docker-buildx,docker-compose,containerd,runc,containernetworking-plugins,"
    "iptables,iproute2,conntrack,openssl,tini,curl,ca-certificates,procps"
)
_SLIM = "ca-certificates,netbase,tzdata"
#: That of the Dockerfile.
_PYTHON = "3.15"
_KUBERNETES = (
    *(f"kubernetes-{part}=1.34" for part in ("server", "node", "client")),
    *("kubernetes-helm", "etcd", "coredns"),
)
RELOADER = "0.23.0"


def _run(*command: object, **variables: str) -> None:
    with (CACHE / "downloads.log").open("a") as log:
        done = subprocess.run(
            list(map(str, command)), stdout=log, stderr=log, env=os.environ | variables
        )
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed: see {log.name}")


def _once(name: str, recipe: object, fill: Callable[[Path], None]) -> Path:
    """Fill the directory again if ``recipe`` has changed, or the last attempt was interrupted."""
    directory, stamp = CACHE / name, CACHE / f"{name}.done"
    digest = hashlib.sha256(repr(recipe).encode()).hexdigest()
    if not stamp.exists() or stamp.read_text() != digest:
        say(f"downloading into {directory}")
        stamp.unlink(missing_ok=True)
        # An interrupted debootstrap may have left /proc mounted.
        _run("rm", "-rf", "--one-file-system", directory)
        fill(directory)
        stamp.write_text(digest)
    return directory


def _debian(directory: Path, packages: str) -> None:
    _run("debootstrap", "--variant=minbase", f"--include={packages}", "trixie", directory)
    for each in directory.glob("var/cache/apt/archives/*.deb"):
        each.unlink()


def node() -> Path:
    """The root file system of a node, with Docker and containerd."""
    return _once("node", _NODE, lambda directory: _debian(directory, _NODE))


def kubernetes() -> Path:
    create = ["micromamba", "create", "--yes", "--quiet", "-c", "conda-forge", "--prefix"]
    return _once("kubernetes", _KUBERNETES, lambda prefix: _run(*create, prefix, *_KUBERNETES))


def python() -> Path:
    """Debian 13 with conda-forge's Python stands in for the image ``python:VERSION-slim``."""

    def fill(directory: Path) -> None:
        _debian(directory, _SLIM)
        prefix = directory / "usr/local"
        shutil.rmtree(prefix)
        _run(*python_command(prefix, "--relocate-prefix=/usr/local", "pip", version=_PYTHON))

    return _once("python", (_SLIM, _PYTHON), fill)


def compilers() -> Path:
    """The same with a C compiler, for ``python:VERSION``."""
    install = "apt-get install -y --no-install-recommends gcc libc6-dev"

    def fill(directory: Path) -> None:
        _run("cp", "-a", python(), directory)
        _run("chroot", directory, "sh", "-ec", f"apt-get update; {install}; apt-get clean")

    return _once("compilers", (_SLIM, _PYTHON, install), fill)


def libraries() -> Path:
    """The wheels and Go modules that the Dockerfile would download."""
    wanted = ["setuptools", "Cython"]
    for each in map(Requirement, requires("txpubsub") or ()):
        if each.marker is None or each.marker.evaluate({"extra": "all"}):
            each.marker = None
            wanted.append(str(each))

    def fill(directory: Path) -> None:
        pip, wheels = (sys.executable, "-m", "pip"), directory / "wheels"
        # For another version of Python, pip takes only wheels, and PyPI has none of nkeys.
        _run(*pip, "wheel", "--no-deps", "--wheel-dir", wheels, "nkeys")
        other = (f"--python-version={_PYTHON}", "--only-binary=:all:")
        _run(*pip, "download", *other, "--find-links", wheels, "--dest", wheels, *wanted)
        modules = directory / "modules"
        _run("go", "-C", _ENGINE, "mod", "download", GOMODCACHE=str(modules), GOTOOLCHAIN="local")
        (modules / "cache/download").rename(directory / "go")
        shutil.rmtree(modules)

    return _once("libraries", (_PYTHON, wanted, (_ENGINE / "go.sum").read_text()), fill)


def reloader() -> Path:
    """The program that the Helm chart runs beside each server."""
    name, module = "nats-server-config-reloader", f"github.com/nats-io/nack@v{RELOADER}"

    def fill(directory: Path) -> None:
        # This needs only the versions that the module pins, whereas `go install` lists all.
        found = subprocess.check_output(["go", "mod", "download", "-json", module], cwd=CACHE)
        _run("go", "-C", json.loads(found)["Dir"], "build", "-o", directory / name, f"./cmd/{name}")

    return _once("reloader", module, fill) / name
