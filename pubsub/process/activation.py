"""Socket activation: listening sockets that systemd has opened for the server.

systemd keeps them open while the server restarts, so clients wait instead of being refused. It
passes them as the descriptors from 3 on, and describes them in ``LISTEN_PID``, ``LISTEN_FDS`` and
``LISTEN_FDNAMES``: see ``sd_listen_fds(3)``. ``pubsub-server`` imports this module only if there
are any.

If the server has several workers, all of them accept clients from the one socket.
"""

from __future__ import annotations

import os
import socket
from collections.abc import MutableMapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from pubsub.errors import ConfigError
from pubsub.runtime.text_files import read_file

if TYPE_CHECKING:
    from pubsub.config.flags import CommandLine
    from pubsub.config.options import Options

__all__ = ["MONITORING", "inherited_settings", "with_inherited_sockets"]

#: The ``FileDescriptorName`` of the socket for the monitoring pages. Others are for clients.
MONITORING = "monitoring"

_FIRST = 3


def with_inherited_sockets(
    command_line: CommandLine, environ: MutableMapping[str, str], first: int = _FIRST
) -> CommandLine:
    """Replace the addresses by those of the sockets from systemd, for each reload, too.

    The other parameters are those of :func:`inherited_settings`.

    :raises ConfigError: a socket is not usable.
    """
    assert command_line.options is not None
    inherited = inherited_settings(command_line.options, environ, first)
    command_line = replace(command_line, settings={**command_line.settings, **inherited})
    loaded = command_line.load(read_file, environ)
    return replace(command_line, options=loaded.options)


def inherited_settings(
    options: Options, environ: MutableMapping[str, str], first: int = _FIRST
) -> dict[str, object]:
    """Return the settings for the sockets that systemd has passed to this process. They override
    the configuration in the same way as flags.

    Entries of ``listen`` such as ``systemd:domain=UNIX:index=0`` refer to the sockets by
    themselves, and exclude this.

    :param environ: its variables for the sockets are removed, because no other program may use
        them.
    :param first: the lowest descriptor.
    :raises ConfigError: a socket is not usable. If it were ignored, its clients would wait forever.
    """
    if environ.get("LISTEN_PID") != str(os.getpid()):
        return {}
    if any(entry.startswith("systemd:") for entry in options.listen):
        return {}
    del environ["LISTEN_PID"]
    count, names = int(environ.pop("LISTEN_FDS")), environ.pop("LISTEN_FDNAMES", "").split(":")
    settings: dict[str, object] = {}
    inherited: dict[str, int] = {}
    for descriptor in range(first, first + count):
        name = "".join(names[descriptor - first :][:1])
        option, host_option = "port", "host"
        if name == MONITORING:
            option, host_option = "https_port" if options.https_port else "http_port", "http_host"
        host, port = _address(descriptor, name)
        if option in inherited:
            raise ConfigError(f"systemd passed two sockets for {option}; the second is {name!r}")
        inherited[option] = descriptor
        settings |= {option: port, host_option: host}
    if "port" in inherited:
        settings["dont_listen"] = False
    return {**settings, "inherited": inherited}


def _address(descriptor: int, name: str) -> tuple[str, int]:
    """Return host and port of a listening TCP socket.

    :raises ConfigError: it is another kind of socket.
    """
    os.set_inheritable(descriptor, False)
    found = socket.socket(fileno=descriptor)
    try:
        tcp = found.family in (socket.AF_INET, socket.AF_INET6) and found.type == socket.SOCK_STREAM
        if not tcp:
            raise ConfigError(
                f"systemd passed {name!r}, which is not a TCP socket; for a Unix socket, write "
                'listen: ["systemd:domain=UNIX:index=0"]'
            )
        # macOS cannot tell.
        with suppress(OSError):
            if not found.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                raise ConfigError(f"systemd passed {name!r}, which does not listen; set Accept=no")
        host, port = found.getsockname()[:2]
        # both mean all addresses; this is the default of the option
        return "0.0.0.0" if host == "::" else host, port
    finally:
        found.detach()
