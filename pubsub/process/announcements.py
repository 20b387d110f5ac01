"""INFO, the first log lines, and the contents of the ports file: pure functions.

The arguments are the options and values of the running server.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, cast

from twisted.logger import LogLevel

from pubsub._release import NATS_VERSION, VERSION
from pubsub.errors import InvalidOption
from pubsub.process import startup
from pubsub.process.files import ServerPorts, listener_urls
from pubsub.process.identity import runtime_name
from pubsub.runtime.portable_sockets import MOST_CLIENTS
from pubsub.runtime.windows import IS_WINDOWS
from pubsub.values.addresses import split_advertised
from pubsub.wire.info import ServerInfo

if TYPE_CHECKING:
    from pubsub.config.options import Options, TlsOptions

__all__ = [
    "advertised",
    "opened_lines",
    "opening_lines",
    "reload_lines",
    "server_info",
    "server_ports",
    "warning_lines",
]

#: The API level of JetStream, which nats-server sends even if JetStream is disabled.
_API_LEVEL = 5


def advertised(client_advertise: str, host: str, port: int) -> tuple[str, int]:
    """Return the host and port that the server advertises to clients.

    :param client_advertise: ``host``, ``host:port``, or ``""`` for the listener's address; port 0
        and -1 mean ``port``.
    :raises InvalidOption: it is neither.
    """
    if not client_advertise:
        return host, port
    try:
        return split_advertised(client_advertise, port)
    except ValueError as error:
        raise InvalidOption(f"client_advertise: {client_advertise!r}: {error}") from None


def server_info(
    options: Options,
    *,
    server_id: str,
    server_name: str,
    port: int,
    auth_required: bool,
    xkey: str = "",
) -> ServerInfo:
    """Return the part of INFO that is the same for all clients.

    :param port: the actual port.
    :param xkey: the public curve key with which others encrypt messages to this server.
    :raises InvalidOption: ``client_advertise`` is invalid.
    """
    host, port = advertised(options.client_advertise, options.host, port)
    tls = options.tls
    return ServerInfo(
        server_id=server_id,
        server_name=server_name,
        version=NATS_VERSION,
        go=runtime_name(),
        host=host,
        port=port,
        max_payload=options.max_payload,
        headers=not options.no_header_support,
        auth_required=auth_required,
        tls_required=tls is not None and not options.allow_non_tls,
        tls_verify=tls is not None and tls.verify,
        tls_available=tls is not None and options.allow_non_tls,
        jetstream=options.jetstream.enabled,
        domain=options.jetstream.domain,
        api_lvl=_API_LEVEL,
        xkey=xkey,
    )


def opening_lines(
    options: Options,
    *,
    server_id: str,
    server_name: str,
    router: str,
    missing: Iterable[str],
    cluster: str = "",
) -> list[startup.Line]:
    """Return the log lines before any listener is opened.

    :param missing: faster router backends than ``router``, and why they cannot be used here.
    """
    lines = startup.identity_lines(
        version=NATS_VERSION,
        git_commit="",
        pubsub_version=VERSION,
        router=router,
        runtime=runtime_name(),
        server_name=server_name,
        server_id=server_id,
        cluster=cluster,
    )
    lines += startup.feature_flag_lines(options.feature_flags)
    lines += startup.configuration_lines(options.config_file, options.config_digest)
    lines += _algorithm_lines(options)
    if IS_WINDOWS:
        text = "On Windows, this server is for development and tests, and takes at most {} clients"
        lines.append(startup.Line(text.format(MOST_CLIENTS)))
    else:
        lines += startup.missing_router_lines(router, missing)
    return lines + _tls_record_lines(options) + warning_lines(options)


def _tls_record_lines(options: Options) -> list[startup.Line]:
    """Return the log line that says which code encrypts, if any connection may use TLS."""
    blocks = options, options.cluster, options.gateway, options.websocket, options.mqtt
    remotes = *options.leafnodes.remotes, *options.gateway.gateways
    if all(cast("Any", each).tls is None for each in (*blocks, options.leafnodes, *remotes)):
        return []
    # A server without TLS does not load OpenSSL.
    from pubsub.transport.compiled_tls import record_layer

    return [startup.Line(f"TLS records: {record_layer().text}")]


def _algorithm_lines(options: Options) -> list[startup.Line]:
    """Return the log line about an algorithm that another one in the configuration implies."""
    names = [name.lower() for name in options.allowed_algorithms]
    if "ed25519" not in names or "ed25519-nkey" in names:
        return []
    text = 'Expanded allowed_algorithms "ed25519" to also include "ed25519-nkey"'
    return [startup.Line(text)]


def warning_lines(options: Options) -> list[startup.Line]:
    """Return the warnings about risky settings."""
    cluster, gateway, leafnodes = options.cluster, options.gateway, options.leafnodes
    blocks = {
        "routes": [cluster.tls] if cluster.port else [],
        "gateways": [gateway.tls, *(remote.tls for remote in gateway.gateways)],
        "leafnodes": [remote.tls for remote in leafnodes.remotes],
    }
    return startup.warning_lines(
        passwords=[options.authorization.password, *(user.password for user in options.users)],
        max_payload=options.max_payload,
        unverified=[
            links
            for links, found in blocks.items()
            if any(tls is not None and tls.insecure for tls in found)
        ],
    )


def reload_lines(options: Options) -> list[startup.Line]:
    """Return the last log lines of a reload: the warnings of the start, and the digest."""
    listening = opened_lines(options, ())
    warnings = [line for line in listening if line.level is LogLevel.warn]
    warnings += _algorithm_lines(options)
    return [*warning_lines(options), *warnings, startup.reloaded_line(options.config_digest)]


def opened_lines(options: Options, addresses: Iterable[object]) -> list[startup.Line]:
    """Return the log lines for the moment when clients can connect to ``addresses``."""
    lines = [
        startup.Line(f"Listening for client connections on {address}") for address in addresses
    ]
    if options.is_loopback_by_default and "port" not in options.inherited:
        text = (
            "Only this machine can use the client port, since it has no logins and other ports"
            " have; add authorization, or set host or port to open it"
        )
        lines.append(startup.Line(text))
    if options.proxy_protocol:
        lines.append(startup.Line("PROXY protocol enabled for client connections"))
    if options.tls is not None:
        lines += startup.tls_lines(
            allow_non_tls=options.allow_non_tls, handshake_first=options.tls.handshake_first
        )
    return lines


def server_ports(
    options: Options,
    clients: Iterable[tuple[str, int]],
    monitoring: Iterable[tuple[str, str, int]],
    routes: Iterable[tuple[str, int]] = (),
    gateways: Iterable[tuple[str, int]] = (),
    profiles: Iterable[tuple[str, str, int]] = (),
    websockets: Iterable[tuple[str, str, int]] = (),
    mqtt: Iterable[tuple[str, str, int]] = (),
    http_gateway: Iterable[tuple[str, str, int]] = (),
) -> ServerPorts:
    """Return the contents of the ports file.

    :param clients: host and port of each TCP listener.
    :param monitoring: scheme, host and port of each monitoring port.
    :param routes: host and port for other servers of the cluster.
    :param gateways: host and port for servers of other clusters.
    :param profiles: scheme, host and port of ``prof_port``.
    :param websockets: scheme, host and port for clients over WebSocket.
    :param mqtt: the same for MQTT clients.
    :param http_gateway: the same for calls over HTTP.
    """
    scheme = "tls" if options.tls is not None else "nats"
    return ServerPorts(
        nats=[url for host, port in clients for url in listener_urls(scheme, host, port)],
        monitoring=[url for each in monitoring for url in listener_urls(*each)],
        cluster=_link_urls(options.cluster.tls, routes),
        gateway=_link_urls(options.gateway.tls, gateways),
        profile=[url for each in profiles for url in listener_urls(*each)],
        websocket=[url for each in websockets for url in listener_urls(*each)],
        mqtt=[url for each in mqtt for url in listener_urls(*each)],
        http_gateway=[url for each in http_gateway for url in listener_urls(*each)],
    )


def _link_urls(tls: TlsOptions | None, addresses: Iterable[tuple[str, int]]) -> list[str]:
    scheme = "nats" if tls is None else "tls"
    return [url for host, port in addresses for url in listener_urls(scheme, host, port)]
