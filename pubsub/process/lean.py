"""Imports Twisted without the libraries that a plain server does not use.

Twisted's reactor imports pyOpenSSL and cryptography for ``startTLS``, and ``twisted.python.compat``
imports the HTTP client of the standard library, whether or not a program needs them.

Twisted's modules receive proxies for these, which load the real module at the first use, like
``lazy import`` of Python 3.15. No proxy has a behaviour of its own, and any other ``import`` gets
the real module. Only ``pubsub-server`` does this: ``twistd`` and applications have already imported
Twisted.

asyncio cannot be postponed: Twisted calls ``asyncio.iscoroutine`` while the server starts.
"""

from __future__ import annotations

import importlib
import sys
from types import ModuleType
from typing import Any

__all__ = ["import_twisted"]

_POSTPONED = ("http.cookiejar", "twisted.internet.ssl", "twisted.protocols.tls")


def _load(module: str, name: str) -> Any:
    """Return an attribute of the real module."""
    if isinstance(sys.modules.get(module), _LateModule):
        del sys.modules[module]
    return getattr(importlib.import_module(module), name)


class _LateClass:
    """The result of ``from module import Class`` for a postponed module."""

    def __init__(self, module: str, name: str) -> None:
        self._path = module, name

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return _load(*self._path)(*args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        return getattr(_load(*self._path), name)


class _LateModule(ModuleType):
    """A module that is loaded at the first use."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            # the import system reads some of them
            raise AttributeError(name)
        # twisted.internet._newtls imports this name; it only calls it, in startTLS
        if name == "TLSMemoryBIOFactory" and sys.modules.get(self.__name__) is self:
            return _LateClass(self.__name__, name)
        return _load(self.__name__, name)


def import_twisted() -> None:
    """Import the base of Twisted's reactors. Modules that are already loaded stay as they are."""
    proxies = {name: _LateModule(name) for name in _POSTPONED if name not in sys.modules}
    sys.modules.update(proxies)
    try:
        importlib.import_module("twisted.internet.posixbase")
    finally:
        for name, proxy in proxies.items():
            if sys.modules.get(name) is proxy:
                del sys.modules[name]
