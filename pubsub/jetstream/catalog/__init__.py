"""Which streams exist, and on which servers."""

from pubsub.jetstream.catalog.own import OwnCatalog, account_totals, own_infos

__all__ = ["OwnCatalog", "account_totals", "own_infos"]
