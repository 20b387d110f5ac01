"""The things that a worker receives from the supervisor when it is forked."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.launch.workers.channel import Channel
    from pubsub.launch.workers.shared import SharedNumbers
    from pubsub.process.identity import ServerIdentity

__all__ = ["ACCOUNT", "WorkerPlace", "WorkerStage"]

#: The account for messages between workers. No client may be in it.
ACCOUNT = "$WORKERS"


class WorkerStage(enum.IntEnum):
    """The stages of a worker. It leaves each one when all workers have arrived there."""

    STARTING = 0
    #: everything is open except the port for clients
    READY = 1
    #: clients are served
    SERVING = 2
    #: the last client has left in lame duck mode
    LEFT = 3


@dataclass(frozen=True, eq=False)
class WorkerPlace:
    """The place of a worker in its server."""

    #: from 0
    index: int
    #: the process id of the supervisor
    supervisor: int
    channel: Channel
    identity: ServerIdentity
    numbers: SharedNumbers
    options: Options
    #: bound TCP sockets, see ``Options.inherited``
    sockets: Mapping[str, int]
    #: this worker logs the start of the server
    announces: bool
    #: seconds between two signs of life to the supervisor, 0.0 for none
    pulse: float = 0.0
