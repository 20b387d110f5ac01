"""A systemd of the test's own, which runs units of a directory.

It is a user manager in new namespaces for processes and mounts, so it sees nothing of the system's
systemd, and ends with the test. That needs root, as in a container.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.patience import wait_for

#: Units run in cgroups, so the manager gets an empty hierarchy. It starts only where
#: /run/systemd/system exists, and not as the first process, which has to be a system manager.
_START = """
set -e
mount -t tmpfs tmpfs /run
mkdir -p /run/systemd/system
mount -t cgroup2 none "$1/cgroup"
mkdir -p "$1/cgroup/$2/manager"
echo $$ > "$1/cgroup/$2/manager/cgroup.procs"
exec unshare --cgroup sh -c '
    mount -t cgroup2 none /sys/fs/cgroup
    /lib/systemd/systemd --user
    exit $?'
"""

_CLEAN = """
mount -t cgroup2 none "$1/cgroup" && find "$1/cgroup/$2" -depth -type d -exec rmdir {} +
"""


class UserSystemd:
    """A running systemd.

    :ivar units: the directory of its unit files.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._group = f"pubsub-test-{os.getpid()}"
        self.units = directory / "config" / "systemd" / "user"
        self.units.mkdir(parents=True)
        (directory / "cgroup").mkdir()
        runtime = directory / "runtime"
        runtime.mkdir(mode=0o700)
        self._environment = {
            **os.environ,
            "XDG_RUNTIME_DIR": str(runtime),
            "XDG_CONFIG_HOME": str(directory / "config"),
        }
        self._log = (directory / "systemd.log").open("wb")
        self._process = subprocess.Popen(
            ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
             "sh", "-c", _START, "sh", str(directory), self._group],
            env=self._environment, stdin=subprocess.DEVNULL, stdout=self._log, stderr=self._log,
        )  # fmt: skip
        self._private = runtime / "systemd" / "private"

    def running(self) -> bool:
        """Wait until it answers; return False if it cannot run here."""
        wait_for(lambda: self._process.poll() is not None or self._private.exists(), "systemd")
        return self._process.poll() is None

    def control(self, *arguments: str, fails: bool = False) -> str:
        """Run ``systemctl``, and return its output."""
        # systemd answers only processes that it can see
        number = self._process.pid
        (first,) = Path(f"/proc/{number}/task/{number}/children").read_text().split()
        inside = ["nsenter", "--mount", "--pid", f"--target={first}"]
        done = subprocess.run(
            [*inside, "systemctl", "--user", "--no-pager", *arguments],
            env=self._environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        )  # fmt: skip
        assert fails or done.returncode == 0, done.stdout
        return done.stdout

    def property(self, unit: str, name: str) -> str:
        """Return a property of a unit, such as ``StatusText``."""
        return self.control("show", unit, "--value", "-p", name).strip()

    def stop(self) -> None:
        """End it with all of its processes."""
        self._process.kill()
        self._process.wait()
        self._log.close()
        clean = ["unshare", "--mount", "sh", "-c", _CLEAN, "sh", str(self._directory), self._group]
        wait_for(lambda: subprocess.run(clean, capture_output=True).returncode == 0, "cgroups")


@contextmanager
def user_systemd(directory: Path) -> Iterator[UserSystemd]:
    """A context manager with a systemd; the test is skipped where there cannot be one."""
    if not all(map(shutil.which, ("systemctl", "unshare", "/lib/systemd/systemd"))):
        pytest.skip("systemd is not installed: apt-get install systemd")
    if os.geteuid() != 0:
        pytest.skip("a systemd of the test's own needs root: run as root")
    manager = UserSystemd(directory)
    try:
        if not manager.running():
            log = (directory / "systemd.log").read_text()
            pytest.skip(f"systemd does not run here; try docker run --privileged: {log.strip()}")
        yield manager
    finally:
        manager.stop()
