"""The ``accounts`` block.

The rules and texts are those of nats-server's ``opts.go``: parseAccounts and
parseAccountLimits.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

from pubsub.config.blocks.accounts.exports_imports import read_exports, read_imports
from pubsub.config.blocks.accounts.mappings import expanded, read_mappings
from pubsub.config.blocks.authorization.read import shown_key
from pubsub.config.blocks.authorization.users import (
    is_publish_subject,
    read_permissions,
    read_users,
)
from pubsub.config.blocks.jetstream.read import read_account_limits
from pubsub.config.blocks.streams.read import add_declarations
from pubsub.config.reading import Problems, Read, Settings, entries, map_of
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid
from pubsub.credentials.nkeys import KeyKind, is_public_key
from pubsub.values.account_hashes import expand_export, expand_import, expand_mapping
from pubsub.values.accounts import AccountLimits, AccountOptions, TraceOptions, UserOptions
from pubsub.values.identity import GLOBAL_ACCOUNT

__all__ = ["READERS"]

#: Limits are 32-bit numbers in nats-server, which silently truncates larger ones.
_LARGEST_LIMIT = 2**31 - 1


def _accounts(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    accounts: list[AccountOptions] = []
    users: list[tuple[UserOptions, Token]] = []
    problems = Problems()
    if isinstance(token.value, list):
        for element in token.value:
            with problems.caught():
                accounts.append(_named(element, accounts))
    else:
        block = map_of(token, "accounts must be a block, { name: { … } }, or a list of names")
        for name, element in block.items():
            # an entry that only defines a variable is not an account
            if not element.used_variable:
                with problems.caught():
                    account, its_users = _account(name, element, settings, warn)
                    accounts.append(account)
                    users += its_users
    problems.raise_all()
    settings["accounts"] = tuple(accounts)
    settings["accounts.users"] = users


def _named(token: Token, others: list[AccountOptions]) -> AccountOptions:
    """Read an account in the simple form, which is only a name."""
    name = token.value
    if not isinstance(name, str):
        raise invalid("accounts must be a block, { name: { … } }, or a list of names", token)
    _check_name(name, token)
    if any(other.name == name for other in others):
        raise invalid(f"Duplicate Account Entry: {name}", token)
    return AccountOptions(name)


def _check_name(name: str, token: Token) -> None:
    if name == GLOBAL_ACCOUNT:
        raise invalid(f'"{name}" is a Reserved Account', token)
    if "\r" in name or "\n" in name:
        # it is a part of subjects, and of the lines between servers
        raise invalid(f"account name {name!r} cannot contain line breaks", token)


def _account(
    name: str, token: Token, settings: Settings, warn: Warn
) -> tuple[AccountOptions, list[tuple[UserOptions, Token]]]:
    map_of(token, "Expected map entries for accounts")
    _check_name(name, token)
    problems = Problems()
    fields: dict[str, Any] = {}
    for row, _, element in entries("accounts.*", token, problems):
        with problems.caught():
            if row.name in ("streams", "buckets"):
                add_declarations(row, element, settings, name)
            else:
                fields[row.name] = _field(row, element, name, warn)
    problems.raise_all()
    users = fields.pop("users", [])
    fields["trace"] = fields.pop("msg_trace", None)
    account = AccountOptions(name, **fields)
    defaults = account.default_permissions
    return account, [
        (user if user.permissions is not None else replace(user, permissions=defaults), place)
        for user, place in users
    ]


def _field(row: Option, token: Token, account: str, warn: Warn) -> object:
    if row.name == "nkey":
        if not isinstance(token.value, str) or not is_public_key(token.value, KeyKind.ACCOUNT):
            shown = shown_key(token.value)
            raise invalid(f"Not a valid public nkey for an account: {shown}", token)
        return token.value
    if row.name == "users":
        return read_users(row.path, token, warn, account)
    if row.name == "default_permissions":
        return read_permissions(row.path, token, warn)
    if row.name == "mappings":
        return expanded(expand_mapping, read_mappings(token), account, token)
    if row.name == "limits":
        return _limits(row, token, warn)
    if row.name == "jetstream":
        return read_account_limits(row, token, warn)
    if row.name == "msg_trace":
        return _trace(row, token, warn)
    if row.name == "exports":
        return expanded(expand_export, read_exports(row.path, token, warn), account, token)
    assert row.name == "imports", row.name
    return expanded(expand_import, read_imports(row.path, token, warn), account, token)


def _limits(row: Option, token: Token, warn: Warn) -> AccountLimits:
    map_of(token, "Expected account limits to be a map/struct")
    problems = Problems()
    limits: dict[str, int] = {}
    unknown = 'Unknown field "{key}" parsing account limits'
    for inner, _, element in entries(row.path, token, problems, unknown):
        with problems.caught():
            number = convert(inner, element, warn)
            assert isinstance(number, int)
            if number > _LARGEST_LIMIT:
                raise invalid(f"{inner.name} value is too big", element)
            limits[inner.name] = number
    problems.raise_all()
    return AccountLimits(**limits)


def _trace(row: Option, token: Token, warn: Warn) -> TraceOptions | None:
    """Read ``msg_trace`` (nats-server: parseAccountMsgTrace)."""
    if isinstance(token.value, str):
        return TraceOptions(_trace_subject(row.name, token))
    map_of(token, f'Expected account message trace "{row.name}" to be a string or a map/struct')
    problems = Problems()
    found: dict[str, Any] = {}
    unknown = f'Unknown field "{{key}}" parsing account message trace map/struct "{row.name}"'
    for inner, _, element in entries(row.path, token, problems, unknown):
        with problems.caught():
            read = _trace_subject if inner.name == "dest" else _trace_sampling
            found[inner.name] = read(inner.name, element)
    problems.raise_all()
    if "dest" not in found:
        if found:
            warn(token, "Trace destination sampling ignored since no destination was set")
        return None
    return TraceOptions(found["dest"], found.get("sampling", TraceOptions.sampling))


def _trace_subject(name: str, token: Token) -> str:
    if not isinstance(token.value, str):
        raise invalid(f'Field "{name}" should be a string', token)
    if not is_publish_subject(token.value):
        raise invalid(f'Trace destination "{token.value}" is not valid', token)
    return token.value


def _trace_sampling(name: str, token: Token) -> int:
    value = token.value
    if isinstance(value, str):
        digits = value.removesuffix("%")
        if not re.fullmatch(r"[+-]?[0-9]{1,18}", digits):
            raise invalid(f'Invalid trace destination sampling value "{value}"', token)
        value = int(digits)
    if isinstance(value, bool) or not isinstance(value, int):
        text = f'Trace destination sampling field "{name}" should be an integer or a percentage'
        raise invalid(text, token)
    if not 1 <= value <= 100:
        text = f"Trace destination sampling value {value} is invalid, needs to be [1..100]"
        raise invalid(text, token)
    return value


READERS: dict[str, Read] = {"accounts": _accounts}
