"""Pages made from the code: errors-table, contracts, unsupported-table, own-options,
server-line, flags."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Any

from docutils import nodes
from docutils.statemachine import StringList
from sphinx.application import Sphinx
from sphinx.util.docutils import SphinxDirective
from zope.interface import Attribute
from zope.interface.interface import InterfaceClass, Method

import pubsub.interfaces
import pubsub.part_interfaces
import pubsub.store_interfaces
from pubsub import errors
from pubsub.config.flags import PROGRAM
from pubsub.config.help import usage
from pubsub.config.table import TABLE
from pubsub.wire import server_lines


def _faults() -> Iterator[type[errors.ClientFault]]:
    for name in errors.__all__:
        found = getattr(errors, name)
        if inspect.isclass(found) and issubclass(found, errors.ClientFault):
            yield found


def errors_table() -> list[str]:
    """One row for each fault of a peer: what it is sent, why it is closed, what it means."""
    lines = [
        ".. list-table::",
        "   :header-rows: 1",
        "   :widths: 30 30 20 20",
        "",
        "   * - Sent in ``-ERR``",
        "     - When",
        "     - Closes, with reason",
        "     - Class",
    ]
    for fault in sorted(_faults(), key=lambda fault: (fault.closed_state is None, fault.__name__)):
        if fault is errors.ClientFault:
            continue
        wire = fault.wire or getattr(fault, "template", "").replace("%s", '"<subject>"')
        lines += [
            f"   * - {f'``{wire}``' if wire else 'nothing'}",
            f"     - {(inspect.getdoc(fault) or '').splitlines()[0]}",
            f"     - {fault.closed_state.value if fault.closed_state else 'stays open'}",
            f"     - ``{fault.__name__}``",
        ]
    return lines


def _signature(method: Method) -> str:
    return f"{method.getName()}{method.getSignatureString()}"


def _body(text: str, indent: str) -> list[str]:
    return [indent + line if line else "" for line in inspect.cleandoc(text).splitlines()]


def _interfaces() -> Iterator[InterfaceClass]:
    for module in (pubsub.interfaces, pubsub.part_interfaces, pubsub.store_interfaces):
        found = [getattr(module, name) for name in module.__all__]
        yield from (each for each in found if isinstance(each, InterfaceClass))


def contracts() -> list[str]:
    """Every interface with its methods and attributes: autodoc does not know zope's."""
    lines: list[str] = []
    for interface in _interfaces():
        name = interface.getName()
        lines += [f".. py:class:: {name}", "", *_body(interface.__doc__ or "", "   "), ""]
        for member_name, member in interface.namesAndDescriptions():
            if isinstance(member, Method):
                lines += [f"   .. py:method:: {_signature(member)}", ""]
            elif isinstance(member, Attribute):
                lines += [f"   .. py:attribute:: {member_name}", ""]
            lines += [*_body(member.__doc__ or "", "      "), ""]
    return lines


def _everywhere(path: str) -> str:
    """What is in every ``tls`` block alike need not be named for each of them."""
    parts = path.split(".")
    if len(parts) > 1 and parts[-2] in ("tls", "resolver_tls"):
        return f"``{parts[-1]}`` of any ``tls``"
    return f"``{path}``"


def unsupported_table() -> list[str]:
    """One row for each feature that does not exist yet: the options that ask for it."""
    options: dict[str, dict[str, None]] = {}
    refused = {row.path for row in TABLE if row.unsupported}
    for row in TABLE:
        # inside of a refused block nothing needs to be named
        if row.unsupported and row.parent not in refused:
            options.setdefault(row.unsupported, {})[_everywhere(row.path)] = None
    lines = [
        ".. list-table::",
        "   :header-rows: 1",
        "   :widths: 30 70",
        "",
        "   * - Feature",
        "     - Options",
    ]
    for feature, names in options.items():
        lines += [f"   * - {feature[0].upper()}{feature[1:]}", f"     - {', '.join(names)}"]
    return lines


def own_options() -> list[str]:
    """The options that nats-server does not have."""
    lines = [".. list-table::", "   :header-rows: 1", "", "   * - Option", "     - Meaning"]
    for row in TABLE:
        if row.own:
            lines += [f"   * - ``{row.path}``", f"     - {row.description}."]
    return lines


def server_line(name: str) -> list[str]:
    """One row for each field of a line between servers."""
    line: type[server_lines.ServerLine] = getattr(server_lines, name)
    unread = line.UNREAD.split()
    lines = [
        ".. list-table::",
        "   :header-rows: 1",
        "   :widths: 22 18 10 50",
        "",
        "   * - Field",
        "     - Value",
        "     - Since",
        "     - Meaning",
    ]
    for _, wire in line.wire_fields():
        notes = "" if wire.always else " Left out when it is empty."
        if wire.key in unread:
            notes += " Not read by this server."
        lines += [
            f"   * - ``{wire.key}``",
            f"     - {wire.kind.name}",
            f"     - {wire.since}",
            f"     - {wire.meaning}{notes}",
        ]
    return lines


class _Generated(SphinxDirective):
    """Parses the lines a function makes as if they stood in the page."""

    lines: staticmethod[[], list[str]]

    def run(self) -> list[nodes.Node]:
        node = nodes.container()
        self.state.nested_parse(StringList(self.lines(), source="pubsub"), 0, node)
        return node.children


class ErrorsTable(_Generated):
    lines = staticmethod(errors_table)


class Contracts(_Generated):
    lines = staticmethod(contracts)


class UnsupportedTable(_Generated):
    lines = staticmethod(unsupported_table)


class OwnOptions(_Generated):
    lines = staticmethod(own_options)


class ServerLineTable(SphinxDirective):
    """The fields of the line that the argument names."""

    required_arguments = 1

    def run(self) -> list[nodes.Node]:
        node = nodes.container()
        lines = StringList(server_line(self.arguments[0]), source="pubsub")
        self.state.nested_parse(lines, 0, node)
        return node.children


class Flags(SphinxDirective):
    """What ``pubsub-server --help`` prints."""

    def run(self) -> list[nodes.Node]:
        text = usage(PROGRAM).strip("\n")
        return [nodes.literal_block(text, text, language="text")]


def setup(app: Sphinx) -> dict[str, Any]:
    app.add_directive("errors-table", ErrorsTable)
    app.add_directive("contracts", Contracts)
    app.add_directive("unsupported-table", UnsupportedTable)
    app.add_directive("own-options", OwnOptions)
    app.add_directive("server-line", ServerLineTable)
    app.add_directive("flags", Flags)
    return {"parallel_read_safe": True}
