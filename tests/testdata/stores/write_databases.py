"""Lets a release convert the SQL stores of the format before its own, and saves the results beside
this file. Run it in a built checkout of that release, with PostgreSQL installed::

    PYTHONPATH=. .venv/bin/python /path/to/write_databases.py FORMAT

bde7eefa wrote format 3.
"""

import gzip
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from twisted.internet.task import react

from tests.jetstream.store.postgresql.sites import Site
from tests.jetstream.store.postgresql.test_formats import EARLIER, check_streams, restore
from tests.jetstream.store.sqlite.test_migration import check_whole

HERE = Path(__file__).parent


async def write(reactor, version, directory):
    """Open each store with the checks of its test."""
    file = directory / "streams.sqlite"
    file.write_bytes(gzip.decompress((HERE / f"sqlite-{version - 1}.gz").read_bytes()))
    check_whole(directory)
    (HERE / f"sqlite-{version}.gz").write_bytes(gzip.compress(file.read_bytes()))
    site = Site(directory)
    for kind, options in EARLIER.items():
        url = restore(kind, version - 1)
        node = await site.start(url, **options)
        await check_streams(node)
        await node.server.close()
        dump = subprocess.check_output(["pg_dump", "--inserts", "--no-owner", "--no-acl", url])
        # only statements, without the settings of the session and the commands of psql
        dump = re.sub(rb"(?m)^((--|\\|SET |SELECT pg_catalog.set_config).*)?\n", b"", dump)
        (HERE / f"postgresql-{version}-{kind}.sql.gz").write_bytes(gzip.compress(dump))


with tempfile.TemporaryDirectory() as temporary:
    react(write, [int(sys.argv[1]), Path(temporary)])
