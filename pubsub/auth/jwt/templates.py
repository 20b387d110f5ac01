"""Scoped signing keys: permissions with placeholders, which are replaced for each user
(``{{name()}}``…).

(nats-server: ``processUserPermissionsTemplate``.) If an allowed subject is invalid after the
expansion, it is ignored. If a denied subject is invalid, the user is refused, since its meaning is
unknown. Grants follow the stricter rules of :mod:`pubsub.values.templates`.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace

from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.claims import PermissionClaims, UserClaims
from pubsub.errors import AuthenticationFailed
from pubsub.router.subjects import is_valid
from pubsub.values.templates import (
    MAX_EXPANSIONS,
    PLACEHOLDER,
    TemplateValues,
    template_error,
    too_many_subjects,
)

__all__ = ["MAX_EXPANSIONS", "expand"]

_GRANT = "$GRANT."
_TAG = re.compile(r"(account-)?tag\(.*\)\Z", re.IGNORECASE | re.DOTALL)


def expand(
    template: PermissionClaims, user: UserClaims, account: AccountClaims
) -> PermissionClaims:
    """Return ``template`` with its placeholders replaced for ``user``.

    :raises pubsub.errors.AuthenticationFailed: an unknown operation, an invalid denied subject, an
        invalid value in a grant, or more subjects than :data:`MAX_EXPANSIONS`.
    """
    filled = _Filler(user, account)
    subscribe_allow = filled.subjects(template.subscribe_allow, must_be_valid=False)
    subscribe_deny = filled.subjects(template.subscribe_deny, must_be_valid=True)
    publish_allow = filled.subjects(template.publish_allow, must_be_valid=False)
    publish_deny = filled.subjects(template.publish_deny, must_be_valid=True)
    # An empty list allows everything. So if no subject of a list is left, deny everything.
    if template.subscribe_allow and not subscribe_allow:
        subscribe_deny = (*subscribe_deny, ">")
    if template.publish_allow and not publish_allow:
        publish_deny = (*publish_deny, ">")
    return replace(
        template,
        publish_allow=publish_allow,
        publish_deny=publish_deny,
        subscribe_allow=subscribe_allow,
        subscribe_deny=subscribe_deny,
    )


class _Filler:
    def __init__(self, user: UserClaims, account: AccountClaims) -> None:
        self._user = user
        self._account = account
        self._strict = TemplateValues(
            user.name, user.subject, account.name, account.subject, user.tags, account.tags
        )

    def subjects(self, entries: Sequence[str], *, must_be_valid: bool) -> tuple[str, ...]:
        if not any(PLACEHOLDER.search(entry) for entry in entries):
            return tuple(entries)
        found: list[str] = []
        for entry in entries:
            if entry.startswith(_GRANT):
                found += self._strict.fill([entry])
                if len(found) > MAX_EXPANSIONS:
                    raise too_many_subjects()
                continue
            blanks = [match[0] for match in PLACEHOLDER.finditer(entry)]
            values = [self._values(entry, blank[2:-2].strip(), must_be_valid) for blank in blanks]
            combinations = 1
            for value in values:
                combinations *= len(value)
                if combinations > MAX_EXPANSIONS:
                    raise too_many_subjects()
            if len(found) + combinations > MAX_EXPANSIONS:
                raise too_many_subjects()
            found += self._filled(entry, blanks, values, must_be_valid)
        return tuple(found)

    def _filled(
        self,
        entry: str,
        blanks: Sequence[str],
        values: Iterable[Sequence[str]],
        must_be_valid: bool,
    ) -> Iterable[str]:
        for row in itertools.product(*values):
            subject = entry
            for blank, value in zip(blanks, row, strict=True):
                subject = subject.replace(blank, value)
            if subject.startswith(_GRANT):
                raise template_error(f"a value would turn {entry[:128]!r} into a grant")
            if is_valid(subject.encode("utf-8", "surrogatepass")):
                yield subject
            elif must_be_valid:
                raise AuthenticationFailed("a scope denies an invalid subject")

    def _values(self, entry: str, operation: str, must_be_valid: bool) -> Sequence[str]:
        simple = {
            "name()": self._user.name,
            "subject()": self._user.subject,
            "account-name()": self._account.name,
            "account-subject()": self._account.subject,
        }.get(operation.lower())
        if simple is not None:
            return [simple]
        if operation.lower().startswith("base64url("):
            return self._strict.tokens(operation)
        tag = _TAG.match(operation)
        if tag is None:
            raise AuthenticationFailed(f"a scope has an unknown operation in {entry[:128]!r}")
        tags = self._account.tags if tag[1] else self._user.tags
        # As in nats-server, "TAG(x)" is a valid operation, but never matches a tag.
        written = operation.removeprefix("account-tag(" if tag[1] else "tag(")[:-1]
        prefix = f"{written.lower()}:"
        values = [text[len(prefix) :] for text in tags if text.startswith(prefix)]
        if not values:
            if must_be_valid:
                raise AuthenticationFailed(
                    f"a scope denies a subject with a missing tag: {entry!r}"
                )
            return [" "]  # a subject with a space is invalid, so it is ignored
        return values
