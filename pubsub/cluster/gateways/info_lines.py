"""The INFO lines of this server on gateways, and about gateways on routes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from pubsub._release import NATS_VERSION
from pubsub.wire.server_lines import TRACING_PROTOCOL, GatewayInfo

if TYPE_CHECKING:
    from pubsub.cluster.gateways.context import GatewayContext

__all__ = [
    "ALL_SUBS_COMPLETE",
    "GOSSIP",
    "ALL_SUBS_START",
    "command_line",
    "gossip_line",
    "server_info_line",
]

#: Values of ``gateway_cmd`` (gatewayCmdGossip, gatewayCmdAllSubsStart, gatewayCmdAllSubsComplete):
#: the INFO announces a third cluster; all interest of an account follows; all of it was sent
GOSSIP, ALL_SUBS_START, ALL_SUBS_COMPLETE = 1, 2, 3


def server_info_line(
    context: GatewayContext, address: tuple[str, int], url: str, urls: Iterable[str]
) -> bytes:
    """Return the INFO of this server.

    :param address: host and port of this server for other clusters.
    :param url: the same as ``host:port``.
    :param urls: the addresses of all servers of this cluster.
    """
    options, gateway = context.options, context.gateway
    tls = gateway.tls is not None
    host, port = address
    return GatewayInfo(
        server_id=context.server_id,
        server_name=context.server_name(),
        version=NATS_VERSION,
        proto=TRACING_PROTOCOL,
        go="python",
        host=host,
        port=port,
        headers=not options.no_header_support,
        auth_required=bool(gateway.user),
        tls_required=tls,
        tls_verify=tls,
        max_payload=options.max_payload,
        gateway=gateway.name,
        urls=tuple(urls),
        url=url,
        new_replies=True,
        interest_only=context.interest_only,
        domain=options.jetstream.domain,
    ).to_bytes()


def gossip_line(
    server_id: str, gateway: str, urls: Iterable[str], *, server_name: str = ""
) -> bytes:
    """Return the INFO that announces a third cluster.

    :param server_id: the sender. On routes it has the prefix ``GW``, so that servers without
        gateways do not mistake the line for the INFO of a new member.
    """
    return GatewayInfo(
        server_id=server_id,
        server_name=server_name,
        gateway=gateway,
        urls=tuple(urls),
        command=GOSSIP,
    ).to_bytes()


def command_line(gateway: str, command: int, account: str) -> bytes:
    """Return the INFO that precedes or follows all interest of an account.

    :param gateway: the name of this cluster.
    :param command: :data:`ALL_SUBS_START` or :data:`ALL_SUBS_COMPLETE`.
    """
    return GatewayInfo(gateway=gateway, command=command, payload=account).to_bytes()
