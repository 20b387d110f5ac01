"""The pages about streams say what is true: their programs run, their tables are complete."""

from __future__ import annotations

import asyncio
import dataclasses
from pathlib import Path

import pytest

from docs.refresh import tables
from pubsub.jetstream import errors
from pubsub.jetstream.api.dispatcher import ROWS
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.errors import Problem
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.testing.child import ChildServer
from tests.docs.howtos import DOCS, HOWTO, Page, reachable, run
from tests.docs.pages import BLOCKS
from tests.support.patience import PATIENCE

PAGES = (
    "../../tutorial/streams",
    "../stream-recipes",
    "../work-queue",
    "../order-per-key",
    "../exactly-once",
    "../trace-messages",
)


@pytest.mark.parametrize("name", PAGES)
def test_programs_of_a_page_run(name: str, tmp_path: Path) -> None:
    page = Page(name)
    assert page.path.resolve() in reachable()
    assert page.blocks("client")
    with ChildServer(tmp_path, args=["-js", "-sd", str(tmp_path)]) as server:

        async def follow() -> None:
            await asyncio.wait_for(page.act(server.url), PATIENCE)

        run(follow)


def test_no_page_with_a_program_is_forgotten() -> None:
    """test_security_pages.py runs those about security."""
    found = {b.page for b in BLOCKS if b.kind == "client" and b.page.is_relative_to(DOCS)}
    others = {page.resolve() for page in found if page.parent != HOWTO}
    assert others == {Page(name).path.resolve() for name in PAGES}


def test_every_field_has_a_meaning() -> None:
    for kind, lines in (
        (StreamConfig, tables.stream_fields()),
        (ConsumerConfig, tables.consumer_fields()),
    ):
        rows = "\n".join(lines).split("\n   * - ")[2:]
        assert [row.split("``")[1] for row in rows] == [
            field.metadata["json"].name for field in dataclasses.fields(kind)
        ]
        for row in rows:
            assert len(row.splitlines()[2]) > len("     - "), row


def test_defaults_are_those_of_a_request() -> None:
    text = "\n".join(tables.stream_fields())
    assert "   * - ``duplicate_window``\n     - ``120000000000``\n" in text
    text = "\n".join(tables.consumer_fields())
    assert "   * - ``ack_wait``\n     - ``30000000000``\n" in text


def test_requests_and_errors_are_complete() -> None:
    assert len(tables.api_subjects()) == 7 + 2 * len(ROWS) - 1
    problems = {each.number for each in vars(errors).values() if isinstance(each, Problem)}
    rows = [line for line in tables.api_errors() if line.startswith("   * - 1")]
    assert [int(row.split()[-1]) for row in rows] == sorted(problems)


def test_errors_without_a_fixed_text_have_a_name() -> None:
    lines = tables.api_errors()
    assert lines[lines.index("   * - 10049") + 2] == "     - *Stream creation failed*"
    assert "     - …" not in lines
