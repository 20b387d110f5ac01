"""Authorizes other servers, by user and password, by their certificate or by their address.

With ``verify_cert_and_check_known_urls`` or ``verify_and_map`` in ``tls``, only the certificate is
checked (nats-server: isRouterAuthorized, isGatewayAuthorized).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from twisted.logger import LogLevel

from pubsub.config.access import checks_addresses
from pubsub.errors import AuthenticationFailed, AuthorizationViolation, quoted

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.cluster.connection import ServerConnection
    from pubsub.config.options import TlsOptions

__all__ = ["Terms", "admit", "begins_to_verify", "has_known_certificate", "reconsider"]


@dataclass(frozen=True)
class Terms:
    """The credentials that other servers need.

    :param user: ``""`` if servers need no password.
    :param password: the password, or its bcrypt or argon2 hash.
    :param option: the path of the password in the configuration.
    :param urls: the servers of the configuration.
    """

    user: str
    password: str = field(repr=False)
    option: str
    urls: Iterable[object] = ()


def has_known_certificate(connection: ServerConnection, terms: Terms) -> bool | None:
    """Whether the certificate names a configured server or user.

    :returns: ``None`` if the names in certificates are not checked.
    """
    tls = connection.tls_options()
    if tls is None or not (tls.check_known_urls or tls.verify_and_map):
        return None
    certificates = connection.tls.peer_certificates
    if not certificates:
        return False
    # imported only if names in certificates are checked
    from pubsub.auth.known_urls import is_known_server

    urls = map(str, terms.urls) if tls.check_known_urls else ()
    try:
        return is_known_server(certificates[0].der, urls, terms.user if tls.verify_and_map else "")
    except AuthenticationFailed:
        return False


def begins_to_verify(old: TlsOptions | None, new: TlsOptions | None) -> bool:
    """Whether a reload has turned ``insecure`` off. The names in the certificates of connected
    servers were never checked, and only a new handshake does that."""
    return old is not None and old.insecure and new is not None and not new.insecure


def admit(
    connection: ServerConnection,
    terms: Terms,
    credentials: tuple[str, str],
    accepted: Callable[[], None],
    terms_now: Callable[[], Terms] | None = None,
) -> None:
    """Check the credentials of the other server, and call ``known()`` if they are correct.

    Checking a password hash takes time; no input is read before the result.

    :param credentials: user and password from CONNECT.
    :param terms_now: returns the current terms: a reload may have changed them during the check.
    """
    connection.credentials = credentials
    if refusal := _address_refusal(connection):
        connection.fault(AuthorizationViolation(f"authentication error - {refusal}"))
        return
    result = _check_credentials(connection, terms)
    if isinstance(result, bool):
        if result:
            accepted()
        else:
            _refuse(connection)
        return
    link = connection.link
    assert link is not None
    link.pause_input()

    def decided(matches: bool) -> None:
        if connection.closed_state is not None:
            return
        now = terms_now() if terms_now is not None else terms
        if now != terms:
            admit(connection, now, credentials, accepted, terms_now)
        elif matches:
            accepted()
        else:
            _refuse(connection)
        link.resume_input()
        connection.table.flush_soon()

    result.addCallback(decided)


def _address_refusal(connection: ServerConnection) -> str:
    context = connection.context
    if not checks_addresses(context.options, connection.port_options()):
        return ""
    own = getattr(connection.transport.getHost(), "host", "")
    return context.strangers.refusal(connection.kind.noun, connection.host, own)


def reconsider(connection: ServerConnection, terms: Terms) -> None:
    """Close a connection whose credentials are wrong after the terms have changed."""

    def decided(accepted: bool) -> None:
        if not accepted and connection.closed_state is None:
            connection.no_reconnect = True
            _refuse(connection)

    result = _check_credentials(connection, terms)
    if isinstance(result, bool):
        decided(result)
    else:
        result.addCallback(decided)


def _check_credentials(connection: ServerConnection, terms: Terms) -> bool | Deferred[bool]:
    """Whether the credentials are correct. A check that fails is logged, and refuses them."""

    def failed(error: object) -> bool:
        connection.log(LogLevel.error, f"The credentials could not be checked: {error!r}")
        return False

    try:
        result = _compare(connection, terms)
    except Exception as error:  # noqa: BLE001  otherwise a reload would keep the connection
        return failed(error)
    return result if isinstance(result, bool) else result.addErrback(lambda it: failed(it.value))


def _compare(connection: ServerConnection, terms: Terms) -> bool | Deferred[bool]:
    """Compare the credentials with the terms; hashes are computed in another thread."""
    certified = has_known_certificate(connection, terms)
    if certified is not None:
        return certified
    if not terms.user:
        return True
    user, password = connection.credentials
    if user != terms.user:
        return False
    # imported only if there is a password
    from pubsub.auth.passwords import Secret

    secret = Secret(terms.password, terms.option)
    if not secret.slow:
        return secret.matches(password)
    return secret.matches_later(password, connection.context.defer_to_thread)


def _refuse(connection: ServerConnection) -> None:
    tls, user = connection.tls_options(), connection.credentials[0]
    if tls is not None and (tls.check_known_urls or tls.verify_and_map):
        certificates = connection.tls.peer_certificates
        subject = quoted(certificates[0].subject if certificates else "")
        problem = f"certificate of {subject} does not name a configured server"
    else:
        problem = f"User {quoted(user)}"
    connection.fault(AuthorizationViolation(f"authentication error - {problem}"))
