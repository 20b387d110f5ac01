"""Selects the JetStream subjects that may cross a leaf node link.

The JetStreams of two servers are either one system (same domain, system accounts linked) or
separate ones. Separate ones must not receive each other's ``$JS.API.…`` requests, or both would
answer. Requests to the other JetStream use ``$JS.<domain>.API.…`` (:mod:`pubsub.accounts.domains`).
nats-server: addLeafNodeConnection.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pubsub.config.options import Options

__all__ = [
    "NOTHING_DENIED",
    "NO_JETSTREAM",
    "Denied",
    "JetStreamSide",
    "denied",
    "extension_warning",
    "jetstream_side",
]

#: nats-server's denyAllClientJs, and denyAllJs in the system account
_CLIENTS = ("$JS.API.>", "$KV.>", "$OBJ.>")
_CONSENSUS = "$NRG.>"
_SYSTEM = ("$JSC.>", _CONSENSUS, *_CLIENTS)


@dataclass(frozen=True)
class JetStreamSide:
    """The JetStream settings of this server that affect its leaf node links."""

    enabled: bool = False
    domain: str = ""
    #: ``extension_hint: will_extend``: a server without JetStream of its own uses that of the hub
    will_extend: bool = False
    #: ``default_js_domain``, by account
    default_domains: Mapping[str, str] = field(default_factory=dict)


NO_JETSTREAM = JetStreamSide()


def jetstream_side(options: Options) -> JetStreamSide:
    """Return the settings of a server with these options."""
    own = options.jetstream
    return JetStreamSide(
        own.enabled, own.domain, own.extension_hint == "will_extend", options.default_js_domain
    )


class Denied(NamedTuple):
    """Subjects that must not cross a link."""

    #: in neither direction
    both: tuple[str, ...] = ()
    #: to the other end
    outgoing: tuple[str, ...] = ()


NOTHING_DENIED = Denied()


def denied(here: JetStreamSide, domain: str, account: str, system_account: str) -> Denied:
    """Return the subjects that must not cross a link of ``account``.

    :param domain: the JetStream domain of the server at the other end, ``""`` without one.
    :param system_account: ``""`` if this server has none.
    """
    is_system = bool(system_account) and account == system_account
    if not is_system and here.default_domains.get(account) == "":
        # configurations without domains: the account uses the JetStream of the hub
        return NOTHING_DENIED
    apart = (
        here.domain != domain
        or not (here.enabled or here.domain or here.will_extend)
        or not system_account
        or (is_system and "" in here.default_domains.values())
    )
    if not apart and is_system:
        # one system: this link connects its parts, but a leaf node has no replicas
        return Denied((_CONSENSUS,))
    outgoing: tuple[str, ...] = ()
    if apart and here.enabled and here.domain:
        # requests to this domain stay here, even if the other end has a domain of the same name
        outgoing = (f"$JS.{here.domain}.API.>",)
    return Denied(_SYSTEM if is_system else _CLIENTS, outgoing)


def extension_warning(here: JetStreamSide, domain: str, account: str, system_account: str) -> str:
    """Return a warning if nats-server would make one JetStream of this one and that at the other
    end of a link, else ``""``. The parameters are those of :func:`denied`."""
    if not here.enabled or denied(here, domain, account, system_account).both != (_CONSENSUS,):
        return ""
    shared = f'the JetStream domain "{domain}"' if domain else "JetStream without a domain"
    return (
        f"Both ends of this link share the system account and have {shared}, but a leaf node does"
        " not extend the JetStream of its hub: each end has streams of its own. Give each end its"
        " own domain, or turn JetStream off at the leaf node"
    )
