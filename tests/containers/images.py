"""Builds the image as the manual says, and stand-ins for the images that a registry would have."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.containers import downloads
from tests.containers.downloads import CACHE, ROOT
from tests.containers.node import ADDRESS, Node
from tests.containers.progress import say, wait_for

DEPLOY = ROOT / "examples/deploy"
#: With the placeholder as its name, the image needs no change to the manifests.
(IMAGE,) = re.findall(r" image: (\S+)", (DEPLOY / "kubernetes.yaml").read_text())
PAUSE = "localhost/pause:1"
#: The images of Kubernetes' node.
ARCHIVE = CACHE / "images.tar"
#: Seconds for compiling the server on a busy machine.
_BUILD_PATIENCE = 3600

_PAUSE_SOURCE = """
#include <signal.h>
#include <unistd.h>
static void end(int number) { _exit(0); }
int main(void) { signal(SIGCHLD, SIG_IGN); signal(SIGTERM, end); for (;;) pause(); }
"""


@contextmanager
def docker_node() -> Iterator[Node]:
    """A node with Docker Engine, which keeps its images from run to run."""
    downloads.compilers()
    downloads.libraries()
    with Node("docker") as node:
        node.daemon(f"dockerd --dns {ADDRESS}")
        wait_for(lambda: node.succeeds("docker info"), "Docker")
        remove_containers(node)
        say(node.run("docker version -f 'Docker {{.Server.Version}}'; docker compose version"))
        yield node


def remove_containers(node: Node) -> None:
    node.run("docker ps -aq | xargs -r docker rm -f; docker volume prune -af")
    node.run("docker network prune -f")


def _import(node: Node, name: str, directory: Path) -> None:
    stamp = directory.stat().st_mtime_ns
    if node.attempt(f"docker inspect -f '{{{{.Comment}}}}' {name}")[1] != str(stamp):
        say(f"importing {directory}")
        with subprocess.Popen(["tar", "-cC", directory, "."], stdout=subprocess.PIPE) as tar:
            command = [node.enter, "docker", "import", "-m", str(stamp), "-", name]
            subprocess.run(command, stdin=tar.stdout, stdout=subprocess.DEVNULL, check=True)
        assert tar.returncode == 0


def _derive(node: Node, name: str, context: str, *lines: str) -> None:
    node.write("/tmp/Dockerfile", "\n".join(lines))
    node.run(f"docker build -t {name} -f /tmp/Dockerfile {context}")


def build(node: Node, command: str) -> None:
    """Run the manual's ``command``, which makes the image ``pubsub``."""
    go = subprocess.check_output(["go", "env", "GOROOT"], text=True).strip()
    _import(node, "python:3.15-slim", downloads.python())
    _import(node, "compilers", downloads.compilers())
    _import(node, "go", Path(go))
    node.run("mkdir -p /tmp/empty")
    _derive(node, "golang:1.27", "/tmp/empty", "FROM scratch", "COPY --from=go / /usr/local/go")
    _derive(
        node, "python:3.15", "/cache/libraries", "FROM compilers", "COPY . /offline",
        "ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/offline/wheels GOPROXY=file:///offline/go",
        "ENV CFLAGS=-O0 PUBSUB_RAFT=yes",
    )  # fmt: skip
    say(f"$ {command}")
    node.run(command, _BUILD_PATIENCE)
    node.run("docker tag pubsub compiled; docker image prune -f")
    node.run("docker builder prune -f --keep-storage 4GB")


def refresh(node: Node) -> None:
    """Make ``pubsub`` from the last build and the checkout's Python files, without compiling."""
    assert node.succeeds("docker inspect compiled"), "there is no earlier build"
    where = "import pubsub; print(*pubsub.__path__)"
    package = node.run(f"docker run --rm --entrypoint python3 compiled -c '{where}'")
    _derive(
        node, "pubsub", "pubsub", "FROM compiled", "USER 0", f"COPY . {package}",
        f"RUN python3 -m compileall -q {package}", "USER 999:999",
    )  # fmt: skip


def export(node: Node, reloader: Path | None) -> None:
    """Write ``ARCHIVE``; with a ``reloader``, it also has the images of the Helm chart."""
    say("exporting the images for Kubernetes")
    node.run(f"mkdir -p /tmp/programs; docker tag pubsub {IMAGE}")
    programs = node.root / "tmp/programs"
    compiler = ["cc", "-static", "-xc", "-", "-o", programs / "pause"]
    subprocess.run(compiler, input=_PAUSE_SOURCE, text=True, check=True)
    _derive(node, PAUSE, "/tmp/programs", "FROM scratch", "COPY pause /", 'ENTRYPOINT ["/pause"]')
    # The chart starts its box through that script.
    box = "ENV XDG_CONFIG_HOME=/tmp\nRUN ln -s /usr/bin/env /entrypoint.sh"
    stand_ins = {"natsio/nats-box:0.19.7": (shutil.which("nats"), box)}
    if reloader:
        peer = os.environ.get("NATS_SERVER") or shutil.which("nats-server")
        for name, program in (
            (f"natsio/{reloader.name}:{downloads.RELOADER}", reloader),
            ("nats:2.14.2-alpine", Path(peer)),
        ):
            stand_ins[name] = program, f'ENTRYPOINT ["{program.name}"]'
    for name, (program, more) in stand_ins.items():
        copy = f"COPY {Path(shutil.copy(program, programs)).name} /usr/bin/"
        _derive(node, name, "/tmp/programs", "FROM python:3.15-slim", copy, more)
    with ARCHIVE.open("wb") as archive:
        command = [node.enter, "docker", "save", IMAGE, PAUSE, *stand_ins]
        subprocess.run(command, stdout=archive, check=True)
