"""``storage: file``: each stream is a log in a directory of its own.

``records`` defines the format, ``disk`` accesses the files, ``log`` writes entries, and ``commit``
makes them durable. ``recovery`` reads them after a restart, and ``replay`` applies them.
``checkpoint`` repeats the state of consumers in each segment, so that ``reclaim`` can delete older
ones. ``upkeep`` runs that and all other work on segments, one job at a time. ``stream`` implements
:class:`~pubsub.store_interfaces.IStreamStore` with these, and ``store`` manages all streams:
``startup`` finds them in their ``directories``.
"""
