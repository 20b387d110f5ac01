"""The limit of open files."""

from __future__ import annotations

import os
import platform
import resource
import subprocess
import sys

import pytest

from pubsub.process.limits import raise_descriptor_limit


class Kernel:
    """The two functions of ``resource``, with an artificial limit."""

    def __init__(self, soft: int, hard: int, refuses: bool = False) -> None:
        self.limits = (soft, hard)
        self.refuses = refuses

    def getrlimit(self, which: int) -> tuple[int, int]:
        assert which == resource.RLIMIT_NOFILE
        return self.limits

    def setrlimit(self, which: int, limits: tuple[int, int]) -> None:
        assert which == resource.RLIMIT_NOFILE
        if self.refuses:
            raise ValueError("not allowed to raise maximum limit")
        self.limits = limits


INFINITE = resource.RLIM_INFINITY


@pytest.mark.parametrize(
    ("kernel", "result"),
    [
        (Kernel(1024, 524288), 524288),
        (Kernel(4096, 4096), 4096),
        (Kernel(1024, INFINITE), 1 << 20),
        (Kernel(1 << 21, INFINITE), 1 << 21),
        (Kernel(INFINITE, INFINITE), INFINITE),
        (Kernel(1024, 4096, refuses=True), 1024),
    ],
)
def test_soft_limit_is_raised_to_the_hard_limit(
    kernel: Kernel, result: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resource, "getrlimit", kernel.getrlimit)
    monkeypatch.setattr(resource, "setrlimit", kernel.setrlimit)
    hard = kernel.limits[1]
    assert raise_descriptor_limit() == result
    assert kernel.limits == (result, hard)


def test_limit_is_raised_as_far_as_the_system_allows(monkeypatch: pytest.MonkeyPatch) -> None:
    """As on macOS, which reports no hard limit, but has one."""
    kernel = Kernel(256, INFINITE)

    def setrlimit(which, limits):
        kernel.refuses = limits[0] > 24576
        kernel.setrlimit(which, limits)

    monkeypatch.setattr(resource, "getrlimit", kernel.getrlimit)
    monkeypatch.setattr(resource, "setrlimit", setrlimit)
    assert raise_descriptor_limit() == kernel.limits[0] == 16384


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux waits when the table grows")
def test_the_table_of_descriptors_grows_without_leaving_one_open() -> None:
    code = (
        "import os; from pubsub.process.limits import grow_descriptor_table as grow; grow(1000);"
        "print(open('/proc/self/status').read(), os.listdir('/proc/self/fd'))"
    )
    shown = subprocess.check_output([sys.executable, "-c", code], text=True)
    assert int(shown.split("FDSize:")[1].split()[0]) >= 1000
    assert "'999'" not in shown


@pytest.mark.skipif(
    platform.libc_ver()[0] != "glibc" or "LD_PRELOAD" in os.environ, reason="needs glibc's malloc"
)
@pytest.mark.parametrize(("variables", "heaps"), [({}, 1), ({"MALLOC_ARENA_MAX": "2"}, 2)])
def test_threads_share_one_heap_by_default(variables: dict[str, str], heaps: int) -> None:
    program = """if True:
        import ctypes, threading
        from pubsub.process.limits import use_one_heap
        use_one_heap()
        (thread := threading.Thread(target=bytearray, args=[10_000])).start()
        thread.join()
        ctypes.CDLL(None).malloc_stats()
    """
    environment = {name: value for name, value in os.environ.items() if "MALLOC" not in name}
    environment |= variables
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, env=environment)
    assert done.stderr.count(b"Arena ") == heaps
