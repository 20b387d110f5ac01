"""Creates a server from a configuration, or checks whether this is possible."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.errors import PubSubError
from pubsub.process.files import check_directory, check_files
from pubsub.runtime.text_files import read_file
from pubsub.server import PubSubServer
from pubsub.transport.bound import WILDCARDS
from pubsub.transport.listen import check_entries, tcp_address
from pubsub.values.addresses import host_port
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from pubsub.config.flags import CommandLine
    from pubsub.config.options import Options
    from pubsub.parts.systemd import SystemdNotifier

__all__ = ["make_notifier", "make_server", "read_again", "try_out"]

_log = Logger()


def read_again(command_line: CommandLine) -> Options:
    """Read the configuration file for a reload, and log the same warnings as at the start.

    :raises pubsub.errors.ConfigError: the file is invalid.
    """
    loaded = command_line.load(read_file, os.environ)
    for warning in loaded.warnings:
        _log.warn("{warning}", warning=warning)
    return loaded.options


def make_server(options: Options, reactor: Any, **keywords: Any) -> PubSubServer:
    """Create a server without opening it; the keywords are those of :class:`PubSubServer`.

    :raises pubsub.errors.PubSubError: the configuration is invalid; the text contains the position
        in the file, or at least the block.
    """
    try:
        server = PubSubServer(options, reactor, **keywords)
        server.ocsp.check_issuers()
    except PubSubError as error:
        raise options.places.located(error) from error
    return server


def make_notifier(options: Options, reactor: Any, **keywords: Any) -> SystemdNotifier | None:
    """Create the part that reports to systemd, if systemd has started this server; the keywords are
    those of :class:`~pubsub.parts.systemd.SystemdNotifier`."""
    if not os.environ.get("NOTIFY_SOCKET"):
        return None
    import faulthandler

    from pubsub.parts.systemd import SystemdNotifier

    # The watchdog of systemd ends a stalled server with SIGABRT. Its log then shows where it hung.
    faulthandler.enable()
    return SystemdNotifier(options, reactor, os.environ, **keywords)


def try_out(options: Options) -> None:
    """Check whether a server can start with these options, for ``-t``.

    A server is created and closed again, so this performs the same checks as a start. No port is
    opened, and no file is written: a resolver uses a temporary directory for account JWTs.

    :raises pubsub.errors.PubSubError: the first error, with its position.
    """
    from contextlib import ExitStack
    from tempfile import TemporaryDirectory

    from twisted.internet import reactor

    _check_addresses(options)
    try:
        check_entries(reactor, options.listen)
        check_files(options)
        _check_directories(options)
        if options.jetstream.enabled:
            from pubsub.parts.stores import check_plugin_options

            check_plugin_options(options.jetstream)
    except PubSubError as error:
        raise options.places.located(error) from error
    resolver = options.resolver
    with ExitStack() as stack:
        if resolver is not None and resolver.dir:
            try:
                directory = stack.enter_context(TemporaryDirectory())
            except OSError as error:
                text = f"Set TMPDIR to a writable directory to check the resolver: {error}"
                raise PubSubError(text) from error
            options = replace(options, resolver=replace(resolver, dir=directory))
        make_server(replace(options, workers=1), reactor).close()
    # A server starts in spite of these mistakes, since its other users can log in.
    _check_key_files(options)
    _check_grants(options)


def _check_key_files(options: Options) -> None:
    for index, issuer in enumerate(options.authorization.oidc):
        if not issuer.jwks_file:
            continue
        from pubsub.auth.oidc.keys import signing_keys
        from pubsub.config.blocks.oidc.key_file import read_key_file

        try:
            signing_keys(read_key_file(issuer.jwks_file))
        except PubSubError as error:
            text = f"oidc: nobody can log in with jwks_file {issuer.jwks_file}: {error}"
            path = ("authorization", "oidc")
            raise options.places.error(text, (*path, index), path) from error


def _check_grants(options: Options) -> None:
    from pubsub.auth.users import UserList
    from pubsub.grants.logins import permissions_fault

    listed, accounts = UserList(options), {each.name: each for each in options.accounts}
    for user in options.users:
        if fault := permissions_fault(listed.identity(user), accounts.get(user.account)):
            text = f"the login would be refused: {fault}"
            raise options.places.error(text, ("accounts", user.account), "authorization")


def _tcp_listeners(options: Options) -> Iterator[tuple[str, str, int]]:
    """Yield option, host and port of each TCP listener; the port is 0 if it is not configured."""
    if not options.dont_listen:
        yield "port", options.host, options.port
    for address in filter(None, map(tcp_address, options.listen)):
        yield "listen", *address
    yield "http_port", options.http_host or options.host, options.http_port
    yield "https_port", options.http_host or options.host, options.https_port
    yield "prof_port", options.host, options.prof_port
    yield "websocket", options.websocket.host, options.websocket.port
    yield "mqtt", options.mqtt.host, options.mqtt.port
    yield "http_gateway", options.http_gateway.host, options.http_gateway.port
    yield "cluster", options.cluster.host, options.cluster.port
    yield "gateway", options.gateway.host, options.gateway.port
    yield "leafnodes", options.leafnodes.host, options.leafnodes.port


def _check_addresses(options: Options) -> None:
    """Check that no two listeners have the same address. Host names are not resolved.

    :raises pubsub.errors.InvalidOption: two have; the position is that of the second one.
    """
    earlier: list[tuple[str, str, int]] = []
    for option, host, port in _tcp_listeners(options):
        for other, other_host, other_port in earlier:
            if port > 0 and port == other_port and _overlap(host, other_host):
                address = host_port(host or "0.0.0.0", port)
                raise options.places.error(
                    f"{option}: {address} is already used by {other}",
                    *_address_paths(option),
                    *_address_paths(other),
                )
        earlier.append((option, host, port))


def _overlap(host: str, other: str) -> bool:
    """Whether listeners on these hosts cannot have the same port."""
    wildcards = (host in WILDCARDS, other in WILDCARDS)
    # other systems allow a listener on one address next to a listener on all
    return host == other or (any(wildcards) if sys.platform == "linux" else all(wildcards))


def _address_paths(option: str) -> tuple[str, ...]:
    """Return the options that may contain the port of a listener."""
    short = "listen" if option == "port" else option.removesuffix("_port")
    return f"{option}.port", f"{option}.listen", option, short


def _check_directories(options: Options) -> None:
    """Check whether the directories of streams and of account JWTs can be created.

    :raises pubsub.errors.PubSubError: one of them cannot.
    """
    if options.jetstream.enabled:
        from pubsub.parts.stores import check_store_directory

        check_store_directory(options.jetstream)
    resolver = options.resolver
    if resolver is not None and resolver.dir:
        from pubsub.auth.jwt.resolvers.choose import unusable_directory

        try:
            check_directory(resolver.dir)
        except OSError as error:
            with concerning("resolver"):
                raise unusable_directory(resolver.dir, error) from error
