"""Warns where the grants of an issuer restrict more users, or fewer, than it may seem."""

from __future__ import annotations

from collections.abc import Iterator

from pubsub.config.blocks.authorization.grants import API_IS_CLOSED, LIFTS_GRANTS, NOT_RESTRICTED
from pubsub.config.blocks.authorization.options import OidcOptions
from pubsub.config.blocks.oidc.api_access import opens_api, touches_api
from pubsub.config.blocks.oidc.namesakes import listed_permissions
from pubsub.config.options import Options
from pubsub.values.identity import Permissions

__all__ = ["oidc_cautions"]


def oidc_cautions(options: Options) -> Iterator[str]:
    """Yield the warnings, each with the position of the issuer that has the grants."""
    seen = set()
    for index, issuer in enumerate(options.authorization.oidc):
        if not issuer.has_grants:
            continue
        texts = [*_about_blocks(issuer)]
        if issuer.account not in seen:
            seen.add(issuer.account)
            texts += [
                f'{each} in account "{issuer.account}" {NOT_RESTRICTED}'
                for each in _unrestricted(issuer.account, options)
            ]
        path = "authorization", "oidc"
        for text in texts:
            yield str(options.places.error(f"oidc: {text}", (*path, index), path))


def _about_blocks(issuer: OidcOptions) -> Iterator[str]:
    common = issuer.permissions or Permissions()
    if touches_api(common) and not common.has_grants:
        yield f"the permissions block {API_IS_CLOSED}"
    for name, role in issuer.roles.items():
        if name in issuer.trusted or role.has_grants:
            continue
        is_trusted = opens_api(role, role.publish_deny + common.publish_deny)
        # A role that may also subscribe to everything is evidently one of administrators.
        if is_trusted and (common.has_grants or ">" not in (role.subscribe_allow or ())):
            yield f'role "{name}" {LIFTS_GRANTS}'
        elif not is_trusted and touches_api(role):
            yield f'role "{name}" {API_IS_CLOSED}'


def _unrestricted(account: str, options: Options) -> Iterator[str]:
    for name, block in listed_permissions(account, options).items():
        if block is not None and _seems_limited(block):
            yield f'user "{name}"'
    for other in options.authorization.oidc:
        if other.account == account and not other.has_grants:
            roles = (role for name, role in other.roles.items() if not other.trusted.get(name))
            if any(map(_seems_limited, (other.permissions or Permissions(), *roles))):
                yield f"a user of {other.issuer}"


def _seems_limited(block: Permissions) -> bool:
    has_lists = block.publish_allow is not None or block.subscribe_allow is not None
    return has_lists and not (block.has_grants or opens_api(block, block.publish_deny))
