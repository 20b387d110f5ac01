"""``pubsub-admin permissions``: what a configuration lets one user do."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from pubsub.auth.oidc.claims import identity_from_claims
from pubsub.auth.users import UserList
from pubsub.config.build import configure
from pubsub.errors import AuthenticationFailed, UsageError
from pubsub.grants.logins import permissions_fault
from pubsub.grants.rights import FOR_MQTT, RESERVED, bucket_subjects, grants_of
from pubsub.router.restrictions import HIDDEN
from pubsub.runtime.text_files import read_file
from pubsub.values.identity import Identity, Permissions

if TYPE_CHECKING:
    from pubsub.config.options import Options

__all__ = ["describe_permissions"]


def describe_permissions(config: str, user: str, claims: str) -> str:
    """Return the permissions that a login would get.

    :param config: the path of the server's configuration file.
    :param user: a name or public key in it; or ``""``, and ``claims`` is the path of a JSON file.
    :raises UsageError: there is no such user or issuer.
    :raises AuthenticationFailed: the server would refuse the login.
    """
    options = configure(path=config, read_file=read_file, environ=os.environ).options
    identity = _of_claims(options, claims) if claims else _of_user(options, user)
    account = next((each for each in options.accounts if each.name == identity.account), None)
    if fault := permissions_fault(identity, account):
        raise AuthenticationFailed(f"the login would be refused: {fault}")
    rows = [("user", identity.user), ("account", identity.account)]
    rows += _rows(identity.permissions_in(account) or Permissions())
    block = options.authorization
    if block.auth_callout or block.plugin or block.plugins:
        rows.append(("note", "the auth callout or a plugin may give the user other permissions"))
    width = max(len(title) for title, _ in rows)
    return "".join(f"{title:{width}}  {text}\n" for title, text in rows)


def _of_user(options: Options, name: str) -> Identity:
    listed = UserList(options)
    if user := listed.users.by_name(name) or listed.users.by_nkey(name):
        return listed.identity(user)
    if name and name == options.authorization.user:
        return listed.with_defaults(Identity(name))
    raise UsageError(f"the configuration has no user {name!r}; for an OIDC user, use --claims FILE")


def _of_claims(options: Options, path: str) -> Identity:
    try:
        claims = json.loads(read_file(path))
    except ValueError, RecursionError:
        claims = None
    if not isinstance(claims, dict):
        raise UsageError(f"{path} must contain the claims of a token as a JSON object")
    issuers = options.authorization.oidc
    found = [each for each in issuers if claims.get("iss", each.issuer) == each.issuer]
    if len(found) != 1:
        known = ", ".join(each.issuer for each in issuers) or "there is no oidc block"
        raise UsageError(f'"iss" in {path} must be a configured issuer: {known}')
    try:
        return identity_from_claims(found[0], claims)
    except AuthenticationFailed as error:
        raise AuthenticationFailed(f"the login would be refused: {error}") from None


def _rows(permissions: Permissions) -> Iterator[tuple[str, str]]:
    publish: Iterable[str] | None = permissions.publish_allow
    subscribe = permissions.subscribe_allow
    if grants := grants_of(permissions, ()):
        yield "restricted", "only grants give access to JetStream"
        yield from sorted(map(_grant_row, grants.entries))
        publish = [each for each in publish or () if _is_in_effect(os.fsencode(each))]
        others = (each for each in subscribe or () if not os.fsencode(each).startswith(HIDDEN))
        subscribe = ("its own inboxes", *others)
    for verb, allow, deny in (
        ("publish", publish, permissions.publish_deny),
        ("subscribe", subscribe, permissions.subscribe_deny),
    ):
        yield verb, "all subjects" if allow is None else ", ".join(allow) or "nothing"
        if deny:
            yield f"deny {verb}", ", ".join(deny)
    if responses := permissions.responses:
        count = responses.max_messages if responses.max_messages > 0 else "any number"
        within = f", within {responses.expires:g} s" if responses.expires > 0 else ""
        yield "responses", f"{count} for each request{within}"


def _is_in_effect(entry: bytes) -> bool:
    """Whether an entry in the publish allow list of a restricted user allows anything."""
    return not entry.startswith(RESERVED) or entry.startswith((FOR_MQTT, b"$MQTT.*.", b"$MQTT.>"))


def _grant_row(entry: str) -> tuple[str, str]:
    _, kind, stream, rest = entry.split(".", 3)
    whole, name = bucket_subjects(stream.encode()).decode(), stream.partition("_")[2]
    if stream.startswith("OBJ_") and rest == whole:
        return f"objects {name}", kind.lower()
    if whole.startswith("$KV.") and rest.startswith(whole[:-1]):
        return f"bucket {name}", f"{kind.lower()} {rest.removeprefix(whole[:-1])}"
    return f"stream {stream}", f"{kind.lower()} {rest}"
