"""Lets the test suites of nats.py start this server."""

from __future__ import annotations

import os
import shlex
import socket
import sys
from pathlib import Path

from pubsub.testing.child import OWN_COMMAND

#: the environment variable that names a checkout
VARIABLE = "PUBSUB_NATS_PY"
PORTS = (4222, 4223, 4224, 4225, 8222, 8223, 8224, 8225)


def taken_ports() -> list[int]:
    taken = []
    for port in PORTS:
        with socket.socket() as probe:
            # the ports may have been closed just before, by the run with the other router
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                taken.append(port)
    return taken


def write_program(directory: Path, router: str, log: Path | None = None) -> None:
    """Create a program ``nats-server`` that starts this server.

    :param log: the file for its log, if the tests discard it.
    """
    path = os.pathsep.join(entry or os.getcwd() for entry in sys.path)
    redirection = f" 2>>{shlex.quote(str(log))}" if log is not None else ""
    program = directory / "nats-server"
    program.write_text(
        "#!/bin/sh\n"
        f"PYTHONPATH={shlex.quote(path)} exec {shlex.join(OWN_COMMAND)} "
        f'--router {router} "$@"{redirection}\n'
    )
    program.chmod(0o755)
