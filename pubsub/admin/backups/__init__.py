"""``pubsub-admin backup``, ``backups`` and ``restore``: continuous backups of streams."""
