"""The name of the store in LMDB."""

from pubsub.plugins import LazyStoreBackend

lmdb = LazyStoreBackend("lmdb", "lmdb_store:LmdbBackend")
