"""Differences between the kinds of connections."""

from __future__ import annotations

import ast
import re
from pathlib import Path
from typing import Any

import pytest
from zope.interface.verify import verifyObject

from pubsub.connection import kinds
from pubsub.errors import ClosedState
from pubsub.interfaces import ILinkHandler
from tests.connection.peers import KINDS


@pytest.mark.parametrize("kind", KINDS)
def test_connection_of_each_kind_handles_the_events_of_its_link(kind: str) -> None:
    peer = KINDS[kind]()
    row = getattr(kinds, kind.upper())
    assert verifyObject(ILinkHandler, peer.protocol)
    assert peer.protocol.kind is row
    assert peer.protocol.link.kind is row.peer


@pytest.mark.parametrize(
    ("kind", "label"),
    [("client", "cid"), ("route", "rid"), ("gateway", "gid"), ("leafnode", "lid")],
)
def test_log_line_of_each_kind_names_the_connection_id(kind: str, label: str, log: Any) -> None:
    peer = KINDS[kind]()
    peer.protocol.error_received(b"'no'")
    (line,) = [line for line in log if "Error 'no'" in line]
    assert f" - {label}:{peer.protocol.cid} - {kind.capitalize()} Error 'no'" in line


@pytest.mark.parametrize("kind", KINDS)
def test_peer_of_each_kind_that_does_not_read_its_last_output_is_dropped(kind: str) -> None:
    peer = KINDS[kind]()
    transport = peer.protocol.transport
    # the peer never closes its side
    transport.loseConnection = lambda: None
    dropped: list[bool] = []
    transport.abortConnection = lambda: dropped.append(True)
    peer.protocol.close(ClosedState.STALE_CONNECTION)
    linger = peer.protocol.kind.linger
    peer.wait(linger - 0.5)
    assert not dropped
    peer.wait(1)
    assert dropped


def identity_tests(source: str) -> list[int]:
    """The lines that ask which object a kind is, or use one other than to define a ``kind``."""
    nodes = [*ast.walk(ast.parse(source))]
    imports = [each for each in nodes if isinstance(each, ast.ImportFrom)]
    names = {it.name for each in imports if each.module == kinds.__name__ for it in each.names}
    objects = {name for name in names if name.isupper()}
    definitions = {
        part
        for each in nodes
        if isinstance(each, ast.Assign) and ast.unparse(each.targets[0]) == "kind"
        for part in ast.walk(each)
    }
    found = [each for each in nodes if getattr(each, "id", "") in objects]
    found = [each for each in found if each not in definitions]
    found += (it for it in imports if f"{it.module}.{it.names[0].name}" == kinds.__name__)
    pattern = re.compile(r"\bis (not )?PeerKind\.|\.kind is (not )?\S+\.kind\b")
    found += (it for it in nodes if isinstance(it, ast.Compare) and pattern.search(ast.unparse(it)))
    return [each.lineno for each in found]


def test_code_asks_what_a_peer_is() -> None:
    """Connections over WebSocket have a copy of their kind, and a plugin's link has a number."""
    sources = {it: it.read_text("utf-8") for it in Path(kinds.__file__).parents[1].rglob("*.py")}
    relevant = {
        path: text
        for path, text in sources.items()
        if re.search(r"\bkinds\b| is .*(Kind|kind)\b", text)
    }
    assert {path: lines for path, text in relevant.items() if (lines := identity_tests(text))} == {}


@pytest.mark.parametrize(
    "line",
    [
        "it.kind is LEAFNODE",
        "it.kind in (LEAFNODE,)",
        "it.kind is not PeerKind.LEAF",
        "it.kind is other.kind",
        "from pubsub.connection import kinds",
    ],
)
def test_an_identity_test_is_found(line: str) -> None:
    head = "from pubsub.connection.kinds import LEAFNODE\nkind = replace(LEAFNODE)\n"
    assert identity_tests(head + line) == [3]
