"""Refuses entries that ask for a protection, but would leave it off.

A secret is empty because its variable is, or a later block replaces the one with the login. The
options that result look like those of a server that is meant to be open, so these checks read the
entries as they were written. An empty string that stands in a file is deliberate, and stays valid.
"""

from __future__ import annotations

from collections.abc import Iterator

from pubsub.config.reading import Problems
from pubsub.config.row import Option
from pubsub.config.table import children
from pubsub.config.tokens import Token
from pubsub.config.values import invalid
from pubsub.values.places import Path, shown_path

__all__ = ["check_protections"]

#: Each of these replaces any other of them as the login of an ``authorization`` block.
_LOGINS = frozenset(
    {"password", "token", "nkey", "users", "plugin", "plugins", "oidc", "auth_callout"}
)
#: the other options that protect something, with the words for them
_PROTECTIONS = {
    "encryption_key": "encryption",
    "key_source": "encryption",
    "verify": "client certificates",
    "verify_and_map": "client certificates",
    "pinned_certs": "pinned_certs",
    "permissions": "permissions",
    "default_permissions": "permissions",
    "proxy_required": "proxy_required",
    "users": "users",
}
#: Lists that admit everybody if they are missing, and so would if their last entry is removed.
_NEVER_EMPTY = (
    "allowed_connection_types",
    "pinned_certs",
    "resolver_pinned_accounts",
    "http_users",
    "websocket.allowed_origins",
)


def _is_login_or_key(row: Option) -> bool:
    """Whether an empty string switches off the login or the encryption that an option asks for."""
    is_login = row.name in ("user", "password", "token", "plugin") and (
        row.parent.endswith(("authorization", "users"))
    )
    return is_login or row.path == "jetstream.encryption_key"


def check_protections(entries: dict[str, Token], problems: Problems) -> None:
    """Add an error for each protection in the entries of a file that would have no effect."""
    _check(Token(entries), "", (), problems)


def _check(token: Token, block: str, above: Path, problems: Problems) -> None:
    if isinstance(token.value, list):
        for index, element in enumerate(token.value):
            _check(element, block, (*above, index), problems)
    spellings: dict[str, Token] = {}
    for row, name, element in _entries(token, block):
        path = (*above, name)
        earlier = element.all_replaced()
        if name in spellings:
            earlier.append(spellings[name])
        spellings[name] = element
        if fault := _emptiness(row, element) or _loss(row, element, earlier):
            problems.add(invalid(f"{shown_path(path)} {fault}", element))
        _check(element, row.path, path, problems)


def _entries(token: Token, block: str) -> Iterator[tuple[Option, str, Token]]:
    """Yield the row, the name without its aliases, and the value of each option of a block."""
    rows = children(block)
    for key, element in token.value.items() if isinstance(token.value, dict) else ():
        if "*" in rows:
            yield rows["*"], key, element
        elif (row := rows.get(key.lower())) is not None:
            yield row, row.name, element


def _emptiness(row: Option, token: Token) -> str:
    if token.value == [] and (row.name in _NEVER_EMPTY or row.path in _NEVER_EMPTY):
        return "is an empty list, which would admit everybody; add an entry, or remove the option"
    if token.empty_include and row.name == "authorization":
        names = {name for _, name, _ in _entries(token, row.path)}
        if names.isdisjoint({"user", *_LOGINS}):
            remedy = "fill it, or remove the include"
            return f"has no login, because {token.empty_include} is empty; {remedy}"
    if token.value != "" or not _is_login_or_key(row):
        return ""
    if token.variable:
        return f"is empty, because ${token.variable} is; set the variable, or remove the option"
    # Only the arguments of a program have no line.
    return "" if token.line else "is empty; give it a value, or leave it out"


def _loss(row: Option, token: Token, earlier: list[Token]) -> str:
    kept = set(_protections(row, token)) if earlier else set()
    for old in earlier:
        if row.name in ("permissions", "default_permissions") and old.value is not token.value:
            return f"would replace the block at {old.file}:{old.line}; merge the two"
        if lost := next((each for each in _protections(row, old) if each not in kept), None):
            return (
                f"would replace the block at {old.file}:{old.line}, and lose {lost}; merge the two"
            )
    return ""


def _protections(row: Option, token: Token, above: Path = ()) -> Iterator[str]:
    """Yield the words for each protection that a block mentions, with its place in that block."""
    where = f" of {shown_path(above)}" if above else ""
    for inner, name, element in _entries(token, row.path):
        if row.name == "authorization" and (name in _LOGINS or name == "user"):
            yield f"the login{where}"
            if name != "user":
                yield f"the secret{where}"
        elif inner.name in _PROTECTIONS:
            yield f"the {_PROTECTIONS[inner.name]}{where}"
        else:
            yield from _protections(inner, element, (*above, name))
