"""The messages between the supervisor and one worker.

They are small JSON objects, which can bring descriptors. The sockets keep the limits between
messages (``SOCK_SEQPACKET``), and end when the other process does, however it ends.
"""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Mapping, Sequence
from typing import Any

__all__ = ["Channel", "channel_pair"]

#: Maximum number of characters of a text, such as the reason why a configuration is refused.
_LONGEST = 8000
#: Bytes of the largest message. JSON needs up to six bytes for a character.
_LARGEST = 64 * 1024
_MOST_DESCRIPTORS = 4


class Channel:
    """One end.

    :param connected: a socket of :func:`channel_pair`.
    """

    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected

    def fileno(self) -> int:
        """The descriptor, for polling; -1 after :meth:`close`."""
        return self._socket.fileno()

    def send(self, message: Mapping[str, Any], descriptors: Sequence[int] = ()) -> None:
        """Send a message with copies of these descriptors. If the other process has ended, this
        does nothing, since its end is noticed elsewhere."""
        short = {
            name: value[:_LONGEST] if isinstance(value, str) else value
            for name, value in message.items()
        }
        data = json.dumps(short).encode()
        try:
            socket.send_fds(self._socket, [data], descriptors)
        except OSError:
            return

    def receive(self) -> tuple[dict[str, Any], list[int]] | None:
        """Wait for the next message and its descriptors; return ``None`` if the other process has
        ended."""
        try:
            data, descriptors, _, _ = socket.recv_fds(self._socket, _LARGEST, _MOST_DESCRIPTORS)
        except OSError:
            return None
        if not data:
            return None
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        return json.loads(data), descriptors

    def close(self) -> None:
        """Close this end."""
        self._socket.close()


def channel_pair() -> tuple[Channel, Channel]:
    """Return two connected ends."""
    one, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    return Channel(one), Channel(other)
