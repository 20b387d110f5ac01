"""Looks up host names, so that a DNS outage delays only those who wait for an answer.

A lookup cannot be interrupted, and takes many seconds while DNS is down. So each name has at most
one in flight, in a thread that belongs to no pool, and for which no shutdown waits.
"""

from __future__ import annotations

import os
import socket
from concurrent.futures import Future
from threading import Thread

__all__ = ["look_up"]

#: Other servers can announce any number of names, and each one in flight has a thread.
_MAX_IN_FLIGHT = 256

_in_flight: dict[str, Future[list[str]]] = {}
# The child of a fork has none of the threads.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_flight.clear)


def look_up(host: str) -> Future[list[str]]:
    """Return the future addresses of a name, or its ``OSError``. Any thread may call this."""
    new: Future[list[str]] = Future()
    lookup = _in_flight.setdefault(host, new)
    if lookup is new:
        try:
            if len(_in_flight) > _MAX_IN_FLIGHT:
                raise RuntimeError("too many lookups are in flight")
            Thread(target=_run, args=(host,), name="pubsub DNS", daemon=True).start()
        except RuntimeError as error:
            _in_flight.pop(host).set_exception(OSError(str(error)))
    return lookup


def _run(host: str) -> None:
    try:
        addresses = _addresses(host)
    except OSError as error:
        _in_flight.pop(host).set_exception(error)
    except Exception as error:  # noqa: BLE001  such as a name that IDNA cannot encode
        _in_flight.pop(host).set_exception(OSError(str(error)))
    else:
        _in_flight.pop(host).set_result(addresses)


def _addresses(host: str) -> list[str]:
    found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(entry[4][0]) for entry in found))
