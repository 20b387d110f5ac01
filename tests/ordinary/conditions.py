"""Makes the machine of each server worse, whichever program it runs."""

import os
import sys
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

from tests.support.patience import wait_for

#: Seconds of a sync on a slow disk, such as a throttled network volume.
SLOW_SYNC = 0.06
#: Microseconds over which the kernel counts CPU time, as in Kubernetes and Docker.
_PERIOD = 100_000
_CGROUPS = Path("/sys/fs/cgroup")


class Conditions(NamedTuple):
    """What applies to all servers of a run."""

    slow_disk: bool = False
    #: the CPU time of each server, in cores; 0 for no limit
    cpu: float = 0.0

    def prefix(self, stack):
        """Return the words that run one server so. It has to end before ``stack`` does."""
        words = _with_slow_syncs() if self.slow_disk else ()
        # strace comes first, so that its time does not count as that of the server.
        return (*words, *stack.enter_context(_throttled(self.cpu))) if self.cpu else words


def why_no_throttling():
    """Return what this machine lacks, ``""`` if nothing."""
    try:
        with _throttled(1):
            return ""
    except OSError as error:
        return f"--cpu needs a writable cgroup with the cpu controller: {error}"


def _with_slow_syncs():
    """A preloaded library would not reach the syncs of Go."""
    calls = "fsync,fdatasync,syncfs"
    delay = f"--inject={calls}:delay_exit={SLOW_SYNC * 1e6:.0f}"
    return "strace", "-D", "-f", "--seccomp-bpf", "-o", "/dev/null", f"--trace={calls}", delay


@contextmanager
def _throttled(cores):
    """Create a cgroup of version 1 or 2, and yield the words that run a command in it."""
    is_unified, quota = (_CGROUPS / "cgroup.controllers").exists(), round(cores * _PERIOD)
    parent = _CGROUPS if is_unified else _CGROUPS / "cpu"
    group = Path(mkdtemp(prefix=f"pubsub-ordinary-{os.getpid()}-", dir=parent))
    members = group / "cgroup.procs"
    try:
        if is_unified:
            (group / "cpu.max").write_text(f"{quota} {_PERIOD}")
        else:
            (group / "cpu.cfs_period_us").write_text(str(_PERIOD))
            (group / "cpu.cfs_quota_us").write_text(str(quota))
        yield "sh", "-c", 'echo $$ >"$0" && exec "$@"', str(members)
        _show_throttling(group)
    finally:
        # Workers end a moment after their supervisor.
        wait_for(lambda: not members.read_text(), f"the end of the processes in {group}")
        group.rmdir()


def _show_throttling(group):
    """A limit that a server never reaches proves nothing."""
    figures = dict(map(str.split, (group / "cpu.stat").read_text().splitlines()))
    if int(figures["nr_periods"]) > 1:
        line = "     a server was throttled in {nr_throttled} of {nr_periods} periods\n"
        sys.stderr.write(line.format_map(figures))
