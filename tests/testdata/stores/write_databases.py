"""Lets a release convert the SQL stores of the format before its own, and saves the results beside
this file. Run it in a built checkout of that release, with PostgreSQL installed::

    PYTHONPATH=. .venv/bin/python /path/to/write_databases.py FORMAT

bde7eefa wrote format 3, and 0.4.0rc1 format 4.
"""

import gzip
import sys
import tempfile
from pathlib import Path

from twisted.internet.defer import execute
from twisted.internet.task import Clock, react

from pubsub.jetstream.store.sqlite.store import SqliteStore
from tests.jetstream.store.postgresql.dumps import EARLIER, check_streams, dump, restore
from tests.jetstream.store.postgresql.sites import Site
from tests.jetstream.store.sqlite.released import check_whole

HERE = Path(__file__).parent


async def write(reactor, version, directory):
    """Open each store with the checks of its test."""
    file = directory / "streams.sqlite"
    file.write_bytes(gzip.decompress((HERE / f"sqlite-{version - 1}.gz").read_bytes()))
    clock = Clock()
    store = SqliteStore(str(directory), clock, execute)
    store.upgrade()
    # the format changes with the first transaction
    store.create("A", "BRIEF", b"{}", 0, 1).destroy()
    clock.advance(0)
    store.close()
    check_whole(directory)
    (HERE / f"sqlite-{version}.gz").write_bytes(gzip.compress(file.read_bytes()))
    site = Site(directory)
    for kind, options in EARLIER.items():
        url = restore(kind, version - 1)
        node = await site.start(url, **options)
        await check_streams(node)
        await node.server.close()
        (HERE / f"postgresql-{version}-{kind}.sql.gz").write_bytes(gzip.compress(dump(url)))


with tempfile.TemporaryDirectory() as temporary:
    react(write, [int(sys.argv[1]), Path(temporary)])
