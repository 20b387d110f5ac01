"""A real ext4 file system, with its page cache, on a device that delays each read and write.

The device's bytes are in memory, so it shows nothing about durability. All child processes have
their own sessions: Ctrl-C must not end them before the file system is thawed and unmounted.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.generator import Failure

__all__ = ["CloudDisk", "cloud_disk"]

#: The usual latency of a network volume with SSDs.
_MICROSECONDS = 1000
_NEEDS = "the cloud disk needs root, a C compiler, libfuse 3 with its headers, and mkfs.ext4"


def _run(*command: str | Path) -> str:
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, check=False, start_new_session=True
        )
    except OSError as error:
        raise Failure(f"{_NEEDS}: {error}") from error
    if done.returncode:
        raise Failure(f"{_NEEDS}: {command[0]}: {done.stderr.strip()}")
    return done.stdout.strip()


@dataclass(frozen=True)
class CloudDisk:
    """A file system that :func:`cloud_disk` has mounted."""

    path: Path
    #: the number of its loop device
    device: int

    def evict(self) -> None:
        """Drop its files from the page cache, as happens to data that is larger than memory."""
        for directory, _, names in os.walk(self.path):
            for name in names:
                with contextlib.suppress(FileNotFoundError), Path(directory, name).open() as file:
                    os.fsync(file.fileno())
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    @contextlib.contextmanager
    def freezing(self, after: float, seconds: float) -> Iterator[None]:
        """Block all writes for a while, as a snapshot does. The block ends after the thaw.

        :raises Failure: the disk is not mounted, or cannot be frozen.
        """
        with contextlib.ExitStack() as stack:
            # After an unmount, the path would lead to the machine's own file system.
            root = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, root)
            if os.fstat(root).st_dev != self.device:
                raise Failure(f"{self.path} is not the cloud disk")
            # The shell thaws even if this process is killed.
            script = 'trap "" HUP INT TERM; sleep $1; fsfreeze -f $0; sleep $2; fsfreeze -u $0'
            command = ["sh", "-c", script, f"/proc/self/fd/{root}", f"{after:f}", f"{seconds:f}"]
            shell = subprocess.Popen(command, pass_fds=[root], start_new_session=True)
            stack.callback(shell.wait)
            yield
        if shell.returncode:
            raise Failure("fsfreeze has failed")


@contextlib.contextmanager
def _loop_device(work: Path, gigabytes: int) -> Iterator[str]:
    """Yield the path of a formatted device. After the block, it lasts as long as it is mounted."""
    program, image = work / "image", work / "device"
    source = Path(__file__).with_name("image.c")
    _run("cc", "-O2", "-I/usr/include/fuse3", "-o", program, source, "-lfuse3")
    with contextlib.ExitStack() as stack:
        memory = stack.enter_context(tempfile.TemporaryFile(dir="/dev/shm"))
        memory.truncate(gigabytes << 30)
        backing = f"/proc/{os.getpid()}/fd/{memory.fileno()}"
        _run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", backing)
        image.touch()
        _run(program, backing, str(_MICROSECONDS), image)
        stack.callback(_run, "umount", "--lazy", image)
        loop = _run("losetup", "--find", "--show", "--direct-io=on", image)
        stack.callback(_run, "losetup", "--detach", loop)
        _run("blockdev", "--setra", "256", loop)
        yield loop


@contextlib.contextmanager
def cloud_disk(gigabytes: int) -> Iterator[CloudDisk]:
    """A context manager with an empty disk, which is unmounted at the end.

    :raises Failure: this machine cannot make one.
    """
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pubsub-cloud-")))
        with _loop_device(work, gigabytes) as loop:
            disk = CloudDisk(work / "disk", Path(loop).stat().st_rdev)
            disk.path.mkdir()
            # The shell's input also ends if this process is killed.
            script = 'trap "" HUP INT TERM; read _; umount --lazy "$0"'
            shell = subprocess.Popen(
                ["sh", "-c", script, disk.path], stdin=subprocess.PIPE, start_new_session=True
            )
            stack.callback(shell.communicate)
            _run("mount", loop, disk.path)
        yield disk
