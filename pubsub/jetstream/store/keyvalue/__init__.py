"""Streams in an ordered key-value database, whose plugin extends :mod:`pubsub.key_value`."""
