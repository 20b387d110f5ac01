"""A machine for Docker or Kubernetes, made of namespaces and cgroups, with no link to the outside.

Its processes end with this one. Meanwhile this thread, and the threads that it starts, are in the
node's network, so a client reaches published ports and Services, and nothing of the host.
"""

from __future__ import annotations

import os
import platform
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bench.cgroups import Cgroups, NoCgroups, delegate, find_cgroups, new_cgroup
from tests.containers import downloads
from tests.containers.downloads import CACHE, ROOT
from tests.containers.progress import PATIENCE, Unavailable, say, wait_for

ADDRESS = "10.200.0.1"
_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_HOST_NETWORK = Path("/proc/self/ns/net")
_NAMESPACES = ("--cgroup", "--mount", "--net", "--pid", "--uts", "--ipc")


def check_machine() -> None:
    """:raises Unavailable: this machine cannot have a node."""
    if platform.system() != "Linux" or os.geteuid() != 0:
        raise Unavailable("it needs Linux and root")
    for program in "debootstrap", "micromamba", "unshare", "nsenter", "go", "cc", "nats":
        if not shutil.which(program):
            raise Unavailable(f"{program} is not on PATH")
    try:
        find_cgroups()
    except NoCgroups as reason:
        raise Unavailable(str(reason)) from reason
    for user in (), ("--user", "--map-root-user"):
        command = ["unshare", *user, *_NAMESPACES, "--fork", "--mount-proc", "true"]
        if (done := subprocess.run(command, capture_output=True, text=True)).returncode:
            raise Unavailable(f"the machine refuses namespaces: {done.stderr.strip()}")


@contextmanager
def _cgroups(cgroups: Cgroups, name: str) -> Iterator[list[Path]]:
    """A new cgroup in each hierarchy, as near to ours as possible, so that its limits apply."""
    with ExitStack() as stack:
        children = []
        for controller, parent in cgroups.parents.items():
            children.append(child := stack.enter_context(new_cgroup(parent, name)))
            if controller == "cpuset":
                for each in "cpuset.cpus", "cpuset.mems":
                    (child / each).write_text((parent / each).read_text())
            # By default, all processes of the node together weigh as much as one outside.
            for each, usual in ("cpu.shares", 1024), ("cpu.weight", 100):
                if (child / each).exists():
                    (child / each).write_text(str(4 * usual))
        yield children


def _joining(cgroups: list[Path]) -> str:
    return "".join(f"echo $$ >{shlex.quote(str(each))}/cgroup.procs\n" for each in cgroups)


class Node(ExitStack):
    """``state`` has the logs of the daemons, and of all commands in ``log/commands``."""

    def __init__(self, name: str, *, has_own_users: bool = False) -> None:
        super().__init__()
        self.name, self.state = name, CACHE / f"{name}-node"
        self.enter = self.state / "enter"
        self.cgroups = find_cgroups()
        self._user = ["--user"] if has_own_users else []

    def __enter__(self) -> Node:
        try:
            self._boot()
            self._copy_checkout()
            shutil.copy(shutil.which("nats"), self.root / "usr/local/bin")
        except BaseException:
            self.close()
            raise
        return self

    def _boot(self) -> None:
        debian = downloads.node()
        say(f"starting the node for {self.name}")
        for each in "changes", "overlay", "log":
            shutil.rmtree(self.state / each, ignore_errors=True)
        (self.state / "log").mkdir(parents=True)
        self._log = self.enter_context((self.state / "log/commands").open("a", buffering=1))
        own = self.enter_context(_cgroups(self.cgroups, f"pubsub-{self.name}-{os.getpid()}"))
        script = Path(__file__).with_name("node.sh")
        start = [
            "unshare",
            *_NAMESPACES,
            "--fork",
            "--kill-child",
            script,
            debian,
            self.state,
            CACHE,
            str(self.cgroups.version),
        ]
        # Only a process outside a user namespace can give it more than one user.
        pause = ["unshare", *self._user, "sh", "-c", 'echo; read _; exec "$@"', "-"]
        process = subprocess.Popen(
            ["sh", "-ec", f'{_joining(own)}exec "$@"', "-", *pause, *start],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={"PATH": _PATH}, bufsize=0,
        )  # fmt: skip
        self.enter_context(process)
        process.stdout.readline()
        for each in ("uid_map", "gid_map") if self._user else ():
            Path(f"/proc/{process.pid}/{each}").write_text("0 0 65536")
        process.stdin.write(b"\n")
        if process.stdout.readline() != b"ready\n":
            raise RuntimeError("node.sh has failed, with the message above")
        pid = int(subprocess.check_output(["pgrep", "-P", str(process.pid)]))
        self.root = Path(f"/proc/{pid}/root")
        # The node's first cgroup is the root of its namespace, below which the engines add theirs.
        join = _joining([delegate(*own)] if self.cgroups.version == 2 else own)
        self.enter.write_text(
            f"#!/bin/sh -e\n{join}exec nsenter -t {pid} {' '.join((*self._user, *_NAMESPACES))} "
            f'env -i -C /work HOME=/root PATH={_PATH}:/cache/kubernetes/bin "$@"\n'
        )
        self.enter.chmod(0o755)
        self.callback(self.enter.unlink)
        self.callback(os.setns, self.enter_context(_HOST_NETWORK.open("rb")))
        with Path(f"/proc/{pid}/ns/net").open("rb") as network:
            os.setns(network)

    def _copy_checkout(self) -> None:
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.check_output(listing, cwd=ROOT).split(b"\0")[:-1]
        present = (each for each in names if os.path.lexists(ROOT / os.fsdecode(each)))
        subprocess.run(
            ["xargs", "-0", "cp", "-a", "--parents", "-t", self.root / "work"],
            input=b"\0".join(present), cwd=ROOT, check=True,
        )  # fmt: skip

    def write(self, path: str, text: str) -> None:
        target = self.root / Path("/work", path).relative_to("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def daemon(self, command: str) -> None:
        """Start a program that runs until the node ends."""
        self.run(f"{command} >/var/log/{command.split()[0]} 2>&1 </dev/null &")

    def attempt(self, script: str, patience: float = PATIENCE, setup: str = "") -> tuple[int, str]:
        """Run Bash in a copy of the checkout; return the status, and both outputs as one text."""
        self._log.write(f"\n$ {script}\n")
        what = f"`{' '.join(script.split())[:70]}`"
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            process = subprocess.Popen(
                [self.enter, "bash", "-e", "-o", "pipefail", "-c", f"{setup}\n{script}"],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )  # fmt: skip
            try:
                wait_for(lambda: process.poll() is not None, what, patience)
            finally:
                process.kill()
                output.seek(0)
                self._log.write(text := output.read())
        return process.wait(), text.strip()

    def succeeds(self, script: str) -> bool:
        return self.attempt(script)[0] == 0

    def run(self, script: str, patience: float = PATIENCE, setup: str = "") -> str:
        status, output = self.attempt(script, patience, setup)
        assert status == 0, f"{script}\nhas ended with {status}:\n{output[-4000:]}"
        return output
