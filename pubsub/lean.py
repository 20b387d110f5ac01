"""Imports Twisted and this package without libraries for unused features.

Twisted's reactor, Deferreds and TCP import asyncio (to convert Futures), pyOpenSSL with
cryptography (for ``startTLS`` and ``connectSSL``), ``http.cookiejar`` with the HTTP client of the
standard library (for old users of ``twisted.python.compat``) and many smaller things, whether or
not a program needs them. These took more than a third of the start time of a plain server, and 20
MB.

Modules that are imported inside :func:`lean_imports` receive proxies for these: modules and names
that load the real ones at the first use, like ``lazy import`` of Python 3.15. All features still
work: for example, calling ``startTLS`` of a transport loads OpenSSL. Other modules never see a
proxy, because they are removed at the end: a later ``import asyncio`` works as usual. Only
``pubsub-server`` does this: ``twistd`` and applications have already imported Twisted.
"""

from __future__ import annotations

import importlib
import os
import sys
import typing
from collections.abc import Callable, Collection, Coroutine, Iterator
from contextlib import contextmanager
from types import (
    CoroutineType,
    FunctionType,
    GeneratorType,
    MethodType,
    ModuleType,
    SimpleNamespace,
)
from typing import Any

__all__ = ["LateModule", "LateName", "lean_imports"]


def _is_coroutine(owner: object) -> bool:
    """``asyncio.iscoroutine`` of Python 3.12, which Deferreds call often.

    In earlier versions, it is also true for generators; Twisted checks these separately.
    """
    return isinstance(owner, CoroutineType | Coroutine)


def _python_implementation() -> str:
    """Replace ``platform.python_implementation``, with which Twisted and attrs detect PyPy."""
    return {"cpython": "CPython", "pypy": "PyPy"}.get(sys.implementation.name, "")


def _system() -> str:
    """Replace ``platform.system``, with which the module uuid, imported by Twisted's log, detects
    AIX."""
    return os.uname().sysname


def _signature(function: Callable[..., object], **keywords: object) -> object:
    """Replace ``inspect.signature`` for three modules that call it while they are imported."""
    importer = sys._getframe(1).f_globals.get("__name__")
    if isinstance(sys.modules.get("inspect"), LateModule):
        if function is getattr(typing, "_type_check", None):
            # typing_extensions checks whether the function has one of the parameters
            code = function.__code__
            count = code.co_argcount + code.co_kwonlyargcount
            return SimpleNamespace(parameters=code.co_varnames[:count])
        if importer == "attr._compat":
            # attrs copies annotations from converters, and accepts this error
            raise ValueError("not looked at")
        if importer == "dataclasses":
            # dataclasses use the signature as the docstring of a class without one
            return "(...)"
    return LateName("inspect", "signature")(function, **keywords)


def _annotations(owner: object, **keywords: object) -> object:
    """Replace ``inspect.get_annotations``, from which dataclasses need the unevaluated annotations
    of a class."""
    # since Python 3.14, annotations are created at the first access
    if isinstance(owner, type) and not keywords and sys.version_info < (3, 14):
        return dict(vars(owner).get("__annotations__", ()))
    return LateName("inspect", "get_annotations")(owner, **keywords)


def _in(options: Collection[object]) -> Callable[..., None]:
    """Replace ``attr.validators.in_``, which Twisted's addresses use."""

    def check(instance: object, attribute: Any, value: object) -> None:
        if value not in options:
            raise ValueError(f"{attribute.name!r} must be in {options!r} (got {value!r})")

    return check


def _type_variable(name: str, *constraints: Any, default: object = None, **keywords: Any) -> Any:
    """Replace ``typing_extensions.TypeVar``, whose default only type checkers use."""
    return typing.TypeVar(name, *constraints, **keywords)


def _reap_processes() -> None:
    """Replace ``reapAllProcesses``, which the reactor calls when it starts, and when a child ends.

    Without the real module, this process has no children.
    """
    process = sys.modules.get("twisted.internet.process")
    if process is not None and not isinstance(process, LateModule):
        process.reapAllProcesses()


#: the predefined levels of ``logging``
_LOG_LEVELS = {"DEBUG": 10, "INFO": 20, "WARNING": 30, "ERROR": 40, "CRITICAL": 50}


#: Modules to postpone, with substitutes for the names that are used during the import.
_POSTPONED: dict[str, dict[str, object]] = {
    "asyncio": {"iscoroutine": _is_coroutine},
    "attr.validators": {"in_": _in},
    "decimal": {},
    "difflib": {},
    "dis": {},
    "html": {},
    "inspect": {
        "currentframe": lambda: sys._getframe(1),
        "get_annotations": _annotations,
        "getmro": lambda kind: kind.__mro__,
        "isclass": lambda owner: isinstance(owner, type),
        "isfunction": lambda owner: isinstance(owner, FunctionType),
        "isgenerator": lambda owner: isinstance(owner, GeneratorType),
        "ismethod": lambda owner: isinstance(owner, MethodType),
        "signature": _signature,
    },
    "ipaddress": {},
    "logging": {**_LOG_LEVELS, "getLevelName": {n: name for name, n in _LOG_LEVELS.items()}.get},
    "pathlib": {},
    "pickle": {},
    "platform": {"python_implementation": _python_implementation, "system": _system},
    "secrets": {},
    "textwrap": {},
    "tokenize": {},
    "typing_extensions": {
        "Concatenate": typing.Concatenate,
        "ParamSpec": typing.ParamSpec,
        "Self": getattr(typing, "Self", typing.Any),
        "TypeAlias": typing.TypeAlias,
        "TypeVar": _type_variable,
        "TypedDict": typing.TypedDict,
        "override": lambda method: method,
    },
    "twisted.internet.process": {"reapAllProcesses": _reap_processes},
    "twisted.internet.ssl": {},
    "twisted.internet.udp": {},
    "twisted.internet.unix": {},
    "twisted.protocols.tls": {},
    "twisted.python.modules": {},
    "urllib.parse": {},
}


if sys.platform == "win32":
    del _POSTPONED["platform"]
else:
    # Twisted only checks for WinError, which exists only on Windows
    _POSTPONED["ctypes"] = {"WinError": None}


class LateName:
    """Replaces a class or function; its module is loaded at the first use."""

    def __init__(self, module: str, name: str) -> None:
        self._module = module
        self._name = name

    def _load(self) -> Any:
        if isinstance(sys.modules.get(self._module), LateModule):
            # the proxy is still registered while Twisted is being imported
            del sys.modules[self._module]
        return getattr(importlib.import_module(self._module), self._name)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Call the function, or create an instance of the class."""
        return self._load()(*args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._load(), name)

    def __instancecheck__(self, instance: object) -> bool:
        return isinstance(instance, self._load())

    def __subclasscheck__(self, subclass: type) -> bool:
        return issubclass(subclass, self._load())

    def __mro_entries__(self, bases: tuple[object, ...]) -> tuple[type, ...]:
        return (self._load(),)


class LateModule(ModuleType):
    """A proxy for a module, which is loaded at the first use.

    :param known: attributes that are available without loading the module.
    """

    def __init__(self, name: str, known: dict[str, object]) -> None:
        super().__init__(name)
        self.__dict__.update(known)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            # the import system reads some of them
            raise AttributeError(name)
        if sys.modules.get(self.__name__) is self:
            return LateName(self.__name__, name)
        return getattr(importlib.import_module(self.__name__), name)


#: ``twisted.python.compat`` imports this package for the module in it.
_POSTPONED["http"] = {"cookiejar": LateModule("http.cookiejar", {})}


@contextmanager
def lean_imports() -> Iterator[None]:
    """A context manager for imports; modules that are already loaded are not replaced."""
    made = {
        name: LateModule(name, known)
        for name, known in _POSTPONED.items()
        if name not in sys.modules
    }
    sys.modules.update(made)
    try:
        yield
    finally:
        for name, module in made.items():
            if sys.modules.get(name) is module:
                del sys.modules[name]
