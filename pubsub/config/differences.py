"""The warnings of ``-t`` about options that mean something else in nats-server.

Configurations for earlier releases rely on this server's meaning, so it stays. Such a file is
valid, and a server that starts with it logs nothing. ``docs/topics/differences.rst`` lists the
differences.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from pubsub.config.options import Options
from pubsub.values.accounts import ServiceImport
from pubsub.values.compression import LEVELS
from pubsub.values.identity import SYSTEM_ACCOUNT
from pubsub.values.places import Path

__all__ = ["differences"]

#: The most accounts that a warning names.
_NAMED = 5
#: What clients need to use any stream of their own. Pull requests and direct gets are not affected.
_OWN_REQUESTS = (
    "$JS.API.STREAM.NAMES",
    "$JS.API.STREAM.CREATE.*",
    "$JS.API.STREAM.INFO.*",
    "$JS.API.CONSUMER.CREATE.*",
    "$JS.API.CONSUMER.CREATE.*.*",
    "$JS.API.CONSUMER.CREATE.*.*.*",
    "$JS.API.CONSUMER.DURABLE.CREATE.*.*",
    "$JS.API.CONSUMER.INFO.*.*",
)

#: the option, and the rest of a sentence that begins with "unlike nats-server,"
_Found = Iterator[tuple[Path | str, str]]


def differences(options: Options) -> list[str]:
    """Return a line for each difference that can affect a server with these options."""
    return [
        str(options.places.error(f"warning: unlike nats-server, {text}", path))
        for check in _CHECKS
        for path, text in check(options)
    ]


def _listed(names: Iterable[str]) -> str:
    first = sorted(names)
    return ", ".join(first[:_NAMED]) + (", ..." if len(first) > _NAMED else "")


def _callout(options: Options) -> _Found:
    callout = options.authorization.auth_callout
    if callout is None or not callout.allowed_accounts:
        return
    # the option exists to keep these two accounts away from the service
    usual = {callout.account, options.system_account or SYSTEM_ACCOUNT}
    others = {each.name for each in options.accounts} - usual - {*callout.allowed_accounts}
    if others:
        text = (
            "allowed_accounts also limits the accounts that the service can assign: clients that "
            f"it puts into {_listed(others)} are refused. To allow an account, add it to the list, "
            "and its configured users to auth_users"
        )
        yield "authorization.auth_callout.allowed_accounts", text


def _default_permissions(options: Options) -> _Found:
    callout, leafnodes = options.authorization.auth_callout, options.leafnodes
    of_leafs = {leafnodes.account, *(user.account for user in leafnodes.users)}
    for account in options.accounts:
        name, affected = account.name, []
        if account.default_permissions is None:
            continue
        if callout is not None and name in (callout.allowed_accounts or (name,)):
            affected.append("users of the auth callout without permissions")
        if leafnodes.port and name in of_leafs:
            affected.append("the users in leafnodes.authorization")
        if affected:
            yield (
                ("accounts", name, "default_permissions"),
                f"default_permissions of {name} also restrict {' and '.join(affected)}",
            )


def _hides_own_streams(subject: str) -> bool:
    # in the local subject of an import, $1 stands for a wildcard
    tokens = re.sub(r"\$\d+", "*", subject).split(".")
    wildcards = {"*": "[^.]+", ">": ".+"}
    pattern = r"\.".join(wildcards.get(token) or re.escape(token) for token in tokens)
    return "$JS" in tokens[:1] and any(re.fullmatch(pattern, each) for each in _OWN_REQUESTS)


def _api_imports(options: Options) -> _Found:
    for account in options.accounts:
        for each in account.imports if account.jetstream is not None else ():
            local = each.to or each.subject
            if isinstance(each, ServiceImport) and _hides_own_streams(local):
                text = (
                    f"only {each.account} answers requests on {local}, also those for streams of "
                    f"{account.name}. To use both accounts' streams, import it with another prefix"
                )
                yield ("accounts", account.name, "imports"), text


def _proxies(options: Options) -> _Found:
    authorization = options.authorization
    if authorization.proxy_required and not (authorization.user or authorization.token):
        text = (
            "proxy_required refuses all clients without a trusted proxy, not only those with the "
            "token or the single user. To exempt some users, set it for each of the others instead"
        )
        yield "authorization.proxy_required", text


def _monitoring(options: Options) -> _Found:
    if (options.http_port or options.https_port) and options.places.find(("max_connections",)):
        text = (
            "/healthz fails while max_connections is reached. A probe that restarts the server "
            "should use /healthz?js-enabled-only=true"
        )
        yield "max_connections", text
    if not (options.https_port and options.tls and options.tls.verify) or options.http_users:
        return
    blocks = [options.tls, options.websocket.tls, options.mqtt.tls, options.leafnodes.tls]
    blocks += [remote.tls for remote in options.leafnodes.remotes]
    if any(tls is not None and tls.ocsp_peer is not None for tls in blocks):
        text = (
            "ocsp_peer does not make the HTTPS monitoring port require a client certificate, so "
            "everybody who reaches it can read it. To protect it, name certificates in http_users"
        )
        yield "https_port" if options.places.find(("https_port",)) else "https", text


def _certificates(options: Options) -> _Found:
    resolver = options.resolver
    if resolver is not None and resolver.tls is not None and resolver.tls.pinned_certs:
        yield (
            "resolver_tls",
            "pinned_certs in resolver_tls applies: it must list the resolver's key",
        )
    may_staple = options.ocsp.mode != "never" and options.places.find(("ocsp",))
    if may_staple and (options.cluster.tls or options.gateway.tls):
        text = (
            "this server staples no OCSP response when it connects to another one, so a "
            "nats-server with stapling refuses its routes and gateways"
        )
        yield "ocsp", text


def _remotes(options: Options) -> _Found:
    for index, remote in enumerate(options.leafnodes.remotes):
        path = ("leafnodes", "remotes", index, "compression")
        is_compressed = remote.compression.mode in LEVELS and options.places.find(path)
        if is_compressed and remote.urls[0].websocket:
            text = (
                "this server uses no S2 over WebSocket. It applies ws_compression instead, which "
                "needs compression: true in the hub's websocket block"
            )
            yield path, text


def _write_timeouts(options: Options) -> _Found:
    blocks = {
        "write_timeout": options.write_timeout,
        "cluster.write_timeout": options.cluster.write_timeout,
        "gateway.write_timeout": options.gateway.write_timeout,
        "leafnodes.write_timeout": options.leafnodes.write_timeout,
    }
    for path, policy in blocks.items():
        if policy == "close":
            yield path, "write_timeout: close spares a slow peer as long as it accepts any data"


def _backlogs(options: Options) -> _Found:
    leafnodes = options.leafnodes
    has_links = options.cluster.port or options.gateway.port or leafnodes.port or leafnodes.remotes
    if has_links and options.max_pending < Options.max_pending:
        text = (
            "max_pending also closes the connection to a leaf node, and four times as much that to "
            "another server. Choose a value that holds the largest burst of messages"
        )
        yield "max_pending", text


_CHECKS = (
    _callout,
    _default_permissions,
    _api_imports,
    _proxies,
    _monitoring,
    _certificates,
    _remotes,
    _write_timeouts,
    _backlogs,
)
