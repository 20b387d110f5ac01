"""Several servers have the streams of one database at the same time.

Each stream belongs to a *shard*, which its account and name determine. One server at a time has a
shard, and answers the requests about its streams. The server with the first shard answers the
requests about all streams of an account::

    request ──▶ Dispatcher ──▶ ShardedHomes ────▶ Shards ──▶ IShard (catalog in the database)
                                     │
                                     └─────────▶ CatalogMembers ──▶ the other servers
"""
