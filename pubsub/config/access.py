"""Keeps strangers off the other ports of a server with logins.

A route or gateway sees every account, and a leaf node a whole one. So a configuration that leaves
such a port open beside logins is refused. :mod:`pubsub.cluster.strangers` has the rule for ports
that can tell their peers by address.
"""

from __future__ import annotations

from dataclasses import replace

from pubsub.config.options import IMPLIED_USER, ClusterOptions, GatewayOptions, Options, TlsOptions
from pubsub.config.places import Places
from pubsub.values.addresses import is_loopback

__all__ = ["checks_addresses", "validate_certificates", "validate_links", "with_default_host"]

#: A single route leads to a seed, which says nothing about the other members.
_LIST_OF_MEMBERS = 2


def checks_addresses(options: Options, block: ClusterOptions | GatewayOptions) -> bool:
    """Whether only its address can tell another server from a stranger on this port."""
    tls = block.tls
    # Without ca_file, any public authority vouches for a certificate, so only its name counts.
    is_certified = tls is not None and (tls.ca_file or tls.pinned_certs or tls.check_known_urls)
    is_settled = block.user or is_certified or block.allow_anonymous
    return bool(block.port) and options.has_logins and not is_settled


def validate_links(options: Options, places: Places) -> None:
    """Check that no port for other servers bypasses the logins.

    :raises InvalidOption: at the first such port.
    """
    cluster, gateway = options.cluster, options.gateway
    has_list = len(cluster.routes) >= _LIST_OF_MEMBERS
    if checks_addresses(options, cluster) and not (has_list or is_loopback(cluster.host)):
        raise places.error(_open_port("cluster", "list all members in routes, "), "cluster")
    if checks_addresses(options, gateway) and not is_loopback(gateway.host):
        raise places.error(_open_port("gateway"), "gateway")
    leafs = options.leafnodes
    is_certified = leafs.tls is not None and leafs.tls.requires_certificate
    is_settled = leafs.has_credentials or is_certified or leafs.allow_anonymous
    if leafs.port and options.requires_certificates and not (is_settled or _has_users(options)):
        raise places.error(
            "leafnodes: clients need a certificate, but anybody could connect to this port and read"
            " their messages; add tls with verify and ca_file, or authorization, or allow that with"
            " allow_anonymous: true",
            "leafnodes",
        )


def _open_port(block: str, first_remedy: str = "") -> str:
    return (
        f"{block}: this server has logins, but anybody could connect to this port and read all"
        f" accounts; {first_remedy}add authorization with a user and password (also in the URLs),"
        " add tls with ca_file, or allow that with allow_anonymous: true"
    )


def _has_users(options: Options) -> bool:
    """Whether the configuration says who may use the accounts of clients. Users of the system
    account alone do not: everybody else is then the implied user."""
    is_implied = options.no_auth_user == IMPLIED_USER
    return (options.has_credentials and not is_implied) or options.authorization.proxy_required


def validate_certificates(options: Options, places: Places) -> None:
    """Check that no port takes any certificate of a public authority for a whole login.

    :raises InvalidOption: at the first such port.
    """
    shared = _has_users(options) and not options.no_auth_user
    leafs, gateway = options.leafnodes, options.http_gateway
    # for each port, its TLS and whether it also needs credentials
    ports: dict[str, tuple[TlsOptions | None, bool]] = {"tls": (options.tls, shared)}
    for name, block in (("websocket", options.websocket), ("mqtt", options.mqtt)):
        if block.port:
            ports[f"{name}.tls"] = (
                block.tls,
                not block.no_auth_user if block.has_credentials else shared,
            )
    if gateway.port:
        ports["http_gateway.tls"] = gateway.tls, shared
    if leafs.port and not leafs.allow_anonymous:
        ports["leafnodes.tls"] = leafs.tls, shared or leafs.has_credentials
    for path, (tls, needs_credentials) in ports.items():
        if tls is None or not tls.verify or needs_credentials:
            continue
        if not (tls.ca_file or tls.pinned_certs or tls.verify_and_map):
            raise places.error(
                f"{path}: verify without ca_file would admit anybody with a certificate from a"
                " public authority; set ca_file to your own authority, or to the system's bundle if"
                " you mean that",
                f"{path}.verify",
                path,
            )


def with_default_host(options: Options) -> Options:
    """Choose the address for clients if none is written: loopback if only other ports have logins,
    since this one would bypass them."""
    is_certified = options.tls is not None and options.tls.requires_certificate
    is_bypass = options.has_port_credentials or options.requires_certificates
    if is_certified or _has_users(options) or not is_bypass:
        return options
    # Monitoring follows ``host`` by default, and has rules of its own.
    is_monitored = options.http_port or options.https_port
    http_host = options.http_host or (options.host if is_monitored else "")
    return replace(options, host="127.0.0.1", http_host=http_host, is_loopback_by_default=True)
