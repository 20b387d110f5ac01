"""``backend: postgresql``: servers share the streams in a database, and one at a time has them.

The active server works with files on its own disk, like ``storage: file``. A commit also writes the
changes of these files to the database, and succeeds when the database has them. The other servers
copy them continuously, so that each can replace the active one at once::

    FileStore ──▶ DatabaseDisk ──▶ FileChanges ──▶ FencedWriter ──▶ tables ──▶ LocalCopy
    (active server)                                         (database)    (waiting server)

``shared`` decides which server is the active one. ``sessions`` has the connections, which
``hosts`` and ``schemas`` lead to the tables. ``catalog`` has the streams of all shards.
"""
