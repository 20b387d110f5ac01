"""Lists what programs may use: the names, options, flags and pages that the user docs show.

A release is recorded in its checkout::

    python tests/releases/surface.py > tests/releases/documented.txt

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
from pathlib import Path

from zope.interface.interface import InterfaceClass, Method

import pubsub

#: The modules that the manual and the examples import from, and the values that interfaces pass.
MODULES = """
    accounts.live config.build config.flags config.options errors histogram interfaces
    jetstream.store.indexed jetstream.store.memory jetstream.store.progress
    jetstream.store.revocable main part_interfaces parts.part passwd plugins router.choose
    router.python.backend router.subjects router_interfaces server service steps store_interfaces
    tap testing.child testing.inprocess testing.plugin transport.inprocess values.accounts
    wire.headers embed testing.cluster transport.http_agent key_value testing.store_tests
    jetstream.declarations jetstream.responses values.digests router.mqtt_interfaces
""".split()  # noqa: SIM905
#: Of their members, only those of their interfaces are public.
_BEHIND_INTERFACES = ("PythonLink", "PythonRouter")


#: code blocks, literals, and the headings of the API reference; in reStructuredText and Markdown
_CODE = re.compile(
    r"^( *)(?:\.\. code-block:: \w+|.*::)\n(?:\1 +.*\n|\n)+|^```(?s:.*?)^```"
    r"|``[^`]+``|`[^`\n<]+`(?!_)|^\w+\n~+$",
    re.MULTILINE,
)


class Manual:
    """The code in the user docs: the README, the examples, and the pages except internals."""

    def __init__(self, root: Path) -> None:
        pages = [
            root / "README.md",
            *root.glob("examples/*/README.md"),
            *root.glob("docs/**/*.rst"),
        ]
        texts = [
            "\n".join(found[0] for found in _CODE.finditer(page.read_text(encoding="utf-8")))
            for page in pages
            if not {"internals", "_build"} & {*page.relative_to(root).parts}
        ]
        programs = [*root.glob("examples/**/*.py"), *root.glob("examples/*.tac")]
        texts += [path.read_text(encoding="utf-8") for path in programs]
        self._pages = [{*re.findall(r"\w+", text)} for text in texts]
        self._attributes = {*re.findall(r"[\w)\]]\.(\w+)", "\n".join(texts))}

    def shows(self, *words: str) -> bool:
        """Whether one page has all of these words."""
        return any(page.issuperset(words) for page in self._pages)

    def shows_member(self, owner: str, member: str) -> bool:
        """Whether a page has both names, or any code reads an attribute with the member's name."""
        return self.shows(owner, member) or member in self._attributes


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


def _names(manual: Manual) -> Iterator[str]:
    for short in MODULES:
        module = importlib.import_module(f"pubsub.{short}")
        for name in filter(manual.shows, module.__all__):
            value = getattr(module, name)
            # pubsub.interfaces has them, too
            if short == "router_interfaces" and name != "Batch":
                yield f"{short}:{name}"
                continue
            shown = {
                member: found
                for member, found in members(value).items()
                if name not in _BEHIND_INTERFACES and manual.shows_member(name, member)
            }
            if dataclasses.is_dataclass(value):
                # Programs pass fields by keyword.
                fields = call_of(value)[1:-1].split(", ")
                kept = [each for each in fields if each.rstrip("=") in shown or each.isidentifier()]
                yield f"{short}:{name}({', '.join(['*', *kept])})"
            else:
                yield f"{short}:{name}{call_of(value)}"
            yield from (f"{short}:{name}.{each}{call_of(found)}" for each, found in shown.items())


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


def documented(root: Path) -> list[str]:
    """The lines of the record for a checkout. Its reference lists all options, flags and pages."""
    return sorted({*_names(Manual(root)), *settings(), *pages()})


if __name__ == "__main__":
    sys.stdout.writelines(f"{line}\n" for line in documented(Path(pubsub.__file__).parents[1]))
