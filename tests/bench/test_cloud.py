"""``python -m bench.cloud``: small runs, and a disk that leaves nothing behind."""

from __future__ import annotations

import os
import shlex
import subprocess
from pathlib import Path

import pytest

from bench.cloud import __main__ as command
from bench.cloud.disk import CloudDisk, cloud_disk
from bench.generator import Failure
from pubsub.testing.child import OWN_COMMAND
from tests.support.needs.engine import needs_engine
from tests.support.needs.router import native_backend

_NEEDED = ("/dev/fuse", "/dev/loop-control", "/usr/include/fuse3")
needs_disk = pytest.mark.skipif(
    os.geteuid() != 0 or not all(Path(each).exists() for each in _NEEDED),
    reason="needs root, loop devices, and libfuse 3 with its headers",
)


def test_another_file_system_is_never_frozen(tmp_path, monkeypatch):
    monkeypatch.setattr(subprocess, "Popen", lambda *_, **__: pytest.fail("a command was run"))
    unmounted = CloudDisk(tmp_path, device=tmp_path.stat().st_dev + 1)
    with pytest.raises(Failure, match="not the cloud disk"), unmounted.freezing(0, 0):
        pass


@needs_disk
@pytest.mark.slow
def test_disk_is_thawed_and_unmounted_after_an_error():
    with pytest.raises(ZeroDivisionError), cloud_disk(1) as disk:  # noqa: PT012
        with pytest.raises(KeyError), disk.freezing(0, 0.1):
            raise KeyError
        assert disk.path.is_mount()
        thaw = subprocess.run(["fsfreeze", "-u", disk.path], capture_output=True, check=False)
        assert thaw.returncode, "it was still frozen"
        raise ZeroDivisionError
    assert not disk.path.parent.exists()
    assert str(disk.path.parent) not in Path("/proc/mounts").read_text()


@needs_disk
@needs_engine
@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "shown"),
    [
        ("cold --messages 3000", "frozen: another client's PING"),
        ("writes --setups one --rows jobs", "one server: jobs"),
    ],
)
def test_no_call_fails(words, shown, capsys):
    native_backend()
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--most-rounds", "1"]
    assert command.main([*words.split(), *options, "--seconds", "0.2"]) == 0
    assert shown in capsys.readouterr().out
