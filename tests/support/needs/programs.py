"""Finds the programs of other implementations, and skips a test that lacks one."""

from __future__ import annotations

import os
import re
import shutil
import subprocess

import pytest

from pubsub._release import NATS_VERSION

#: The release of nats-server whose monitoring and system messages are followed.
_FOLLOWED = tuple(map(int, NATS_VERSION.split(".")))

_INSTALL = {
    "nats": "go install github.com/nats-io/natscli/nats@v0.5.1",
    "nsc": "go install github.com/nats-io/nsc/v2@v2.16.0",
    "nats-server": "apt-get install nats-server",
}


def program(variable: str, *names: str) -> str:
    """Return the path of another implementation's program; skip the test if it is missing.

    :param variable: an environment variable that takes precedence over PATH.
    """
    given = os.environ.get(variable)
    found = given or next(filter(None, map(shutil.which, names)), None)
    if not found:
        setting = f" or set {variable} to its path" if variable else ""
        pytest.skip(f"{names[0]} was not found: {_INSTALL.get(names[0], 'install it')}{setting}")
    return found


def newer_server() -> str:
    """The nats-server in the variable NATS_SERVER; skips the test if that is not set.

    The one on PATH may be old, such as Debian's.
    """
    found = os.environ.get("NATS_SERVER")
    if not found:
        pytest.skip(
            "NATS_SERVER is not set: set it to the path of a current nats-server "
            "(go install github.com/nats-io/nats-server/v2@latest)"
        )
    return found


def version_of(command: str) -> tuple[int, ...]:
    """Return the version from ``command --version``: (2, 9, 10)."""
    output = subprocess.run([command, "--version"], capture_output=True, text=True, timeout=30)
    found = re.search(r"v?(\d+)\.(\d+)\.(\d+)", output.stdout + output.stderr)
    assert found, f"{command} does not tell its version"
    return tuple(map(int, found.groups()))


@pytest.fixture(scope="session")
def followed_server() -> str:
    """The path of a nats-server of the version that this server follows, since the output of others
    differs."""
    command = program("NATS_SERVER", "nats-server")
    found = version_of(command)
    if found != _FOLLOWED:
        names = [".".join(map(str, version)) for version in (found, _FOLLOWED)]
        pytest.skip(f"{command} is {names[0]}: set NATS_SERVER to the path of a {names[1]}")
    return command


@pytest.fixture(scope="session")
def older_server() -> str:
    """The path of a nats-server before that version, such as Debian's 2.9."""
    directories = [*os.environ.get("PATH", "").split(os.pathsep), "/usr/sbin"]
    for found in filter(None, (shutil.which("nats-server", path=each) for each in directories)):
        if version_of(found)[:2] < _FOLLOWED[:2]:
            return found
    pytest.skip("there is no old nats-server: apt-get install nats-server (Debian 12)")
