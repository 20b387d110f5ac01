"""The remedies for a plugin that exists, but that the server does not recognize as one."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from types import ModuleType
from typing import Any

from twisted.plugin import IPlugin
from zope.interface import implementedBy, providedBy

__all__ = ["advice_for_skipped", "advice_to_declare"]


def advice_to_declare(given: object, *interfaces: Any) -> str:
    """Return how to declare that an object, or the instances of a class, provide interfaces."""
    kind = given if isinstance(given, type) else type(given)
    names = ", ".join(each.__name__ for each in interfaces)
    sources = ", ".join(f"{each.__name__} from {each.__module__}" for each in interfaces)
    return (
        f"put @implementer({names}) above the class {kind.__name__} "
        f"(import implementer from zope.interface, {sources})"
    )


def advice_for_skipped(name: str, interface: Any, files: Iterable[ModuleType]) -> str:
    """Return why Twisted has skipped the object with this name in a plugin file, or ``""``."""
    named = [
        (given, module)
        for module in files
        for given in [*vars(module).values()]
        if isinstance(found := getattr(given, "name", None), str) and found == name
    ]
    # A file usually has the class beside its instance.
    for given, module in sorted(named, key=lambda each: isinstance(each[0], type)):
        is_class = isinstance(given, type)
        declarations: Any = implementedBy if is_class else providedBy
        declared = {*declarations(given).flattened()}
        if interface not in declared and any(i.__module__.startswith("pubsub.") for i in declared):
            # This is a plugin of another kind, and a declaration would not make it fit.
            continue
        steps = []
        if not declared >= {IPlugin, interface}:
            steps.append(advice_to_declare(given, IPlugin, interface))
        if is_class:
            steps.append(f"assign {given.__name__}() to a variable in that file")
        path = Path(module.__file__ or module.__name__)
        # Twisted renews its cache only if the plugin file has changed, not the module of the class.
        if (cache := path.with_name("dropin.cache")).exists():
            steps.append(f"delete {cache}")
        if steps:
            return f"To use the one in {path}, {', then '.join(steps)}"
    return ""
