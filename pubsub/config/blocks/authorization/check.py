"""Checks accounts, users and ``no_auth_user`` against each other.

The order and the texts are nats-server's: validateAuth and validateNoAuthUser (``auth.go``), and
the errors of configureAccounts and configureResolver (``server.go``) at the start of a server.
"""

from __future__ import annotations

from pubsub.config.options import CalloutOptions, Options
from pubsub.config.places import Places
from pubsub.credentials.algorithms import Algorithm
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.nkeys import algorithm_of
from pubsub.values.accounts import ServiceExport, ServiceImport
from pubsub.values.identity import GLOBAL_ACCOUNT, SYSTEM_ACCOUNT
from pubsub.values.places import Path, shown_path

__all__ = ["unknown_system_account", "validate_security"]


def unknown_system_account(name: str) -> str:
    """The error text for a system account that is not declared."""
    return f'error resolving system account: account missing: "{name}"; define it in accounts'


def validate_security(options: Options, places: Places) -> None:
    """Run the checks that need several options.

    :raises InvalidOption: at the first error.
    """
    _passwords(options, places)
    _empty_lists(options, places)
    _operators(options, places)
    _no_auth_user(options, places)
    _system_account(options, places)
    _borders(options, places)
    _callout_accounts(options, places)
    _resolver(options, places)


def _passwords(options: Options, places: Places) -> None:
    blocks = {"authorization": options.authorization}
    for name in ("websocket", "mqtt", "leafnodes", "cluster", "gateway"):
        blocks[f"{name}.authorization"] = getattr(options, name)
    for path, block in blocks.items():
        if block.password and not block.user:
            text = f"{path} has a password but no user, and would ask for neither; add the user"
            raise places.error(text, f"{path}.password")


def _empty_lists(options: Options, places: Places) -> None:
    """Refuse lists of logins that are all empty, since the server would then be open."""
    if options.has_credentials:
        return
    paths: list[Path] = [("authorization", "users"), ("authorization", "plugins")]
    paths += [("operator",), ("trusted_keys",)]
    paths += [("accounts", account.name, "users") for account in options.accounts]
    if not options.leafnodes.has_credentials:
        paths.append(("leafnodes", "authorization", "users"))
    for path in paths:
        if places.find(path) is not None:
            text = "is empty, so the server would ask for no login; add one, or remove the option"
            raise places.error(f"{shown_path(path)} {text}", path)


def _operators(options: Options, places: Places) -> None:
    if options.operator:
        # only a server with operators reads JWTs
        from pubsub.config.blocks.operator.check import validate_operators

        validate_operators(options, places)
    elif options.default_sentinel:
        raise places.error("default sentinel requires operators and accounts", "default_sentinel")


def _resolver(options: Options, places: Places) -> None:
    if options.resolver is None:
        return
    if options.resolver_preload and options.resolver.type == "url":
        raise places.error(
            "resolver preloads only available for writeable resolver types MEM/DIR/CACHE_DIR",
            "resolver_preload",
        )
    if options.resolver.type in ("full", "cache") and not options.operator:
        # a resolver only stores JWTs that an operator has signed
        raise places.error("Could not start resolver: no operator key found", "resolver")


# accounts and users


def _no_auth_user(options: Options, places: Places) -> None:
    name = options.no_auth_user
    if not name:
        return
    if options.operator:
        raise places.error("no_auth_user not compatible with Trusted Operator", "no_auth_user")
    if not options.users:
        raise places.error(
            f'no_auth_user: "{name}" present, but users/nkeys are not defined', "no_auth_user"
        )
    if not any(name in (user.user, user.nkey) for user in options.users):
        raise places.error(
            f'no_auth_user: "{name}" not present as user or nkey in authorization block or '
            "account configuration",
            "no_auth_user",
        )


def _system_account(options: Options, places: Places) -> None:
    if options.operator or options.trusted_keys:
        return
    name = options.system_account
    known = {GLOBAL_ACCOUNT, *(account.name for account in options.accounts)}
    if name != SYSTEM_ACCOUNT and name not in known:
        raise places.error(unknown_system_account(name), "system_account")
    if options.no_system_account and name not in known:
        _no_latency(options, places)


def _borders(options: Options, places: Places) -> None:
    """Check that exports and imports name accounts that exist.

    :mod:`pubsub.accounts` checks whether the accounts may import the subject.
    """
    known = {account.name for account in options.accounts}
    for account in options.accounts:
        for index, export in enumerate(account.exports):
            unknown = [name for name in export.accounts or () if name not in known]
            if unknown:
                kind = "service" if isinstance(export, ServiceExport) else "stream"
                raise places.error(
                    f'"{unknown[0]}" account not defined for {kind} export',
                    ("accounts", account.name, "exports", index),
                )
        for index, import_ in enumerate(account.imports):
            if import_.account not in known:
                kind = "service" if isinstance(import_, ServiceImport) else "stream"
                raise places.error(
                    f'"{import_.account}" account not defined for {kind} import',
                    ("accounts", account.name, "imports", index),
                )


def _no_latency(options: Options, places: Places) -> None:
    """Refuse latency measurements: the system account sends them, and there is none."""
    for account in options.accounts:
        for index, export in enumerate(account.exports):
            if isinstance(export, ServiceExport) and export.latency is not None:
                raise places.error(
                    f'Error adding service latency sampling for "{export.subject}": system '
                    "account not setup",
                    ("accounts", account.name, "exports", index),
                )


def _callout_accounts(options: Options, places: Places) -> None:
    callout = options.authorization.auth_callout
    if callout is None:
        return
    _callout_algorithms(options, callout, places)
    known = {account.name for account in options.accounts}
    if options.mappings:
        # nats-server counts the global account as configured as soon as it has mappings
        known.add(GLOBAL_ACCOUNT)
    for name in callout.allowed_accounts:
        if name not in known:
            raise places.error(
                f'auth_callout allowed account "{name}" not found in configured accounts',
                ("authorization", "auth_callout", "allowed_accounts"),
                "authorization",
            )


def _callout_algorithms(options: Options, callout: CalloutOptions, places: Places) -> None:
    """Check that ``allowed_algorithms`` allows the keys of the service."""
    allowed = AllowedAlgorithms(options.allowed_algorithms)
    issuer, place = algorithm_of(callout.issuer), ("authorization", "auth_callout")
    if issuer is not None and not allowed.allows(issuer):
        raise places.error(
            f'auth_callout issuer "{callout.issuer}" uses disallowed algorithm "{issuer.value}"',
            (*place, "issuer"),
            "authorization",
        )
    signing = any(each.post_quantum and allowed.allows(each) for each in Algorithm)
    if algorithm_of(callout.xkey) is Algorithm.XWING and not signing:
        # the server signs encrypted requests with a post-quantum key, too
        raise places.error(
            f'auth_callout xkey "{callout.xkey}" requires an ML-DSA algorithm in '
            "allowed_algorithms",
            (*place, "xkey"),
            "authorization",
        )
