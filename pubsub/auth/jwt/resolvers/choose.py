"""Creates the resolver of a configuration."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.logger import Logger

from pubsub.auth.jwt.operators import TrustedOperators, system_account_of
from pubsub.config.options import Options
from pubsub.credentials.jwt import decode_account, written_algorithm
from pubsub.credentials.nkeys import key_id
from pubsub.errors import CredentialsError, InvalidOption, UnknownIssuer
from pubsub.interfaces import IAccountResolver
from pubsub.values.places import concerning

__all__ = ["create_resolver", "unusable_directory"]

_log = Logger()


def create_resolver(options: Options, trust: TrustedOperators) -> IAccountResolver:
    """Create the resolver for these :class:`pubsub.config.options.Options`.

    Without ``resolver``, ``resolver_preload`` selects the memory resolver, and a URL in the
    operator's JWT selects the URL resolver.

    :raises pubsub.errors.InvalidOption: there is no resolver, or its options are invalid.
    """
    if options.resolver is not None and options.resolver.tls is not None:
        # imported here, because OpenSSL is slow to import
        from pubsub.transport.tls import ClientTls

        with concerning("resolver_tls"):
            ClientTls(options.resolver.tls, "")
    with concerning("resolver"):
        return _create(options, trust)


def unusable_directory(path: str, error: OSError) -> InvalidOption:
    """Return the error message for a ``dir`` of the resolver that cannot be used."""
    refusal = InvalidOption(f"resolver.dir: {error.strerror}: {path}")
    refusal.path = ("dir",)
    return refusal


def _create(options: Options, trust: TrustedOperators) -> IAccountResolver:
    preload = _usable(options.resolver_preload, trust)
    resolver = options.resolver
    kind = resolver.type if resolver is not None else ("memory" if options.resolver_preload else "")
    if kind == "memory":
        from pubsub.auth.jwt.resolvers.memory import MemoryResolver

        return MemoryResolver(preload)
    if kind in ("full", "cache"):
        if not trust.operators:
            raise InvalidOption("resolver: no operator key found")
        return _with_directory(kind, resolver, preload, trust, system_account_of(options))
    if preload:
        raise InvalidOption(
            "resolver preloads only available for writeable resolver types MEM/DIR/CACHE_DIR"
        )
    url = resolver.url if resolver is not None else ""
    if resolver is None and len(trust.operators) == 1 and trust.operators[0].account_server_url:
        url = f"{trust.operators[0].account_server_url.rstrip('/')}/accounts/"
    if not url:
        raise InvalidOption("operators require an account resolver to be configured")
    from pubsub.auth.jwt.resolvers.url import UrlResolver

    timeout = resolver.timeout if resolver is not None else 0.0
    return UrlResolver(url, timeout or 1.9, resolver.tls if resolver is not None else None)


def _usable(preload: Mapping[str, str], trust: TrustedOperators) -> dict[str, str]:
    """Return the JWTs whose signatures can be verified, by the IDs of their accounts.

    :raises pubsub.errors.InvalidOption: one of the others is invalid.
    """
    usable = {}
    for key, token in preload.items():
        name = key_id(key)
        try:
            if decode_account(token, trust.key_of).subject != name:
                raise CredentialsError("it is the JWT of another account")
            algorithm = written_algorithm(token)
            if trust.allowed.allows_jwt(algorithm):
                usable[name] = token
                continue
            reason = f"allowed_algorithms does not contain {algorithm}"
        except UnknownIssuer:
            reason = "no trusted operator signed it"
        except CredentialsError as error:
            raise InvalidOption(f'preload account error for "{name}": {error}') from None
        _log.warn("Skipping preloaded account {name}: {reason}", name=name, reason=reason)
    return usable


def _with_directory(
    kind: str, resolver: Any, preload: Mapping[str, str], trust: TrustedOperators, system: str
) -> IAccountResolver:
    from pubsub.auth.jwt.resolvers.cache import DEFAULT_LIMIT, CacheResolver
    from pubsub.auth.jwt.resolvers.directory import AccountDirectory, Deletion
    from pubsub.auth.jwt.resolvers.full import FullResolver

    try:
        if kind == "cache":
            # JWTs that are only copies may always be deleted
            directory = AccountDirectory(
                resolver.dir,
                deletion=Deletion.REMOVED,
                limit=resolver.limit or DEFAULT_LIMIT,
                evict=True,
                ttl=resolver.ttl,
                trusts=trust.trusts,
                decode=trust.decode_account,
                scan=False,
                system_account=system,
            )
        else:
            removed = Deletion.REMOVED if resolver.hard_delete else Deletion.RENAMED
            directory = AccountDirectory(
                resolver.dir,
                deletion=removed if resolver.allow_delete else Deletion.REFUSED,
                limit=resolver.limit,
                trusts=trust.trusts,
                decode=trust.decode_account,
                scan=False,
                system_account=system,
            )
        for name, token in preload.items():
            claims = trust.decode_account(token)
            if trust.trusts(claims.issuer):
                directory.save_if_newer(name, token, claims)
            else:
                _log.warn(
                    "Skipping preloaded account {name}: no trusted operator signed it", name=name
                )
    except OSError as error:
        raise unusable_directory(resolver.dir, error) from error
    except CredentialsError as error:
        raise InvalidOption(f"resolver: {error}") from error
    timeout = resolver.timeout or 1.9
    if kind == "cache":
        return CacheResolver(directory, timeout, resolver.ttl)
    return FullResolver(directory, timeout, resolver.interval or 60.0)
