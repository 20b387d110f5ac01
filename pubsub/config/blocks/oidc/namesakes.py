"""Finds templates that give the same subjects to users of different sources in one account."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import product
from typing import NamedTuple

from pubsub.config.blocks.authorization.options import OidcOptions
from pubsub.config.options import Options
from pubsub.values.identity import GLOBAL_ACCOUNT, Permissions
from pubsub.values.templates import PLACEHOLDER, Placeholder

__all__ = ["TemplateOverlap", "listed_permissions", "template_overlaps", "tokens_overlap"]

#: Stands for the value of a placeholder. No subject has it.
_VALUE = " "


class TemplateOverlap(NamedTuple):
    """Two entries of allow lists."""

    text: str
    #: Both have the ``sub`` of an issuer, which means nothing to another one. Other values, such as
    #: an email address or a team, may be shared on purpose.
    is_unsafe: bool


class _Template(NamedTuple):
    entry: str
    #: the kind of permission, then the subject
    tokens: tuple[str, ...]
    has_sub: bool


def template_overlaps(issuer: OidcOptions, options: Options) -> Iterator[TemplateOverlap]:
    """Compare an issuer with the earlier ones of its account, and with the listed users."""
    issuers, own = options.authorization.oidc, _of_issuer(issuer)
    others = {
        each.issuer: _of_issuer(each)
        for each in issuers[: issuers.index(issuer)]
        if each.account == issuer.account
    }
    listed = listed_permissions(issuer.account, options)
    others["the configuration"] = [*_templates(listed.values(), [])]
    for source, templates in others.items():
        for one, other in product(own, templates):
            if tokens_overlap(one.tokens, other.tokens):
                yield TemplateOverlap(
                    f'users of {issuer.issuer} ("{one.entry}") and of {source} ("{other.entry}") '
                    "can get the same subjects; use separate prefixes or accounts",
                    one.has_sub and other.has_sub,
                )


def _of_issuer(issuer: OidcOptions) -> list[_Template]:
    subs = [("subject", ""), ("claim", "sub")]
    if issuer.name_claim == "sub":
        subs.append(("name", ""))
    return [*_templates(issuer.blocks, subs)]


def listed_permissions(account: str, options: Options) -> dict[str, Permissions | None]:
    """Return the own or the default permissions of an account's listed users, by name or key."""
    default = next((a.default_permissions for a in options.accounts if a.name == account), None)
    if default is None and account == GLOBAL_ACCOUNT:
        default = options.authorization.default_permissions
    users = (user for user in options.users if user.account == account)
    return {user.user or user.nkey: user.permissions or default for user in users}


def _templates(
    blocks: Iterable[Permissions | None], subs: list[tuple[str, str]]
) -> Iterator[_Template]:
    entries = dict.fromkeys(
        (kind, entry)
        for block in blocks
        if block is not None and block.is_template
        for kind in ("publish_allow", "subscribe_allow")
        for entry in getattr(block, kind) or ()
    )
    for kind, entry in entries:
        parsed = filter(None, map(Placeholder.parse, PLACEHOLDER.findall(entry)))
        if calls := [each[:2] for each in parsed if not each.function.startswith("account-")]:
            # The second word is a queue group, and a write grant also allows reading.
            subject = PLACEHOLDER.sub("{{}}", entry).split()[0].replace("{{}}", _VALUE)
            tokens = subject.replace("$GRANT.WRITE.", "$GRANT.READ.").split(".")
            start = "grant" if tokens[0] == "$GRANT" else kind
            yield _Template(entry, (start, *tokens), any(each in subs for each in calls))


def tokens_overlap(one: tuple[str, ...], other: tuple[str, ...]) -> bool:
    """Whether a subject can match both patterns."""
    for first, second in zip(one, other, strict=False):
        if ">" in (first, second):
            return True
        if "*" not in (first, second) and not _can_be_equal(first, second):
            return False
    return len(one) == len(other)


def _can_be_equal(one: str, other: str) -> bool:
    """Only the text before the first and after the last placeholder tells two tokens apart."""
    first, second = sorted((one.split(_VALUE), other.split(_VALUE)), key=len)
    if len(second) == 1:
        return one == other
    starts, ends = first[0].startswith(second[0]), first[-1].endswith(second[-1])
    if len(first) == 1:
        return starts and ends
    return (starts or second[0].startswith(first[0])) and (ends or second[-1].endswith(first[-1]))
