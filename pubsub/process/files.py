"""The pid file and the ports file of a running server.

Both are written atomically. As in nats-server, the ports file is removed when the server ends, and
the pid file is not.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import stat
import sys
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from twisted.logger import Logger

from pubsub.errors import PubSubError
from pubsub.logs.server_log import LogSettings
from pubsub.logs.syslog import parse_remote_syslog
from pubsub.process.addresses import local_addresses
from pubsub.runtime.planted import refuse_planted
from pubsub.values.addresses import host_port

__all__ = [
    "PortsFile",
    "ServerPorts",
    "check_directory",
    "check_files",
    "listener_urls",
    "ports_file_name",
    "unwritable_pid_file",
    "write_pid_file",
]

#: nats-server's permissions for the two files, before the umask
_PID_PERMISSIONS = 0o640
_PORTS_PERMISSIONS = 0o666


@dataclass(frozen=True)
class ServerPorts:
    """The URLs that a server listens on, as in nats-server's ports file; empty lists are
    omitted."""

    nats: Sequence[str] = ()
    monitoring: Sequence[str] = ()
    cluster: Sequence[str] = ()
    #: not in nats-server's file
    gateway: Sequence[str] = ()
    profile: Sequence[str] = ()
    websocket: Sequence[str] = ()
    #: not in nats-server's file
    mqtt: Sequence[str] = ()
    http_gateway: Sequence[str] = ()

    def to_json(self) -> str:
        """Return one line, ``{"nats":["nats://127.0.0.1:4222"],…}``."""
        urls = {name: list(value) for name, value in asdict(self).items() if value}
        return json.dumps(urls, separators=(",", ":"))


def listener_urls(
    scheme: str,
    host: str,
    port: int,
    addresses: Callable[[], Sequence[str]] = local_addresses,
) -> list[str]:
    """Return ``scheme://address:port`` for each address at which a listener can be reached.

    :param host: the address that it is bound to; ``0.0.0.0`` and ``::`` mean all addresses of the
        machine.
    """
    if host in ("", "0.0.0.0", "::"):
        found = addresses()
        hosts = [a for a in found if "." in a] if host == "0.0.0.0" else list(found)
    else:
        hosts = [host]
    return [f"{scheme}://{host_port(each, port)}" for each in hosts]


def write_pid_file(path: str, pid: int | None = None) -> None:
    """Write the process id, without a newline.

    :raises OSError: the file cannot be written; in this case, the server must not start.
    """
    _write(path, str(os.getpid() if pid is None else pid), _PID_PERMISSIONS)


def unwritable_pid_file(path: str, error: OSError) -> PubSubError:
    """Return the log line for a pid file that cannot be written."""
    refusal = PubSubError(f"Could not write pidfile: {path}: {error.strerror or error}")
    refusal.path = ("pid_file",)
    return refusal


def _check_place(path: str) -> None:
    """Check whether a file can be created at ``path``, without creating it.

    Permissions are not checked, since another user may start the server.

    :raises OSError: the directory does not exist, or ``path`` is a directory itself.
    """
    if os.path.isdir(path):
        raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), path)
    if not os.path.isdir(os.path.dirname(path) or "."):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)


def check_directory(path: str | os.PathLike[str]) -> None:
    """Check whether ``path`` is a directory, or can become one, without creating it.

    :raises OSError: it is, or is below, something else.
    """
    existing = os.path.abspath(path)
    while not os.path.lexists(existing):
        existing = os.path.dirname(existing)
    if not os.path.isdir(existing):
        raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), os.fspath(path))


def check_files(options: Any) -> None:
    """Check whether the log and the pid file can be written.

    :param options: :class:`pubsub.config.options.Options`.
    :raises pubsub.errors.PubSubError: one of them cannot.
    """
    if options.log_file:
        try:
            _check_place(options.log_file)
            refuse_planted(options.log_file)
        except OSError as error:
            raise LogSettings.from_options(options).unusable(error) from error
    elif options.remote_syslog:
        parse_remote_syslog(options.remote_syslog)
    if options.pid_file:
        try:
            _check_place(options.pid_file)
        except OSError as error:
            raise unwritable_pid_file(options.pid_file, error) from error


def ports_file_name(program: str = "", pid: int | None = None) -> str:
    """Return ``<program>_<pid>.ports``; by default, the program is that of this process."""
    name = os.path.basename(program or sys.argv[0])
    return f"{name}_{os.getpid() if pid is None else pid}.ports"


class PortsFile:
    """The ports file of one server.

    :param directory: the ``ports_file_dir`` option.
    """

    _log = Logger()

    def __init__(self, directory: str, program: str = "", pid: int | None = None) -> None:
        self.path = os.path.join(directory, ports_file_name(program, pid))

    def write(self, ports: ServerPorts) -> None:
        """Write the file; a failure is logged and does not stop the server."""
        try:
            _write(self.path, ports.to_json(), _PORTS_PERMISSIONS)
        except OSError as error:
            self._log.error(
                "Error writing ports file ({path}): {reason}",
                path=self.path,
                reason=error.strerror or error,
            )

    def remove(self) -> None:
        """Remove the file; a failure is logged."""
        try:
            os.remove(self.path)
        except OSError as error:
            self._log.error(
                "Error cleaning up ports file {path}: {reason}",
                path=self.path,
                reason=error.strerror or error,
            )


def _write(path: str, text: str, permissions: int) -> None:
    """Write a small file atomically.

    This is safe in a directory where other users can create files: the text is written to a new
    file, which then replaces any existing one of that name, including a symbolic link.
    """
    if os.path.exists(path) and not os.path.isfile(path):
        _write_special(path, text)
        return
    temporary = f"{path}.{os.urandom(8).hex()}.tmp"
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, permissions)
    try:
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
        os.replace(temporary, path)
    except OSError:
        with contextlib.suppress(OSError):
            os.remove(temporary)
        raise


def _write_special(path: str, text: str) -> None:
    """Write to a device or pipe, which cannot be replaced."""
    refuse_planted(path)
    # The flags neither create nor truncate a file, in case the device was replaced by one since the
    # check.
    with open(os.open(path, os.O_WRONLY), "w", encoding="utf-8") as special:
        if stat.S_ISREG(os.fstat(special.fileno()).st_mode):
            raise FileExistsError(errno.EEXIST, "it was replaced by another file", path)
        special.write(text)
