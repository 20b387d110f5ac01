"""Checks that need several options, with nats-server's error texts."""

from __future__ import annotations

from pubsub.config.access import validate_certificates, validate_links
from pubsub.config.blocks.authorization.check import validate_security
from pubsub.config.blocks.gateway.check import validate_gateway
from pubsub.config.blocks.jetstream.read import is_domain
from pubsub.config.blocks.leafnodes.check import validate_leafnodes
from pubsub.config.blocks.mqtt.check import validate_mqtt
from pubsub.config.blocks.oidc.check import validate_oidc
from pubsub.config.blocks.tls.check import validate_ocsp
from pubsub.config.blocks.websocket.check import validate_websocket
from pubsub.config.durations import format_duration
from pubsub.config.options import Options
from pubsub.config.places import Places
from pubsub.values.addresses import split_advertised
from pubsub.values.clusters import cluster_name_fault
from pubsub.values.identity import GLOBAL_ACCOUNT
from pubsub.values.origins import Origin

__all__ = ["validate"]

#: A lower ``memory_limit`` is a mistake, such as a missing unit.
_LEAST_MEMORY = 64_000_000


def validate(options: Options, source: Places | None = None) -> None:
    """Run the checks that need several options.

    :param source: the positions of the options.
    :raises InvalidOption: at the first error.
    """
    source = source or Places()
    _lame_duck(options, source)
    _sizes(options, source)
    _names(options, source)
    validate_security(options, source)
    validate_oidc(options, source)
    _system_account(options, source)
    _default_domains(options, source)
    validate_leafnodes(options, source)
    validate_gateway(options, source)
    _monitoring(options, source)
    validate_websocket(options, source)
    validate_mqtt(options, source)
    validate_ocsp(options, source)
    validate_certificates(options, source)
    validate_links(options, source)


def _lame_duck(options: Options, source: Places) -> None:
    grace, duration = options.lame_duck_grace_period, options.lame_duck_duration
    if 0 < duration <= grace:
        raise source.error(
            f"lame duck grace period ({format_duration(grace)}) should be strictly lower than "
            f"lame duck duration ({format_duration(duration)})",
            "lame_duck_grace_period",
            "lame_duck_duration",
        )


def _sizes(options: Options, source: Places) -> None:
    if options.max_payload > options.max_pending:
        raise source.error(
            f"max_payload ({options.max_payload}) cannot be higher than max_pending "
            f"({options.max_pending})",
            "max_payload",
            "max_pending",
        )
    if 0 < options.memory_limit < _LEAST_MEMORY:
        raise source.error(
            f"memory_limit ({options.memory_limit} bytes) is less than the server itself needs; "
            "write at least 64MB, or -1 for no limit",
            "memory_limit",
        )


def _names(options: Options, source: Places) -> None:
    if any(each in options.server_name for each in " \r\n"):
        raise source.error("server name cannot contain spaces", "server_name")
    alone = not options.cluster.port and not options.cluster.name
    if alone and options.leafnodes.remotes and cluster_name_fault(options.server_name):
        # to its hub, a leaf node without a cluster is a cluster with the name of the server
        raise source.error(cluster_name_fault(options.server_name), "server_name")
    fault = cluster_name_fault(options.cluster.name)
    if fault:
        raise source.error(fault, "cluster.name")
    advertise = options.client_advertise
    if advertise:
        try:
            split_advertised(advertise, 0)
        except ValueError:
            raise source.error(
                f"invalid client_advertise {advertise!r}; write host or host:port",
                "client_advertise",
            ) from None


def _system_account(options: Options, source: Places) -> None:
    name = "" if options.no_system_account else options.system_account
    if options.jetstream.enabled and any(
        account.name == name and account.jetstream is not None for account in options.accounts
    ):
        raise source.error(
            "Not allowed to enable JetStream on the system account", "system_account"
        )


def _default_domains(options: Options, source: Places) -> None:
    for name, domain in options.default_js_domain.items():
        account, problem = next((each for each in options.accounts if each.name == name), None), ""
        if name == options.system_account:
            problem = "is the system account"
        elif domain and not is_domain(domain):
            problem = f'has the invalid domain name "{domain}"'
        elif options.operator or options.trusted_keys:
            from pubsub.credentials.nkeys import KeyKind, is_key_id

            problem = "" if is_key_id(name, KeyKind.ACCOUNT) else "is no valid account ID"
        elif account is None:
            problem = "" if name == GLOBAL_ACCOUNT else "does not exist"
        elif domain and account.jetstream is not None:
            problem = "has JetStream on this server"
        if problem:
            raise source.error(
                f'default_js_domain: account "{name}" {problem}', "default_js_domain"
            )


def _monitoring(options: Options, source: Places) -> None:
    if options.http_port and options.https_port:
        raise source.error(
            f"can't specify both HTTP ({options.http_port}) and HTTPs ({options.https_port}) ports",
            "https_port",
            "https",
            "http_port",
            "http",
        )
    tls = options.tls
    if options.https_port and (tls is None or not (tls.cert_file or tls.certs)):
        raise source.error("TLS cert and key required for HTTPS", "https_port", "https")
    if any(user.certificate for user in options.http_users) and not (
        options.https_port and tls is not None and tls.verify
    ):
        raise source.error(
            "http_users: certificate needs https_port, and verify in tls", "http_users"
        )
    for text in options.http_login_origins:
        try:
            Origin.parse(text)
        except ValueError as error:
            complaint = f'http_login_origins: "{text}": {error}'
            raise source.error(complaint, "http_login_origins") from None
    if options.http_debug and all(user.read_only for user in options.http_users):
        raise source.error("http_debug needs a user in http_users without read_only", "http_debug")
