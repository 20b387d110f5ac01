"""The types of connections that users can be restricted to."""

from __future__ import annotations

import enum

__all__ = ["ConnectionType"]


class ConnectionType(enum.StrEnum):
    """The type of the connection of a client or leaf node, with nats-server's names.

    ``allowed_connection_types`` of users contains these names. Each member is equal to its name.
    """

    STANDARD = "STANDARD"
    WEBSOCKET = "WEBSOCKET"
    LEAFNODE = "LEAFNODE"
    LEAFNODE_WS = "LEAFNODE_WS"
    MQTT = "MQTT"
    MQTT_WS = "MQTT_WS"
    #: inside the process of the server
    IN_PROCESS = "IN_PROCESS"
