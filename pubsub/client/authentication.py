"""Calls the authenticators for a client or leaf node: at CONNECT."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.auth.users import has_credentials
from pubsub.errors import AuthenticationFailed, AuthorizationViolation, ClientFault, LoginNotChecked
from pubsub.interfaces import ConnectionAttempt, Identity
from pubsub.transport.admission import free_place, take_place

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.client.interfaces import AuthenticatedConnection, LoggedConnection

__all__ = ["Decided", "authenticate", "call_authenticators", "identity_in", "reason_of"]

#: ``decided(identity, fault)``: the identity, or ``None`` and the error for the peer
Decided = Callable[["Identity | None", "ClientFault | None"], None]

_log = Logger()


def authenticate(connection: AuthenticatedConnection, decided: Decided) -> None:
    """Authenticate the peer, and call ``decided`` with the result, now or later.

    A failing authenticator refuses the peer. The peer's input is not processed before the result.
    If the connection ends first, the authentication is cancelled. If a reload replaces the
    authenticator first, the new one is called, too, and its result counts.
    """
    authenticator = connection.authenticator()
    try:
        outcome = connection.call_authenticator()
    except Exception:  # noqa: BLE001 - third-party code must not take the server down
        decided(None, reason_of(Failure(), connection))
        return
    # The usual answer is tested first: the test for a Deferred calls Python code.
    if isinstance(outcome, Identity):
        try:
            decided(outcome, None)
        except Exception:  # noqa: BLE001 - the peer may be in its account, without its permissions
            _broken(Failure(), connection)
    elif isinstance(outcome, Deferred):
        _await_answer(connection, authenticator, outcome, decided)
    else:
        decided(identity_in(outcome, connection), None)


def _await_answer(
    connection: AuthenticatedConnection,
    authenticator: object,
    outcome: Deferred[Any],
    decided: Decided,
) -> None:
    """Pause the peer's input until ``outcome`` has the answer of ``authenticator``."""

    def answered(identity: Identity | None, fault: ClientFault | None) -> None:
        connection.authenticating = None
        free_place(connection.transport, is_let_in=identity is not None)
        if connection.closed_state is not None:
            return
        if connection.authenticator() is authenticator:
            decided(identity, fault)
        else:
            authenticate(connection, decided)
        if connection.authenticating is None:
            connection.resume_input(connection.AUTHENTICATING)

    connection.authenticating = outcome
    outcome.addCallbacks(
        lambda answer: answered(identity_in(answer, connection), None),
        lambda failure: answered(None, reason_of(failure, connection)),
    )
    outcome.addErrback(_broken, connection)
    if connection.authenticating is outcome:
        take_place(connection.transport)
        connection.pause_input(connection.AUTHENTICATING)


def call_authenticators(context: ClientContext, attempt: ConnectionAttempt) -> Any:
    """Return the answer of the authenticators, or the identity of the ``no_auth_user``."""
    authenticator, options = context.authenticator, context.options
    admit = getattr(authenticator, "admit", None)
    if (
        options.no_auth_user
        and admit is not None
        and not has_credentials(attempt.connect)
        # an auth callout applies the option itself, since its service may have to decide
        and options.authorization.auth_callout is None
    ):
        identity = admit(options.no_auth_user, attempt)
        if identity is not None:
            return identity
    return authenticator.authenticate(attempt)


def reason_of(failure: Failure, connection: LoggedConnection) -> ClientFault:
    """Log why authentication failed, and return the error for the peer."""
    error = failure.value
    if isinstance(error, AuthenticationFailed):
        connection.debug(f"Authentication refused: {error}")
        fault = error.fault or AuthorizationViolation()
        if isinstance(fault, AuthorizationViolation):
            fault.account = error.account
        fault.is_temporary |= error.is_temporary
        return fault
    if failure.check(CancelledError) is None:
        _log.failure("{peer} - The authenticator failed", failure=failure, peer=connection.label())
    return LoginNotChecked()


def identity_in(answer: object, connection: LoggedConnection) -> Identity | None:
    """Return the answer if it is an Identity; any other value refuses the peer."""
    if answer is None or isinstance(answer, Identity):
        return answer
    _log.error(
        "{peer} - The authenticator answered {answer!r}, which is not an Identity",
        peer=connection.label(),
        answer=answer,
    )
    return None


def _broken(failure: Failure, connection: AuthenticatedConnection) -> None:
    """Log an error in the code that uses the answer, and close only this connection."""
    _log.failure("{peer} - CONNECT failed", failure=failure, peer=connection.label())
    connection.close_after_error()
