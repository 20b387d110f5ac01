"""Checks the objects of plugins and applications before the server relies on them.

Python accepts many slips that turn a check into none: a coroutine is true, and a method with a
misspelt name is never called. :mod:`pubsub.accounts.plugin_values` checks the values that they
return.
"""

from __future__ import annotations

import inspect
import re
from annotationlib import Format
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from zope.interface import providedBy
from zope.interface.interface import Method

from pubsub.errors import UnfitPlugin
from pubsub.interfaces import IClientObserver, IHeaderEditor, IMetricsSource, IReportingPart
from pubsub.store_interfaces import StoreFailed

__all__ = [
    "Lasting",
    "check_extras",
    "check_object",
    "check_spelling",
    "check_stored",
    "is_accepted",
    "methods_of",
    "original",
    "parameters",
    "wrong_type",
]

#: Similarities by difflib: that of a typing error, and that of ``on_connect`` to ``connecting``.
_MISTYPED = 0.84
_RELATED = 0.5


class Lasting:
    """An object without its ``stop``, which a reload would call although the object goes on."""

    stop = None

    def __init__(self, given: object) -> None:
        self.plugin_object = given

    @property
    def __providedBy__(self) -> Any:
        return providedBy(self.plugin_object)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.plugin_object, name)


def original(given: object) -> object:
    """Return the object of a plugin or an application that the server's adapters stand for."""
    while type(given).__module__.startswith("pubsub.") and hasattr(given, "plugin_object"):
        given = given.plugin_object
    return given


def parameters(*interfaces: Any) -> dict[str, Sequence[str]]:
    """Return the names of the required parameters for each method of the interfaces."""
    return {
        name: member.required
        for interface in interfaces
        for name, member in interface.namesAndDescriptions(all=True)
        if isinstance(member, Method)
    }


def methods_of(
    given: object,
    label: str,
    wanted: Mapping[str, Sequence[str]],
    main: Sequence[str],
    awaited: Collection[str] = (),
) -> dict[str, Callable[..., Any]]:
    """Return those of the wanted methods that an object has, whatever it declares.

    :param label: names the object in errors.
    :param wanted: the result of :func:`parameters`.
    :param main: it needs one of these. A function stands for the first.
    :param awaited: these may be ``async def``.
    :raises UnfitPlugin: a method would not run, or would not be found.
    """
    _check_instance(given, label)
    check_extras(given, label)
    found = {name: each for name in wanted if (each := getattr(given, name, None)) is not None}
    if found.keys().isdisjoint(main):
        if not callable(given):
            raise UnfitPlugin(
                f"{label}: expected a function, or an object with a method {' or '.join(main)}, "
                f"not {type(given).__name__}"
            )
        found[main[0]] = given
    for name, method in found.items():
        named = label if method is given else f"{label}: {name}"
        _check_runs(method, named, may_wait=name in awaited, may_yield=False)
        if not _takes(method, wanted[name]):
            raise UnfitPlugin(f"{named} must be callable with ({', '.join(wanted[name])})")
    check_spelling(given, label, {name: wanted[name] for name in wanted.keys() - found.keys()})
    return found


def check_object(
    given: object,
    label: str,
    interface: Any,
    *,
    awaited: Collection[str] = (),
    iterated: Collection[str] = (),
) -> None:
    """Check that calls run the methods of an interface. One that is missing fails at its call.

    :param awaited: these may be ``async def``.
    :param iterated: these may be generators.
    :raises UnfitPlugin: a method would not run, or the object has none of them.
    """
    _check_instance(given, label)
    names = [name for name in parameters(interface) if hasattr(given, name)]
    if not names:
        raise UnfitPlugin(f"{label}: expected an {interface.__name__}, not {type(given).__name__}")
    for name in names:
        method, named = getattr(given, name), f"{label}: {name}"
        _check_runs(method, named, may_wait=name in awaited, may_yield=name in iterated)


def check_extras(given: object, label: str) -> None:
    """Check those of the interfaces for any plugin that an object declares.

    :raises UnfitPlugin: a method would not run.
    """
    for interface in (IClientObserver, IReportingPart, IMetricsSource, IHeaderEditor):
        if interface.providedBy(given):
            check_object(given, label, interface, iterated=("problems", "collect"))


def check_stored(given: object, interface: Any) -> None:
    """Check the object that a store has for a stream or a consumer.

    :raises StoreFailed: a method would not run.
    """
    kind = type(given)
    if not kind.__module__.startswith("pubsub."):
        try:
            check_object(given, kind.__name__, interface, iterated=("subjects", "search"))
        except UnfitPlugin as error:
            raise StoreFailed(str(error)) from None


def check_spelling(given: object, label: str, missing: Mapping[str, Sequence[str]]) -> None:
    """Refuse a method that looks like a missing one, unless the object calls it itself.

    :raises UnfitPlugin: there is one.
    """
    # imported here, since only plugins need it
    from difflib import SequenceMatcher

    members = {name: inspect.getattr_static(given, name, None) for name in dir(given)}
    plain = {name: getattr(each, "__func__", each) for name, each in members.items()}
    functions = {name: each for name, each in plain.items() if inspect.isfunction(each)}
    used = {name for each in functions.values() for name in each.__code__.co_names}
    for name in sorted(name for name in functions.keys() - used if not name.startswith("_")):
        method = getattr(given, name)
        for meant, names in missing.items():
            # without parameters, too little tells a slip from another method
            if name == meant or not names or not _takes(method, names):
                continue
            is_same = [*_signature(method).parameters] == [*names]
            least = _RELATED if is_same and len(names) > 1 else _MISTYPED
            if SequenceMatcher(None, name.lower(), meant).ratio() >= least:
                raise UnfitPlugin(
                    f"{label}: the server never calls {name}; "
                    f"name it {meant}, or _{name} if that is intended"
                )


def wrong_type(given: object, rule: str) -> UnfitPlugin:
    """Return the error for a value that breaks a rule. The value itself may be a secret."""
    if inspect.iscoroutine(given):
        # or Python would warn of it, too
        given.close()
    return UnfitPlugin(f"{rule}, not {type(given).__name__}")


def is_accepted(result: object) -> bool:
    """Whether the result of ``IMessageHook.publishing`` lets the message pass.

    :raises UnfitPlugin: it is true, but no truth value: an error, a reason, ``(False, reason)``.
    """
    if not result:
        return False
    if hasattr(type(result), "__bool__") or isinstance(result, re.Match):
        return True
    raise wrong_type(result, "publishing must return True or False")


def _check_instance(given: object, label: str) -> None:
    if isinstance(given, type):
        raise UnfitPlugin(f"{label}: {given.__name__} is a class; pass an instance of it")
    if inspect.iscoroutine(given):
        raise wrong_type(given, f"{label}: its plugin must return the object itself")


def _check_runs(method: object, label: str, *, may_wait: bool, may_yield: bool) -> None:
    if not callable(method):
        raise UnfitPlugin(f"{label} must be a method, not {type(method).__name__}")
    for each in (method, type(method).__call__):
        if inspect.iscoroutinefunction(each) and not may_wait:
            raise UnfitPlugin(f"{label} cannot be async, since the server does not await it")
        if inspect.isasyncgenfunction(each) or (
            inspect.isgeneratorfunction(each) and not may_yield
        ):
            raise UnfitPlugin(f"{label} cannot yield, since a call would not run its code")


def _signature(method: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
    # Annotations may name what is imported only for a type checker, so they are not evaluated.
    return inspect.signature(method, follow_wrapped=follow_wrapped, annotation_format=Format.STRING)


def _takes(method: Callable[..., object], names: Sequence[str]) -> bool:
    try:
        # a decorator may supply arguments
        _signature(method, follow_wrapped=False).bind(*names)
    except TypeError:
        return False
    except ValueError:
        # compiled code may have no signature
        return True
    return True
