"""Several processes that serve clients as one server: the option ``workers``.

A supervisor (:mod:`pubsub.launch.workers.supervisor`) starts the workers and connects each of them
with each other one. Each worker is a server (:class:`pubsub.server.PubSubServer`) whose differences
are in :mod:`pubsub.launch.workers.worker`. Only ``pubsub-server`` with this option imports this
package.
"""
