"""The flags of its row say what kind a request is, and no code decides by its name."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

import pubsub.jetstream
from pubsub.jetstream.api.dispatcher import PREFIX, ROWS
from pubsub.router.subjects import is_subset
from pubsub.values.jetstream import API_SUBJECTS

_PACKAGE = Path(pubsub.jetstream.__file__).parent
_TYPES = {row.type for row in ROWS}
#: What precedes the names in a subject. ``INFO`` alone also probes the imports of an account.
_VERBS = {row.subject.partition(".*")[0] for row in ROWS} - {"INFO"}


def _is_name_of_row(node: ast.AST) -> bool:
    if not isinstance(node, ast.Attribute):
        return False
    is_of_row = ast.unparse(node.value).rpartition(".")[2] in ("row", "found[0]")
    return node.attr in ("type", "full_type") or (node.attr == "subject" and is_of_row)


def _spells_name(node: ast.AST) -> bool:
    if not isinstance(node, ast.Constant) or not isinstance(node.value, (str, bytes)):
        return False
    text = node.value if isinstance(node.value, str) else node.value.decode(errors="replace")
    return text in _TYPES or text.removeprefix(PREFIX).rstrip(".*>") in _VERBS


def _decisions_by_name(source: str) -> Iterator[int]:
    """The lines that examine the name of a row, or spell one outside a row. Showing one is free."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call) and ast.unparse(node.func) in ("Row", "_row"):
            continue
        examines = isinstance(node, (ast.Compare, ast.Attribute, ast.Subscript, ast.Match))
        for child in ast.iter_child_nodes(node):
            if _spells_name(child) or (examines and _is_name_of_row(child)):
                yield child.lineno


def test_no_code_decides_by_the_name_of_a_request() -> None:
    """If this fails, use a flag of ``Row``, or add one."""
    files = [*_PACKAGE.glob("routing/*.py"), *_PACKAGE.glob("api/*.py")]
    files += [_PACKAGE / name for name in ("admission.py", "clustered.py", "service.py")]
    assert len(files) > 20
    lines = ((each, line) for each in files for line in _decisions_by_name(each.read_text()))
    assert [f"{each.relative_to(_PACKAGE)}:{line}" for each, line in lines] == []


@pytest.mark.parametrize(
    "source",
    [
        "routed.row.type != RELAY",
        "found[0].type in _CHANGES",
        "self.type.endswith(('_info', '_get'))",
        "row.full_type[-9:]",
        "_KINDS[row.type]",
        "match row.type:\n case _: pass",
        "request.row.subject.startswith('CONSUMER')",
        "_NEW = 'stream_create', 'other'",
        "message.subject.startswith(b'$JS.API.STREAM.DELETE.')",
    ],
)
def test_a_decision_by_name_is_found(source: str) -> None:
    assert {*_decisions_by_name(source)} == {1}


def test_the_flags_of_each_row_agree() -> None:
    for row in ROWS:
        effects = row.creates_stream, row.restores_stream, row.deletes_stream, row.creates_consumer
        assert row.is_reading + sum(effects) <= 1, row.subject
        assert row.is_reading or not (row.is_description or row.is_lookup or row.needs_no_leader)
        assert row.is_of_consumer == row.subject.startswith("CONSUMER."), row.subject
        assert row.names_account == row.subject.startswith("ACCOUNT."), row.subject
        # Its taker, and the age of what it would change, follow from its stream.
        assert row.is_reading or "*" in row.subject, row.subject


def test_the_server_subscribes_to_each_request() -> None:
    for row in ROWS:
        subject = f"{PREFIX}{row.subject}".encode()
        assert sum(is_subset(subject, each.encode()) for each in API_SUBJECTS) == 1, row.subject
