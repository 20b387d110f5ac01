"""Dumps, restores and checks the tables of a database."""

from __future__ import annotations

import gzip
import re
import subprocess
from pathlib import Path
from typing import Any

from tests.jetstream.store.postgresql.sites import Node
from tests.support.databases import database

_TABLES = "SELECT oid FROM pg_class WHERE relkind = 'r' AND relname ~ '^pubsub'"
STORES = Path(__file__).parents[3] / "testdata" / "stores"
KEY = 'encryption_key: "the key of the stored streams, 32+"'
#: the files of earlier formats, and the options of their servers
EARLIER: dict[str, dict[str, Any]] = {
    "plain": {},
    "encrypted-shards": {"shards": 2, "jetstream": KEY},
}


def without_key(url: str) -> list[str]:
    """The tables in the ``search_path`` that have no primary key."""
    sql = f"""SELECT oid::regclass::text FROM ({_TABLES}) tables WHERE pg_table_is_visible(oid)
        AND oid NOT IN (SELECT indrelid FROM pg_index WHERE indisprimary)"""
    return sorted(name for (name,) in database().sql(sql, url))


def dump(url: str) -> bytes:
    """The statements that create a database, without session settings and commands of psql."""
    text = subprocess.check_output(["pg_dump", "--inserts", "--no-owner", "--no-acl", url])
    return re.sub(rb"(?m)^((--|\\|SET |SELECT pg_catalog.set_config).*)?\n", b"", text)


def restore(kind: str, version: int = 1) -> str:
    """Create a database from a dump; return its connection string."""
    url = database().url_of(database().new_database())
    text = gzip.decompress((STORES / f"postgresql-{version}-{kind}.sql.gz").read_bytes())
    database().sql(text.decode(), url)
    return url


async def check_streams(node: Node) -> None:
    assert await node.names() == ["EVENTS", "Größe", "ORDERS"]
    assert await node.messages("ORDERS") == {1: b"orders 1", 3: b"orders 3"}
    assert await node.messages("Größe") == {seq: b"size %d" % seq for seq in (1, 2, 3)}
    info = await node.api("STREAM.INFO.ORDERS")
    assert info["config"]["description"] == "secret of orders"
    consumer = await node.api("CONSUMER.INFO.ORDERS.C")
    assert (consumer["ack_floor"]["stream_seq"], consumer["num_pending"]) == (1, 1)
    overlapping = await node.api("STREAM.CREATE.T", name="T", subjects=["size.b"])
    assert overlapping["error"]["err_code"] == 10065
    assert not await node.problem()
