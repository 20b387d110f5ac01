"""Streams on an emulated cloud volume: synced writes, and reads that miss the page cache."""
