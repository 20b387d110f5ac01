"""The blocks ``streams`` and ``buckets``."""
