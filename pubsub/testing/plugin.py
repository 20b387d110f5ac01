"""The fixtures of the pytest plugin, and their types."""

from pubsub.testing.interfaces import ClusterFactory, ServerFactory
from pytest_txpubsub import (
    pubsub_cluster,
    pubsub_cluster_factory,
    pubsub_inprocess,
    pubsub_module_cluster_factory,
    pubsub_module_server_factory,
    pubsub_server,
    pubsub_server_factory,
    pubsub_session_cluster_factory,
    pubsub_session_server_factory,
    pytest_addoption,
    pytest_configure,
)

__all__ = [
    "ClusterFactory",
    "ServerFactory",
    "pubsub_cluster",
    "pubsub_cluster_factory",
    "pubsub_inprocess",
    "pubsub_module_cluster_factory",
    "pubsub_module_server_factory",
    "pubsub_server",
    "pubsub_server_factory",
    "pubsub_session_cluster_factory",
    "pubsub_session_server_factory",
    "pytest_addoption",
    "pytest_configure",
]
