"""The parts of the server that gateways use."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.cluster.context import LinkContext, no_tls

if TYPE_CHECKING:
    from pubsub.cluster.gateways.interfaces import ClusterMember
    from pubsub.config.options import GatewayOptions, TlsOptions

__all__ = ["GatewayContext"]


def _none() -> tuple[Any, ...]:
    return ()


@dataclass(eq=False, kw_only=True)
class GatewayContext(LinkContext):
    """The parts of the server that gateways use. :mod:`pubsub.parts.gateways` creates it."""

    KIND = "gateways"

    #: returns the names of all existing accounts; ``Gateways.account_added`` is called for new ones
    account_names: Callable[[], Iterable[str]] = _none
    #: returns one route to each other server of the cluster
    routes: Callable[[], Iterable[ClusterMember]] = _none
    #: returns the addresses of this machine, one of which is announced if the server listens on all
    addresses: Callable[[], Iterable[str]] = _none
    #: starts TLS as the client's side: ``(transport, protocol, options, names)``, see
    #: ``certificate_names``
    join_tls: Callable[[Any, Any, TlsOptions, tuple[str, ...]], None] = no_tls
    #: called when the order of clusters by distance has changed
    reordered: Callable[[], object] = _none
    #: called with each line that changes the interest of another cluster, and with the connection
    #: id of the gateway; ``None`` without other workers
    announced: Callable[[int, bytes], None] | None = None
    #: False: like servers before 2.9, announce subjects without subscribers instead of interest
    #: (nats-server's GatewayDoNotForceInterestOnlyMode; there is no option for it)
    interest_only: bool = True

    @property
    def gateway(self) -> GatewayOptions:
        """The ``gateway`` block."""
        return self.options.gateway
