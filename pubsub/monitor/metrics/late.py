"""Imports what only ``/metrics`` needs, at the first request."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from pubsub.runtime.threads import OwnedThread

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["import_late"]

#: Seconds for which the reactor waits at once while a module is imported.
_WAIT = 0.001


def import_late(name: str) -> Steps[Any]:
    """Import a module in a thread, and return it. Meanwhile, clients are served: the import of a
    large library takes a tenth of a second.

    :raises ImportError: there is no such module.
    """
    found: list[Any] = []

    def load() -> None:
        try:
            found.append(import_module(name))
        except Exception as error:  # noqa: BLE001  it is passed on
            found.append(error)

    thread = OwnedThread(target=load, name="import")
    thread.start()
    while thread.is_alive():
        thread.join(_WAIT)
        yield
    if isinstance(found[0], Exception):
        raise found[0]
    return found[0]
