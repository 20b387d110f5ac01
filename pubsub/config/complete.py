"""Completes settings that need the whole file: users of all lists, operators, implied values.

Readers store users and operators in the settings as tokens with their places; this module converts
them to the values of Options.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, cast

from pubsub.config.blocks.authorization.check import unknown_system_account
from pubsub.config.blocks.gateway.check import LINKS_NEED_SYSTEM_ACCOUNT
from pubsub.config.options import (
    IMPLIED_USER,
    GatewayOptions,
    LeafNodeOptions,
    ResolverOptions,
    TlsOptions,
)
from pubsub.config.places import Places
from pubsub.config.reading import Problems, Settings
from pubsub.config.tokens import ReadFile, Token
from pubsub.config.values import invalid
from pubsub.credentials.nkeys import looks_secret
from pubsub.errors import CredentialsError
from pubsub.runtime.text_files import as_utf8
from pubsub.values.accounts import AccountOptions, UserOptions
from pubsub.values.identity import SYSTEM_ACCOUNT, Permissions

if TYPE_CHECKING:
    from pubsub.credentials.claims import OperatorClaims

__all__ = ["IMPLIED_USER", "complete"]

_Placed = tuple[UserOptions, Token]


def complete(settings: Settings, read_file: ReadFile | None, places: Places) -> None:
    """Add ``users``, ``operator`` and the settings that follow from them.

    :param places: where the settings were written.
    :raises ConfigError: or ConfigErrors, if a setting is invalid.
    """
    problems = Problems()
    _users(settings, problems)
    _operators(settings, read_file, problems)
    problems.raise_all()
    _explicit_system_account(settings, places)
    _resolver_tls(settings)
    _implied_user(settings)


# users


def _users(settings: Settings, problems: Problems) -> None:
    defaults = cast("Permissions | None", settings.get("authorization.default_permissions"))
    listed = cast("list[_Placed]", settings.pop("authorization.users", []))
    of_accounts = cast("list[_Placed]", settings.pop("accounts.users", []))
    placed = [
        (user if user.permissions is not None else replace(user, permissions=defaults), token)
        for user, token in listed
    ]
    placed += of_accounts
    if of_accounts:
        token = of_accounts[0][1]
        if settings.get("authorization.user"):
            problems.add(invalid("Can not have a single user/pass and accounts", token))
        if settings.get("authorization.token"):
            problems.add(invalid("Can not have a token and accounts", token))
    seen = set()
    for user, token in placed:
        name = user.nkey or user.user
        if name in seen:
            kind = "nkey" if user.nkey else "user"
            problems.add(invalid(f'Duplicate {kind} "{name}" detected', token))
        seen.add(name)
    if placed:
        settings["users"] = tuple(user for user, _ in placed)


def _explicit_system_account(settings: Settings, places: Places) -> None:
    """Require a system account that the file names to be declared, although ``$SYS`` exists by
    default.

    A named system account takes precedence over ``no_system_account``. Leaf nodes and gateways
    require a named one: the default account has no users, so no leaf node could join it, and other
    clusters would not receive the system events of this one.
    """
    if settings.get("system_account"):
        settings["no_system_account"] = False
    else:
        _no_leafnodes_beside_gateways(settings, places)
    if settings.get("system_account") != SYSTEM_ACCOUNT:
        return
    accounts = cast("tuple[AccountOptions, ...]", settings.get("accounts", ()))
    if all(account.name != SYSTEM_ACCOUNT for account in accounts):
        raise places.error(unknown_system_account(SYSTEM_ACCOUNT), "system_account")


def _no_leafnodes_beside_gateways(settings: Settings, places: Places) -> None:
    leafnodes = cast("LeafNodeOptions | None", settings.get("leafnodes"))
    gateway = cast("GatewayOptions | None", settings.get("gateway"))
    if leafnodes and leafnodes.port and gateway and (gateway.name or gateway.port):
        raise places.error(LINKS_NEED_SYSTEM_ACCOUNT, "no_system_account", "leafnodes", "gateway")


def _implied_user(settings: Settings) -> None:
    """Accept clients without credentials if only the system account has users.

    As in nats-server's configureAccounts: the system account is the only one, and there is neither
    an ``authorization`` block nor a ``no_auth_user``.
    """
    accounts = cast("tuple[AccountOptions, ...]", settings.get("accounts", ()))
    system = settings.get("system_account") or SYSTEM_ACCOUNT
    alone = len(accounts) == 1 and accounts[0].name == system
    if not alone or "authorization" in settings or settings.get("no_auth_user"):
        return
    if settings.get("operator"):
        return
    users = cast("tuple[UserOptions, ...]", settings.get("users", ()))
    settings["users"] = (*users, UserOptions(IMPLIED_USER, IMPLIED_USER))
    settings["no_auth_user"] = IMPLIED_USER


# operators


def _operators(settings: Settings, read_file: ReadFile | None, problems: Problems) -> None:
    tokens = cast("list[Token]", settings.pop("operator.tokens", []))
    if not tokens:
        return
    # only a server with operators reads JWTs
    from pubsub.credentials.jwt import decode_operator

    operators = []
    claims = []
    for token in tokens:
        try:
            text = _jwt(str(token.value), read_file)
            claims.append(decode_operator(text))
            operators.append(text)
        except CredentialsError as error:
            problems.add(invalid(f"error parsing operator JWT: {error}", token))
    if operators:
        settings["operator"] = tuple(operators)
    _defaults_of(claims, settings)
    pinned = cast("frozenset[str]", settings.get("resolver_pinned_accounts", frozenset()))
    if operators and pinned and settings.get("system_account"):
        # the system account can always connect
        settings["resolver_pinned_accounts"] = pinned | {str(settings["system_account"])}


def _defaults_of(operators: list[OperatorClaims], settings: Settings) -> None:
    """Apply the URL of the account server that a single operator may name, and the system account
    that the operators share."""
    url = operators[0].account_server_url if len(operators) == 1 else ""
    if settings.get("resolver") is None and url:
        settings["resolver"] = ResolverOptions("url", url=f"{url.rstrip('/')}/accounts/")
    named = {operator.system_account for operator in operators} - {""}
    if not settings.get("system_account") and len(named) == 1:
        settings["system_account"] = named.pop()


def _jwt(text: str, read_file: ReadFile | None) -> str:
    """Return ``text`` if it is a JWT, otherwise the JWT in the file of that name.

    :raises CredentialsError: there is no such file.
    """
    # every JWT begins with this: the start of a JSON object in base64
    if text.lstrip().startswith("eyJ"):
        return text.strip()
    shown = "[REDACTED]" if looks_secret(text) else text
    if read_file is None:
        raise CredentialsError(f"open {shown}: there is no configuration file to read it from")
    from pubsub.credentials.jwt import find_jwt

    try:
        return find_jwt(as_utf8(read_file(text)))
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise CredentialsError(f"open {shown}: {reason.lower()}") from error


def _resolver_tls(settings: Settings) -> None:
    tls = cast("TlsOptions | None", settings.pop("resolver_tls", None))
    resolver = cast("ResolverOptions | None", settings.get("resolver"))
    if tls is not None and resolver is not None and resolver.type == "url":
        settings["resolver"] = replace(resolver, tls=tls)
