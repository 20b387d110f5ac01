"""``backend: sqlite``: all streams in one database, which any SQLite tool can read.

``rows`` has the format. ``store`` opens the database with ``opening``, which uses ``migration`` for
an older format, and ``wal`` and ``rebuild`` after damage; ``reading`` then finds the streams.
``stream`` implements :class:`~pubsub.store_interfaces.IStreamStore`, and ``consumer``
:class:`~pubsub.store_interfaces.IConsumerStore`. ``transactions`` gives their changes to a thread,
in which ``upkeep`` writes them. ``offline`` is for ``pubsub-admin``.
"""
