"""Refuses options that do not work with several workers."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from pubsub.errors import InvalidOption
from pubsub.launch.workers.place import ACCOUNT
from pubsub.runtime.container import usable_cores

if TYPE_CHECKING:
    from pubsub.config.options import Options

__all__ = ["check_workers", "count_workers"]


def count_workers(options: Options) -> int:
    """Return the number of workers: by default, one for each core that this process may use."""
    return options.workers if options.workers > 0 else usable_cores()


def check_workers(options: Options) -> None:
    """Check whether a server with these options can have several workers.

    :raises InvalidOption: it cannot; the text contains the reason and the position.
    """
    if sys.platform != "linux":
        raise _refusal(options, "needs Linux, whose kernel distributes connections to processes")
    if options.dont_listen:
        raise _refusal(options, "needs a TCP port for clients, which the processes share")
    if any(account.name == ACCOUNT for account in options.accounts):
        raise _refusal(options, f"needs the account {ACCOUNT} for itself; rename yours")


def _refusal(options: Options, reason: str) -> InvalidOption:
    return options.places.error(f"workers: this option {reason}", "workers")
