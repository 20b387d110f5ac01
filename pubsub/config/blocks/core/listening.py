"""The rows about the port for clients, and about subjects of all clients."""

from __future__ import annotations

from pubsub.config.blocks.accounts.rows import mapping_rows
from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]

ROWS = (
    Option(
        "listen",
        K.ADDRESS,
        "Address for clients, a Twisted endpoint such as unix:/run/pubsub.sock, or a list of these",
        go_name="Listen",
    ),
    Option(
        "host",
        K.STRING,
        "Bind to host address",
        aliases=("net",),
        zero_is_default=True,
        go_name="Host",
        flag=Flag(("a", "addr", "net"), "<host>"),
    ),
    Option(
        "port",
        K.PORT,
        "Use port for clients",
        zero_is_default=True,
        go_name="Port",
        flag=Flag(("p", "port"), "<port>"),
    ),
    Option(
        "server_name",
        K.STRING,
        "Server name, without spaces",
        go_name="ServerName",
        flag=Flag(("n", "name", "server_name"), "<server_name>"),
    ),
    Option(
        "client_advertise",
        K.STRING,
        "Client URL to advertise to other servers",
        reloadable=True,
        flag=Flag(("client_advertise",), "<string>"),
    ),
    Option(
        "proxy_protocol",
        K.BOOL,
        "Expect a PROXY protocol header, version 1 or 2, on every client connection",
        since="2.14",
        go_name="ProxyProtocol",
    ),
    Option(
        "router",
        K.STRING,
        "Router backend: auto, native, python or the name of a plugin",
        own=True,
        zero_is_default=True,
        go_name="Router",
        flag=Flag(("router",), "<name>"),
    ),
    Option(
        "router_options",
        K.ANY,
        "Options of the router plugin",
        own=True,
        secret=True,
        go_name="RouterOptions",
    ),
    Option(
        "stamp_sender",
        K.STRINGS,
        "Subjects whose messages get the headers Pubsub-User and Pubsub-Account",
        own=True,
        reloadable=True,
    ),
    Option(
        "hooks",
        K.LIST,
        "Message hooks, called in this order: names or blocks { plugin, options }",
        own=True,
        reloadable=True,
    ),
    Option(
        "hooks.plugin",
        K.STRING,
        "Name of a plugin",
        aliases=("name",),
        own=True,
        attribute=None,
    ),
    Option(
        "hooks.options",
        K.ANY,
        "Options of the plugin",
        own=True,
        attribute=None,
        secret=True,
    ),
    Option(
        "parts",
        K.LIST,
        "Server parts from other packages, in this order: names or blocks { plugin, options }",
        own=True,
        go_name="Parts",
    ),
    Option(
        "parts.plugin",
        K.STRING,
        "Name of a plugin",
        aliases=("name",),
        own=True,
        attribute=None,
    ),
    Option(
        "parts.options",
        K.ANY,
        "Options of the plugin",
        own=True,
        attribute=None,
        secret=True,
    ),
    Option(
        "mappings",
        K.MAP,
        "Map published subjects to another subject, or to several with weights",
        aliases=("maps",),
        since="2.2",
        reloadable=True,
    ),
    *mapping_rows("mappings"),
    Option(
        "no_header_support",
        K.BOOL,
        "Do not offer message headers to clients",
        since="2.2",
        go_name="NoHeaderSupport",
    ),
    Option(
        "disable_sublist_cache",
        K.BOOL,
        "Do not cache the subscriptions that match a subject",
        aliases=("no_sublist_cache",),
        go_name="NoSublistCache",
    ),
)
