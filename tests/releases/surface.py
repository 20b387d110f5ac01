"""Lists what programs may use: public names with their parameters, options, flags and pages.

A release is recorded by running this file with the Python of an installation of it::

    python tests/releases/surface.py > tests/releases/VERSION.txt

Each line is a dotted name, and for what can be called its parameters. ``=`` marks a default.
"""

from __future__ import annotations

import ast
import dataclasses
import enum
import importlib
import inspect
import re
import sys
import textwrap
from collections.abc import Iterator

from zope.interface.interface import InterfaceClass, Method

#: The modules that the manual and the examples import from, and the values that interfaces pass.
MODULES = """
    accounts.live config.build config.flags config.options errors histogram interfaces
    jetstream.store.indexed jetstream.store.memory jetstream.store.progress
    jetstream.store.revocable main part_interfaces parts.part passwd plugins router.choose
    router.python.backend router.subjects router_interfaces server service steps store_interfaces
    tap testing.child testing.inprocess testing.plugin transport.inprocess values.accounts
    wire.headers embed testing.cluster transport.http_agent
    jetstream.declarations jetstream.responses values.digests
""".split()  # noqa: SIM905
#: Of their members, only those of their interfaces are public.
_BEHIND_INTERFACES = ("PythonLink", "PythonRouter")


def parameters(signature: inspect.Signature) -> str:
    """Describe a signature without types, values of defaults, and ``self``."""
    parts = []
    for each in signature.parameters.values():
        if each.kind is each.KEYWORD_ONLY and not any(part[0] == "*" for part in parts):
            parts.append("*")
        stars = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        parts.append(f"{stars}{each.name}{'' if each.default is each.empty else '='}")
    return f"({', '.join(parts[1:] if parts[:1] == ['self'] else parts)})"


def _fields(kind: type) -> str:
    """The parameters of a dataclass, whose ``__init__`` may be generated at its first use."""
    given = [field for field in dataclasses.fields(kind) if field.init]
    parts = [
        field.name + ("" if field.default is field.default_factory is dataclasses.MISSING else "=")
        for field in sorted(given, key=lambda field: field.kw_only is True)
    ]
    if keywords := sum(field.kw_only is True for field in given):
        parts.insert(len(parts) - keywords, "*")
    return f"({', '.join(parts)})"


def call_of(value: object) -> str:
    """The parameters of a function, a class or a method of an interface; otherwise ``""``."""
    if isinstance(value, Method):
        info = value.getSignatureInfo()
        parts = [name + ("" if name in info["required"] else "=") for name in info["positional"]]
        parts += [f"*{info['varargs']}"] if info["varargs"] else []
        return f"({', '.join(parts)})"
    if not callable(value):
        # a cached_property counts as a routine
        return ""
    if inspect.isclass(value) and dataclasses.is_dataclass(value):
        return _fields(value)
    if inspect.isroutine(value) or (inspect.isclass(value) and not issubclass(value, enum.Enum)):
        try:
            return parameters(inspect.signature(value))
        except ValueError:
            return ""
    return ""


def members(owner: object) -> dict[str, object]:
    """The public members that this package has given to a class or an interface."""
    if isinstance(owner, InterfaceClass):
        return dict(owner.namesAndDescriptions(all=True))
    found: dict[str, object] = {}
    for kind in owner.__mro__ if inspect.isclass(owner) else ():
        if kind.__module__.startswith("pubsub."):
            names = {*vars(kind), *vars(kind).get("__annotations__", ())}
            init = vars(kind).get("__init__")
            if (
                inspect.isfunction(init)
                and init.__qualname__.startswith(kind.__name__)
                and not dataclasses.is_dataclass(kind)
            ):
                names |= _assigned(init)
            found = {name: getattr(owner, name, None) for name in names} | found
    return {name: value for name, value in found.items() if not name.startswith("_")}


def _assigned(function: object) -> set[str]:
    """The attributes that ``__init__`` sets."""
    tree = ast.parse(textwrap.dedent(inspect.getsource(function)))
    return {
        node.attr
        for node in ast.walk(tree)
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        if ast.unparse(node.value) == "self"
    }


def _names() -> Iterator[str]:
    for short in MODULES:
        try:
            module = importlib.import_module(f"pubsub.{short}")
        except ModuleNotFoundError:
            continue
        own = [
            n for n, v in vars(module).items() if getattr(v, "__module__", "") == module.__name__
        ]
        for name in getattr(module, "__all__", [name for name in own if name[0] != "_"]):
            value = getattr(module, name)
            # pubsub.interfaces has them, too
            if short == "router_interfaces" and name != "Batch":
                yield f"{short}:{name}"
                continue
            yield f"{short}:{name}{call_of(value)}"
            if name not in _BEHIND_INTERFACES:
                for member, found in members(value).items():
                    yield f"{short}:{name}.{member}{call_of(found)}"


def settings() -> Iterator[str]:
    """The options that work, under all their names, and the flags."""
    from pubsub.config.table import TABLE

    for row in TABLE:
        if not row.unsupported:
            parent = row.path[: row.path.rfind(".") + 1]
            yield from (f"option {path}" for path in (row.path, *(parent + a for a in row.aliases)))
            yield from (f"flag {name}" for name in (row.flag.names if row.flag else ()))


def pages() -> Iterator[str]:
    """The paths of the monitoring port."""
    from pubsub.monitor import pages

    return (f"page {path}" for path in re.findall(r'"(/[\w/]+)": self', inspect.getsource(pages)))


if __name__ == "__main__":
    sys.stdout.writelines(f"{line}\n" for line in sorted({*_names(), *settings(), *pages()}))
