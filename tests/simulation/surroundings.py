"""Gives the code of a simulated process its machine's disk, network, time and randomness.

The server is not changed for this. Code outside of a simulated process sees no difference.
"""

from __future__ import annotations

import importlib
import os
import pkgutil
import random
import sys
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from types import FunctionType
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.store.files.disk import Disk
from pubsub.parts import gateways, leafnodes, mqtt, routes, stores
from pubsub.state.interfaces import ProcessUsage
from pubsub.transport.listen import BoundAddress, Listeners
from tests.support.disk import TestDisk

if TYPE_CHECKING:
    import pytest

    from tests.simulation.scheduler import Scheduler

__all__ = ["running", "surround"]

_schedulers: list[Scheduler] = []
_urandom, _seed = os.urandom, random.Random.seed


def running() -> Any:
    """The process whose code runs, if any."""
    return _schedulers[-1].running if _schedulers else None


def _either(real: Callable[..., Any], simulated: Callable[..., Any], *arguments: Any) -> Any:
    process = running()
    return real(*arguments) if process is None else simulated(process, *arguments)


#: Like a builtin, a partial does not become a method where it is the default of a dataclass.
_STAND_INS = {
    real: partial(_either, real, simulated)
    for real, simulated in (
        (os.urandom, lambda process, size: process.entropy.randbytes(size)),
        (time.time_ns, lambda process: process.machine.wall()),
        (time.time, lambda process: process.machine.wall() / 1e9),
        (time.monotonic, lambda process: process.seconds()),
    )
}


def _seeded(self: random.Random, a: Any = None, version: int = 2) -> None:
    _seed(self, os.urandom(16) if a is None else a, version)


class _ProcessDisk(Disk):
    """What ``Disk()`` is in a simulated process."""

    process: Any


def _forward(name: str) -> Callable[..., Any]:
    return lambda self, *arguments, **named: self.process.call_disk(name, *arguments, **named)


for _name, _member in vars(Disk).items():
    if isinstance(_member, FunctionType):
        setattr(_ProcessDisk, _name, _forward(_name))


def _init_disk(disk: Disk) -> None:
    if type(disk) is Disk and running() is not None:
        disk.__class__ = _ProcessDisk
        disk.process = running()  # type: ignore[attr-defined]


def _make_directory(directory: Any) -> None:
    disk: TestDisk = running().machine.disk
    if not disk.is_directory(str(directory)):
        Disk().make_directory(str(directory))
        Disk().sync_directory(str(directory.parent))


def _bind_tcp(process: Any, option: str, host: str, port: int, factory: Any, *_: Any, **__: Any):
    listening = process.machine.network.listen(process, process.machine.address, port, factory)
    return listening, BoundAddress(option, host, port)


class _Listeners(Listeners):
    """Listens on the simulated network."""

    def reserve(self) -> None:
        pass

    def _listen_tcp(self, option: str, host: str, port: int) -> None:
        listening, address = _bind_tcp(self._reactor, option, host, port, self._factory)
        self._ports.append(listening)
        self.addresses.append(address)


def _connect_tcp(process: Any, host: str, port: int, factory: Any, **_: Any) -> Any:
    return process.machine.network.connect(process, process.machine.address, host, port, factory)


def _functions() -> Iterator[FunctionType]:
    for name, module in list(sys.modules.items()):
        for member in vars(module).values() if name.startswith("pubsub.") else ():
            if getattr(member, "__module__", None) == name:
                members = vars(member).values() if isinstance(member, type) else (member,)
                yield from (each for each in members if isinstance(each, FunctionType))


@cache
def _with_real_defaults() -> list[FunctionType]:
    """The functions of the server with default arguments such as ``time.time``."""
    # Modules that are imported later would take the stand-ins, but draw from the seed as they load.
    for package in ("accounts", "cluster", "consensus", "mqtt.store", "parts", "system"):
        path = importlib.import_module(f"pubsub.{package}").__path__
        for module in pkgutil.walk_packages(path, f"pubsub.{package}."):
            importlib.import_module(module.name)
    return [
        function
        for function in _functions()
        for default in (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values())
        if _replaced(default) is not default
    ]


def _replaced(default: Any) -> Any:
    return next((new for real, new in _STAND_INS.items() if real is default), default)


def surround(scheduler: Scheduler, patch: pytest.MonkeyPatch) -> None:
    """Redirect what the processes of a scheduler take from the system, until ``patch`` is
    undone."""
    for function in _with_real_defaults():
        defaults, named = function.__defaults__ or (), function.__kwdefaults__ or {}
        patch.setattr(function, "__defaults__", tuple(map(_replaced, defaults)))
        patch.setattr(function, "__kwdefaults__", {k: _replaced(v) for k, v in named.items()})
    patch.setattr(sys.modules[__name__], "_schedulers", [scheduler])
    for real, stand_in in _STAND_INS.items():
        patch.setattr(os if real is _urandom else time, real.__name__, stand_in)
    # SystemRandom and secrets read the first, and Random() seeds itself with the second
    patch.setattr(random, "_urandom", _STAND_INS[_urandom])
    patch.setattr(random.Random, "seed", _seeded)
    random.seed(scheduler.chance.getrandbits(64))
    # Servers send these numbers to each other, and a narrow link turns their digits into time.
    patch.setattr("pubsub.server.UsageMeter", lambda: lambda: ProcessUsage(1.0, 2**26, 2))
    patch.setattr(Disk, "__init__", _init_disk)
    patch.setattr(stores, "_make_directory", _make_directory)
    patch.setattr(stores, "check_other_stores", lambda options: ())
    patch.setattr(mqtt, "Listeners", _Listeners)
    patch.setattr("pubsub.parts.websocket.Listeners", _Listeners)
    for part in (routes, gateways, leafnodes):
        patch.setattr(part, "bind_tcp", _bind_tcp)
        patch.setattr(part, "connect_tcp", _connect_tcp)
