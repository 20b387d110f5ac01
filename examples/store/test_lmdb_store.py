"""Run these with ``python -m pytest`` in this directory."""

from pubsub.testing.store_tests import StoreTests


class TestLmdb(StoreTests):
    """Random changes, kills and failing writes."""

    backend = "lmdb"
