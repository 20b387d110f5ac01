"""Descriptions of classes and functions, made from their source.

The source has what objects lack at run time: the comments of fields, and the annotations of the
methods of interfaces.
"""

from __future__ import annotations

import ast
import functools
import importlib
import inspect
import re
import sys
from collections.abc import Iterator
from textwrap import indent
from typing import Any

from zope.interface.interface import InterfaceClass

__all__ = ["definitions", "interfaces", "sections"]

Definition = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


def first_line(node: Any) -> int:
    """The line of a definition, or of its first decorator."""
    return min(each.lineno for each in (node, *node.decorator_list))


@functools.cache
def _source(module: str) -> tuple[list[str], ast.Module]:
    text = inspect.getsource(sys.modules[module])
    return text.splitlines(), ast.parse(text)


def _definition(value: Any) -> tuple[list[str], Definition]:
    lines, tree = _source(value.__module__)
    (node,) = [n for n in tree.body if isinstance(n, Definition) and n.name == value.__name__]
    return lines, node


def plain(text: str) -> str:
    """Replace the roles of Sphinx by literal text: ``:class:`~a.B``` shows ``B``."""
    return re.sub(r":[a-z:]+:`(?:~[\w.]+\.)?([^`]+)`", r"``\1``", text)


def attributes(value: Any) -> Iterator[tuple[str, str, str]]:
    """The name, declaration and description of each attribute in the body of a class."""
    lines, definition = _definition(value)
    for node in definition.body:
        if not isinstance(node, ast.Assign | ast.AnnAssign):
            continue
        name = ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
        declared = ast.unparse(node)
        above = node.lineno - 1
        while lines[above - 1].lstrip().startswith("#:"):
            above -= 1
        text = " ".join(line.lstrip()[2:].strip() for line in lines[above : node.lineno - 1])
        if isinstance(node.value, ast.Call) and ast.unparse(node.value.func) == "Attribute":
            declared = declared.partition(" = ")[0]
            text = inspect.cleandoc(ast.literal_eval(node.value.args[0]))
            text = text.removeprefix(f"{declared.partition(': ')[2]}: ")
        yield name, declared, plain(text)


def _parameters(node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    return re.sub(r"^self\b(, )?", "", ast.unparse(node.args))


def _signature(node: Definition) -> str:
    if isinstance(node, ast.ClassDef):
        found = [n for n in node.body if isinstance(n, ast.FunctionDef) and n.name == "__init__"]
        return f"{node.name}({_parameters(found[0])})" if found else node.name
    result = ast.unparse(node.returns) if node.returns else "None"
    if "property" in map(ast.unparse, node.decorator_list):
        return f"{node.name}: {result}"
    call = f"{'async ' * isinstance(node, ast.AsyncFunctionDef)}{node.name}({_parameters(node)})"
    return call if result == "None" else f"{call} -> {result}"


def _entry(term: str, text: str) -> str:
    return f"``{term}``\n{indent(text, '   ')}".rstrip()


def _docstring(node: Definition) -> str:
    return plain(ast.get_docstring(node) or "")


def _description(value: Any) -> str:
    """The docstring, and for a class its bases and its public members."""
    _, node = _definition(value)
    parts = [_docstring(node)]
    if isinstance(node, ast.ClassDef):
        named = [base for base in map(ast.unparse, node.bases) if not base.startswith("_")]
        bases = [f"``{base}``" for base in named if base != "Interface"]
        parts += [f"Extends {', '.join(bases)}."] if bases else []
        parts += [_entry(term, text) for name, term, text in attributes(value) if name[0] != "_"]
        parts += [
            _entry(_signature(member), _docstring(member))
            for member in node.body
            if isinstance(member, Definition) and member.name[0] != "_"
        ]
    return "\n\n".join(filter(None, parts))


def _values(module_name: str, names: tuple[str, ...]) -> list[Any]:
    """The values with these names; without names, all public classes and functions."""
    module = importlib.import_module(module_name)
    found = [getattr(module, name) for name in names or module.__all__]
    return [each for each in found if isinstance(each, InterfaceClass) or callable(each)]


def sections(module: str, *names: str) -> list[str]:
    """A section for each of these classes or functions, to which other pages can link."""
    lines = []
    for value in _values(module, names):
        name, signature = value.__name__, _signature(_definition(value)[1])
        lines += [name, "~" * len(name), ""]
        lines += [f"``{signature}``", ""] if signature != name else []
        lines += [_description(value), ""]
    return lines


def interfaces(module: str) -> list[str]:
    """A section for each interface of a module."""
    found = [each for each in _values(module, ()) if isinstance(each, InterfaceClass)]
    return sections(module, *(each.__name__ for each in found))


def definitions(module: str, *names: str) -> list[str]:
    """An entry of a list for each of these classes or functions."""
    entries = (
        _entry(_signature(_definition(value)[1]), _description(value))
        for value in _values(module, names)
    )
    return [f"{entry}\n" for entry in entries]
