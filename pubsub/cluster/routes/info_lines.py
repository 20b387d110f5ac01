"""The INFO of this server on routes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub._release import NATS_VERSION
from pubsub.config.options import RouteUrl
from pubsub.values.addresses import split_advertised
from pubsub.wire.server_lines import TRACING_PROTOCOL, Lists, RouteInfo

if TYPE_CHECKING:
    from pubsub.cluster.routes.context import ClusterContext
    from pubsub.config.options import ClusterOptions
    from pubsub.interfaces import Permissions

__all__ = ["server_info_line", "permission_lists"]


def server_info_line(
    context: ClusterContext,
    port: int,
    urls: tuple[str, ...],
    websocket_urls: tuple[str, ...] = (),
    *,
    account: str = "",
    pool_idx: int = 0,
    gossip_mode: int = 0,
    ldm: bool = False,
    compression: str = "",
    nonce: str = "",
) -> bytes:
    """Return the INFO line.

    :param port: the port for routes.
    :param urls: the addresses of this server for clients.
    :param websocket_urls: its addresses for clients over WebSocket.
    :param account: the connection is for this account only.
    :param pool_idx: the index of the connection in its pool.
    :param compression: the mode for this connection.
    :param nonce: for the first INFO of a connection.
    """
    options, cluster = context.options, context.options.cluster
    tls = cluster.tls is not None
    host, port, ip = _address(cluster, port)
    pooled = cluster.pool_size > 0
    leafnode_url = context.leafnode_url()
    imports, exports = permission_lists(cluster.permissions)
    return RouteInfo(
        server_id=context.server_id,
        server_name=context.server_name(),
        version=NATS_VERSION,
        proto=TRACING_PROTOCOL,
        go="python",
        host=host,
        port=port,
        headers=not options.no_header_support,
        auth_required=bool(cluster.user),
        tls_required=tls,
        tls_verify=tls,
        jetstream=options.jetstream.enabled,
        max_payload=options.max_payload,
        ip=ip,
        nonce=nonce,
        domain=options.jetstream.domain,
        cluster=context.name.value,
        cluster_dynamic=context.name.dynamic,
        connect_urls=() if cluster.no_advertise else urls,
        ws_connect_urls=() if cluster.no_advertise else websocket_urls,
        ldm=ldm,
        compression=compression,
        imports=imports,
        exports=exports,
        lnoc=True,
        lnocu=True,
        ln=True,
        pool_size=cluster.pool_size if pooled else 0,
        pool_idx=pool_idx if pooled else 0,
        account=account if pooled else "",
        gossip_mode=gossip_mode,
        gateway_url=context.gateways.url if context.gateways is not None else "",
        leafnode_urls=(leafnode_url,) if leafnode_url else (),
    ).to_bytes()


def _address(cluster: ClusterOptions, port: int) -> tuple[str, int, str]:
    """Return host, port and, if it is advertised, the URL of this server for other servers."""
    if not cluster.advertise:
        return cluster.host, port, ""
    host, port = split_advertised(cluster.advertise, port)
    return host, port, f"{RouteUrl(host, port)}/"


def permission_lists(permissions: Permissions | None) -> tuple[Lists | None, Lists | None]:
    """Return ``import`` and ``export`` of INFO, from the permissions of a cluster."""
    if permissions is None:
        return None, None
    return (
        (permissions.publish_allow or None, permissions.publish_deny),
        (permissions.subscribe_allow or None, permissions.subscribe_deny),
    )
