"""With ``PUBSUB_IMITATE=macos``, the tests and the Python processes that they start see macOS.

``kqueue`` and ``system`` change each process. The limit of descriptors and ``TMPDIR`` are
inherited. As on a Mac, Twisted's default reactor uses ``select``; a server in a process or thread
of its own uses kqueue.
"""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path

SITE = str(Path(__file__).resolve().with_name("site"))
#: The soft limit in a terminal. A program may raise it.
DESCRIPTORS = 256
#: The length of ``/private/var/folders/XX/ID/T``, where ID has 30 characters.
TMPDIR_LENGTH = 56


def child_environment() -> dict[str, str]:
    """The environment in which a new Python process imitates macOS."""
    path = os.pathsep.join(filter(None, [SITE, os.environ.get("PYTHONPATH")]))
    return {**os.environ, "PYTHONPATH": path}


def imitate_if_asked() -> None:
    """Begin the imitation. Call this before anything imports the reactor."""
    wanted = os.environ.get("PUBSUB_IMITATE", "")
    if wanted not in ("", "macos"):
        raise ValueError(f"PUBSUB_IMITATE can only be macos, not {wanted!r}")
    if not wanted or sys.platform != "linux":
        return
    import resource

    from tests.macos import kqueue, system

    directory = f"{tempfile.gettempdir()}/macos-{os.getuid()}-".ljust(TMPDIR_LENGTH, "x")
    os.makedirs(directory, 0o700, exist_ok=True)
    os.environ.update(child_environment(), TMPDIR=directory)
    tempfile.tempdir = None
    # Some tests make the PYTHONPATH of a child from this list.
    sys.path.insert(0, SITE)
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(DESCRIPTORS, hard), hard))
    kqueue.install()
    system.install()
