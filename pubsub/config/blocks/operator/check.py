"""Checks operators, their resolver and the default sentinel against the other options.

The order and the texts are nats-server's: validateTrustedOperators (``jwt.go``) and
configureResolver (``server.go``).
"""

from __future__ import annotations

import re

from pubsub._release import NATS_VERSION
from pubsub.config.blocks.authorization.read import shown_key
from pubsub.config.options import Options
from pubsub.config.places import Places
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.claims import OperatorClaims
from pubsub.credentials.jwt import decode_operator, read_user, written_algorithm
from pubsub.credentials.nkeys import KeyKind, algorithm_of, is_key_id, is_public_key
from pubsub.errors import CredentialsError
from pubsub.values.identity import SYSTEM_ACCOUNT

__all__ = ["validate_operators"]


def validate_operators(options: Options, places: Places) -> None:
    """Check the options of a server with operators.

    :raises InvalidOption: at the first error.
    """
    try:
        operators = [decode_operator(token) for token in options.operator]
    except CredentialsError as error:
        raise places.error(f"error parsing operator JWT: {error}", "operator") from error
    if options.default_sentinel:
        _sentinel(options, places)
    _excluded(options, places)
    _system_account(options, operators, places)
    allowed = AllowedAlgorithms(options.allowed_algorithms)
    for operator, token in zip(operators, options.operator, strict=True):
        _algorithm(operator, written_algorithm(token), allowed, places)
        _version(operator, places)
        _signing_keys(operator, places)
    for key in sorted(options.resolver_pinned_accounts):
        if key != options.system_account and not is_key_id(key, KeyKind.ACCOUNT):
            raise places.error(
                f"pinned account key {shown_key(key)} is not a valid public account nkey",
                "resolver_pinned_accounts",
            )


def _sentinel(options: Options, places: Places) -> None:
    try:
        user = read_user(options.default_sentinel)
    except CredentialsError as error:
        raise places.error(
            f"default sentinel JWT not valid: {error}", "default_sentinel"
        ) from error
    if not user.needs_no_signature:
        raise places.error("default sentinel must be a bearer token", "default_sentinel")


def _excluded(options: Options, places: Places) -> None:
    """Check the options that operators require, and those that they exclude."""
    if options.resolver is None:
        raise places.error("operators require an account resolver to be configured", "operator")
    if options.accounts or options.mappings:
        raise places.error(
            "operators do not allow Accounts to be configured directly", "accounts", "mappings"
        )
    if options.users:
        raise places.error(
            "operators do not allow users to be configured directly", "authorization.users"
        )
    if options.trusted_keys:
        raise places.error(
            "conflicting options for 'TrustedKeys' and 'TrustedOperators'", "trusted_keys"
        )
    if options.authorization.auth_callout is not None:
        raise places.error(
            "operators do not allow authorization callouts to be configured directly",
            "authorization.auth_callout",
        )


def _system_account(options: Options, operators: list[OperatorClaims], places: Places) -> None:
    named = {operator.system_account for operator in operators} - {""}
    if len(named) > 1:
        raise places.error("system_account in operator JWTs must be identical", "operator")
    chosen = options.system_account
    if chosen != SYSTEM_ACCOUNT:
        if named and chosen not in named:
            raise places.error(
                "system_account in config and operator JWT must be identical", "system_account"
            )
    elif not named:
        assert options.resolver is not None, "checked before"
        if options.resolver.type in ("full", "cache"):
            raise places.error(
                "using nats based account resolver - the system account needs to be specified "
                "in configuration or the operator jwt",
                "resolver",
            )


def _algorithm(
    operator: OperatorClaims, written: str, allowed: AllowedAlgorithms, places: Places
) -> None:
    used = algorithm_of(operator.issuer)
    if not allowed.allows(used):
        shown = used.value if used else "unknown"
        problem = f'disallowed algorithm "{shown}"'
    elif not allowed.allows_jwt(written):
        problem = f'disallowed JWT algorithm "{written}"'
    else:
        return
    raise places.error(f"operator {operator.subject} uses {problem}", "operator")


def _version(operator: OperatorClaims, places: Places) -> None:
    """Check the server's version: an operator's JWT may name the oldest one that it accepts."""
    text = operator.assert_server_version
    if not text:
        return
    match = re.fullmatch(r"([0-9]{1,9})\.([0-9]{1,9})\.([0-9]{1,9})", text)
    if match is None:
        raise places.error(
            f"operator {operator.subject} expects version {text} got error instead: asserted "
            "server version must be of the form <major>.<minor>.<update>",
            "operator",
        )
    ours = re.match(r"([0-9]+)\.([0-9]+)\.([0-9]+)", NATS_VERSION)
    assert ours is not None
    for name, required, own in zip(
        ("major", "minor", "update"), map(int, match.groups()), map(int, ours.groups()), strict=True
    ):
        if required > own:
            raise places.error(
                f"operator {operator.subject} expected {name} version {required} > server {name} "
                f"version {own}",
                "operator",
            )
        if required < own:
            return


def _signing_keys(operator: OperatorClaims, places: Places) -> None:
    for key in (operator.public_key or operator.subject, *operator.signing_keys):
        if not is_public_key(key, KeyKind.OPERATOR):
            raise places.error(
                f"trusted Keys {shown_key(key)} are required to be a valid public operator nkey",
                "operator",
            )
