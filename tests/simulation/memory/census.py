"""Counts what simulated servers retain, by following references from them.

The unit is a *word*: one reference, one item of an array, or eight bytes of a text. So numbers in a
list count, and so do tuples that the garbage collector does not track. Spare capacity does not, so
the same history always gives the same count. Compiled containers count with their length, and the
other memory of compiled code is not seen. An ``lru_cache`` with a size is left out.
"""

from __future__ import annotations

import gc
import sys
from array import array
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from functools import cache, lru_cache
from types import CodeType, FunctionType, ModuleType
from typing import Any

from zope.interface.interface import Specification

from pubsub.runtime.slots import Slotted
from tests.simulation.machine import Machine
from tests.support.attributes import attributes

__all__ = ["census"]

_SKIPPED, _TEXT, _ARRAY, _FUNCTION, _CACHE, _DICT, _CONTAINER, _COMPILED, _INSTANCE = range(9)
_CODE = (type, ModuleType, CodeType, Specification, int, float, type(None))


@cache
def _treatment(kind: type) -> int:
    module = str(kind.__module__)
    # the simulation has the disk, the network, the clients, and the other servers
    if issubclass(kind, _CODE) or module.startswith(("tests.", "_pytest.", "_cython_")):
        return _SKIPPED
    for kinds, treatment in (
        ((bytes, bytearray, str), _TEXT),
        (array, _ARRAY),
        (FunctionType, _FUNCTION),
        (type(lru_cache(id)), _CACHE),
        (dict, _DICT),
    ):
        if issubclass(kind, kinds):
            return treatment
    if ".native." in module and hasattr(kind, "__len__"):
        return _COMPILED
    return _CONTAINER if module in ("builtins", "collections") else _INSTANCE


def _count(stack: list[tuple[str, Iterable[Any]]], seen: dict[int, object]) -> Counter[str]:
    """The words that are reachable from named objects, by the attribute that leads to them."""
    words: Counter[str] = Counter()
    while stack:
        name, items = stack.pop()
        count = 0
        for item in items:
            count += 1
            if (treatment := _treatment(type(item))) == _SKIPPED or id(item) in seen:
                continue
            seen[id(item)] = item
            if treatment == _TEXT:
                count += len(item) // 8
            elif treatment == _ARRAY:
                count += len(item)
            elif treatment == _FUNCTION:
                stack.append((name, (*(item.__closure__ or ()), *(item.__defaults__ or ()))))
            elif treatment == _DICT:
                stack.append((name, (*dict.keys(item), *dict.values(item))))
            elif treatment == _CONTAINER:
                stack.append((name, gc.get_referents(item)))
            elif treatment != _CACHE or _is_unbounded_cache(item):
                count += len(item) if treatment == _COMPILED else 0
                stack += _members(item, name)
        words[name] += count
    return words


def _is_unbounded_cache(item: Any) -> bool:
    return _treatment(type(item)) == _CACHE and item.cache_info().maxsize is None


def _members(item: Any, name: str) -> Iterator[tuple[str, Iterable[Any]]]:
    kind = type(item)
    own = vars(item) if kind.__dictoffset__ else {}
    if isinstance(kind, Slotted):
        for attribute, value in attributes(item).items():
            yield f"{kind.__name__}.{attribute}", (value,)
        return
    for attribute, value in own.items():
        yield f"{kind.__name__}.{attribute}", (value,)
    yield (
        f"{name.partition(' ')[0]} ({kind.__name__})",
        [e for e in gc.get_referents(item) if e is not own],
    )


@cache
def _modules(imported: int) -> tuple[dict[int, object], list[tuple[str, Any]]]:
    """The namespaces of all modules by their ids, and the containers among the variables of the
    server's modules and classes."""
    modules = {name: each for name, each in [*sys.modules.items()] if type(each) is ModuleType}
    owners: list[Any] = [each for name, each in modules.items() if name.startswith("pubsub.")]
    owners += {e for module in owners for e in vars(module).values() if isinstance(e, type)}
    return {id(vars(each)): each for each in modules.values()}, [
        (f"{owner.__name__}.{name}", value)
        for owner in owners
        for name, value in vars(owner).items()
        if type(value) in (dict, list, set, deque) or _is_unbounded_cache(value)
        if not name.startswith("__")
    ]


def census(machines: Iterable[Machine]) -> dict[str, Counter[str]]:
    """The words of each server by attribute, and the lengths of the containers that all share."""
    namespaces, shared = _modules(len(sys.modules))
    # generators refer to the namespaces of their modules
    found, seen = {}, dict(namespaces)
    for machine in machines:
        calls = machine.process.getDelayedCalls()
        found[machine.name] = _count([("timers", calls), ("server", [machine.server])], seen)
    lengths = {n: e.cache_info().currsize if _is_unbounded_cache(e) else len(e) for n, e in shared}
    return found | {"modules": Counter(lengths)}
