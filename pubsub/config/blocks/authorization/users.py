"""Users and their permissions: lists in ``authorization`` and in accounts.

The rules and texts are those of nats-server's ``opts.go``: parseUsers, parseUserPermissions,
parseVariablePermissions, parseAllowResponses and parseAllowedConnectionTypes.
"""

from __future__ import annotations

import re
from dataclasses import replace
from functools import partial

from pubsub.config.blocks.authorization.grants import (
    GRANT_BLOCKS,
    check_placeholders,
    check_subscriptions,
    read_grants,
    sample_of,
)
from pubsub.config.durations import parse_duration
from pubsub.config.reading import Problems, entries, map_of, read_each
from pubsub.config.row import Option
from pubsub.config.table import children
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid
from pubsub.credentials.nkeys import KeyKind, is_public_key
from pubsub.values.accounts import UserOptions
from pubsub.values.connection_type import ConnectionType
from pubsub.values.identity import GLOBAL_ACCOUNT, Permissions, ResponsePermission

__all__ = ["is_publish_subject", "is_subject", "read_permissions", "read_users"]

_UNKNOWN_PERMISSION = 'Unknown field "{key}" parsing permissions'


def is_subject(subject: str) -> bool:
    """Whether a subject has no empty token and no white space, and ``>`` only as the last token."""
    tokens = subject.split(".")
    return all(tokens) and not re.search(r"[ \t\n\r\f]", subject) and ">" not in tokens[:-1]


def is_publish_subject(subject: str) -> bool:
    """Whether a subject is valid and has no wildcards."""
    tokens = subject.split(".")
    return is_subject(subject) and "*" not in tokens and ">" not in tokens


# users


def read_users(
    path: str, token: Token, warn: Warn, account: str = GLOBAL_ACCOUNT
) -> list[tuple[UserOptions, Token]]:
    """The users of a list, each with its place.

    :param path: of the list in the table.
    :raises ConfigError: or ConfigErrors, if a user is invalid.
    """
    return read_each(
        token,
        "Expected users field to be an array",
        lambda element: (_user(path, element, warn, account), element),
    )


def _user(path: str, token: Token, warn: Warn, account: str) -> UserOptions:
    map_of(token, "Expected user entry to be a map/struct")
    problems = Problems()
    fields: dict[str, object] = {}
    for row, _, element in entries(path, token, problems):
        with problems.caught():
            if row.name == "permissions":
                fields["permissions"] = read_permissions(row.path, element, warn)
            elif row.name == "allowed_connection_types":
                fields["connection_types"] = _connection_types(element)
            else:
                fields[row.name] = convert(row, element, warn)
    problems.raise_all()
    user = UserOptions(account=account, **fields)  # type: ignore[arg-type]
    if user.nkey:
        if not is_public_key(user.nkey, KeyKind.USER):
            raise invalid("Not a valid public nkey for a user", token)
        if user.user or user.password:
            raise invalid("Nkey users do not take usernames or passwords", token)
    elif not user.user:
        raise invalid("User entry requires a user", token)
    return user


def _connection_types(token: Token) -> frozenset[ConnectionType]:
    value = token.value
    if not isinstance(value, (str, list)):
        raise invalid(
            "error parsing allowed connection types: write a name or a list of names", token
        )
    problems = Problems()
    names = []
    for element in value if isinstance(value, list) else [token]:
        if isinstance(element.value, str):
            names.append(element.value.upper())
        else:
            problems.add(
                invalid("error parsing allowed connection types: each must be a string", element)
            )
    unknown = [f'"{name}"' for name in names if name not in ConnectionType.__members__]
    if unknown:
        problems.add(invalid(f"invalid connection types [{' '.join(unknown)}]", token))
    problems.raise_all()
    return frozenset(map(ConnectionType, names))


# permissions


def read_permissions(path: str, token: Token, warn: Warn, *, claims: bool = False) -> Permissions:
    """A permissions block.

    :param path: of the block in the table.
    :param claims: whether templates may use the claims of a token.
    :raises ConfigError: or ConfigErrors, if the block is invalid.
    """
    map_of(token, "Expected permissions to be a map/struct")
    if token.replaces:
        raise invalid(f"this block would replace the one at {token.replaces}; merge the two", token)
    _refuse_repeats(path, token)
    problems = Problems()
    permissions = Permissions()
    with problems.caught():
        permissions = Permissions(is_template=check_placeholders(token, warn, claims=claims))
    grants: list[str] = []
    for row, _, element in entries(path, token, problems, _UNKNOWN_PERMISSION):
        with problems.caught():
            if row.name == "publish":
                allow, deny = _subject_lists(row, element, queues=False)
                permissions = replace(permissions, publish_allow=allow, publish_deny=deny)
            elif row.name == "subscribe":
                allow, deny = _subject_lists(row, element, queues=True)
                permissions = replace(permissions, subscribe_allow=allow, subscribe_deny=deny)
            elif row.name in GRANT_BLOCKS:
                grants += read_grants(row, element, partial(_subject, queues=False))
            elif row.name == "allow_responses":
                permissions = replace(permissions, responses=_responses(row, element, warn))
    problems.raise_all()
    if grants:
        allow = (*(permissions.publish_allow or ()), *grants)
        permissions = replace(permissions, publish_allow=allow)
    check_subscriptions(permissions, token, warn)
    if permissions.responses is not None and permissions.publish_allow is None:
        # with allow_responses but without publish, the user may publish nothing else
        permissions = replace(permissions, publish_allow=())
    return permissions


def _refuse_repeats(path: str, token: Token) -> None:
    """Only the last value of a key would count, also if it is written as an alias, and a deny list
    in an earlier one would be lost."""
    if not isinstance(token.value, dict):
        return
    rows = children(path)
    seen: dict[str, str] = {}
    for key, element in token.value.items():
        row = rows.get(key.lower()) or rows.get("*")
        # Grants in two spellings add up.
        name = row.name if row and (not row.own or row.name == "trusted") else key
        if earlier := element.replaces or seen.get(name):
            raise invalid(f"{key} would replace the value at {earlier}; merge the two", element)
        seen[name] = f"{element.file}:{element.line}"
        if row is not None:
            _refuse_repeats(row.path, element)


def _subject_lists(
    row: Option, token: Token, *, queues: bool
) -> tuple[tuple[str, ...] | None, tuple[str, ...]]:
    """Return the lists of ``allow`` and ``deny``; the old style without a block has only the
    first."""
    if not isinstance(token.value, dict):
        return _subjects(token, queues=queues), ()
    problems = Problems()
    lists: dict[str, tuple[str, ...]] = {}
    unknown = (
        'Unknown field name "{key}" parsing subject permissions, '
        "only 'allow' or 'deny' are permitted"
    )
    for inner, _, element in entries(row.path, token, problems, unknown):
        with problems.caught():
            lists[inner.name] = _subjects(element, queues=queues)
    problems.raise_all()
    # Unlike in nats-server, removing the last allowed subject does not allow all.
    return lists.get("allow"), lists.get("deny", ())


def _subjects(token: Token, *, queues: bool) -> tuple[str, ...]:
    value = token.value
    if not isinstance(value, (str, list)):
        raise invalid("Expected subject permissions to be a subject, or array of subjects", token)
    problems = Problems()
    subjects = []
    for element in value if isinstance(value, list) else [token]:
        with problems.caught():
            subjects.append(_subject(element, queues=queues))
    problems.raise_all()
    return tuple(subjects)


def _subject(token: Token, *, queues: bool) -> str:
    """Read a subject, which a queue group may follow where queue groups are allowed."""
    text = token.value
    if not isinstance(text, str):
        raise invalid("Subject in permissions array cannot be cast to string", token)
    if is_subject(sample_of(text)):
        return text
    words = sample_of(text).split()
    if not queues or len(words) != 2 or "\r" in text or "\n" in text:
        raise invalid(f'subject "{text}" is not a valid subject', token)
    if not is_subject(words[0]):
        raise invalid(f'subject "{words[0]}" is not a valid subject', token)
    if not is_subject(words[1]):
        raise invalid(f'queue "{words[1]}" is not a valid queue', token)
    return text


def _responses(row: Option, token: Token, warn: Warn) -> ResponsePermission | None:
    if isinstance(token.value, bool):
        return ResponsePermission() if token.value else None
    map_of(token, "error parsing response permissions, expected a boolean or a map")
    problems = Problems()
    responses = ResponsePermission()
    for inner, _, element in entries(row.path, token, problems, _UNKNOWN_PERMISSION):
        with problems.caught():
            if inner.name == "max":
                number = convert(inner, element, warn)
                assert isinstance(number, int)
                # 0 means the default, a negative number means no limit
                responses = replace(responses, max_messages=number or responses.max_messages)
            else:
                seconds = _expiry(element)
                responses = replace(responses, expires=seconds or responses.expires)
    problems.raise_all()
    return responses


def _expiry(token: Token) -> float:
    if not isinstance(token.value, str):
        raise invalid("error parsing expires, not a duration string", token)
    try:
        return parse_duration(token.value)
    except ValueError as error:
        raise invalid(f"error parsing expires: {error}", token) from error
