"""Checks the OpenID Connect providers, also against the other options."""

from __future__ import annotations

import re
from collections.abc import Iterator
from ipaddress import ip_address
from urllib.parse import urlsplit

from pubsub.config.blocks.authorization.options import OidcOptions
from pubsub.config.blocks.oidc.namesakes import template_overlaps
from pubsub.config.options import Options
from pubsub.config.places import Places
from pubsub.values.identity import GLOBAL_ACCOUNT

__all__ = ["is_secure_url", "validate_oidc"]

_PATH = ("authorization", "oidc")


def is_secure_url(url: str) -> bool:
    """Whether a URL has no credentials, and uses HTTPS or stays on this machine."""
    try:
        parts = urlsplit(url)
        host = parts.hostname
        if not host or parts.port == 0 or "@" in parts.netloc or re.search(r"[^!-~]", url):
            return False
        if url.startswith("http://"):
            return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False
    return url.startswith("https://")


def validate_oidc(options: Options, places: Places) -> None:
    """Check ``authorization { oidc }``.

    :raises InvalidOption: at the first error.
    """
    if not options.authorization.oidc:
        return
    # Both decide about every login, and tokens would be a way around them.
    if options.operator or options.trusted_keys or options.authorization.auth_callout:
        raise places.error("oidc cannot be combined with operators or auth_callout", _PATH)
    web = options.websocket
    if web.port and web.token_cookie and not (web.same_origin or web.allowed_origins):
        raise places.error(
            "with oidc, token_cookie needs allowed_origins or same_origin",
            "websocket.token_cookie",
            "websocket",
        )
    for index, issuer in enumerate(options.authorization.oidc):
        for complaint in _complaints(issuer, options):
            raise places.error(f"oidc: {complaint}", (*_PATH, index), _PATH)


def _complaints(issuer: OidcOptions, options: Options) -> Iterator[str]:
    if not is_secure_url(issuer.issuer) or re.search("[?#]", issuer.issuer):
        yield "issuer must be an https:// URL without a user or a query; http:// only on loopback"
    if sum(each.issuer == issuer.issuer for each in options.authorization.oidc) > 1:
        yield f'the issuer "{issuer.issuer}" is repeated'
    if not issuer.audience or not all(issuer.audience):
        yield "audience is required, or the tokens of other applications would be accepted"
    if not issuer.name_claim:
        yield "name_claim is empty"
    if issuer.account not in (GLOBAL_ACCOUNT, *(each.name for each in options.accounts)):
        yield f'the account "{issuer.account}" is not defined'
    if bool(issuer.roles) != bool(issuer.roles_claim):
        yield "roles and roles_claim need each other"
    if issuer.permissions is None and not issuer.roles:
        yield "permissions or roles are required, or no token would be accepted"
    if issuer.ca_file and not issuer.issuer.startswith("https://"):
        yield "ca_file needs an https:// issuer"
    yield from (each.text for each in template_overlaps(issuer, options) if each.is_unsafe)
