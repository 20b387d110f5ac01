"""The ``streams``, ``buckets`` and ``objects`` blocks: shorthand for publish permissions.

Nothing in them may be empty, since a user without any grant is not restricted.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

from pubsub.config.reading import Problems, entries, map_of
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, invalid
from pubsub.values.identity import Permissions
from pubsub.values.templates import PLACEHOLDER, Placeholder

__all__ = [
    "API_IS_CLOSED",
    "CAUTIONS",
    "GRANT_BLOCKS",
    "LIFTS_GRANTS",
    "NOT_RESTRICTED",
    "check_placeholders",
    "check_subscriptions",
    "read_grants",
    "sample_of",
]

#: the blocks, each with an example of an entry
GRANT_BLOCKS = {
    "streams": 'ORDERS { read: "orders.>" }',
    "buckets": 'settings { read: ">" }',
    "objects": "manuals: read",
}

_LITERAL = "has no known placeholder, so its braces are literal"
_BEYOND_GRANTS = (
    "is not limited by grants: it shows what others publish; begin it with a literal token"
)
NOT_RESTRICTED = (
    "has allow lists but no grant, so it is not restricted, and may reach the stored data of "
    'others; unless you trust it, give it a grant, or add "$GRANT.NONE" to its publish list'
)
API_IS_CLOSED = (
    "does not open the subjects of JetStream, since the issuer has grants; "
    "use grants, or a role with trusted: true"
)
LIFTS_GRANTS = (
    "allows the whole JetStream API, so grants do not restrict its users; "
    "confirm that with trusted: true, or set trusted: false"
)
#: The ends of the warnings with which a file is still valid.
CAUTIONS = (_LITERAL, _BEYOND_GRANTS, NOT_RESTRICTED, API_IS_CLOSED, LIFTS_GRANTS)

_NAME = re.compile(r"[^\s.*>/\\]+")
_BUCKET = re.compile(r"[\w-]+", re.ASCII)


def sample_of(text: str) -> str:
    """Return a text as it could be for some user, to check its form."""
    return PLACEHOLDER.sub("x", text)


def check_subscriptions(permissions: Permissions, token: Token, warn: Warn) -> None:
    """Warn about the subscribe permissions that show a restricted user everybody's messages."""
    if permissions.has_grants:
        for subject in permissions.subscribe_allow or ():
            if re.match(r"[*>]([.\s]|$)", subject):
                warn(token, f'subscribe "{subject}" {_BEYOND_GRANTS}')


def check_placeholders(token: Token, warn: Warn, *, claims: bool) -> bool:
    """Return whether a permissions block has placeholders.

    :param claims: whether its users have claims.
    :raises ConfigError: one of them can have no value.
    """
    texts = [*_texts(token)]
    if not claims and not any(_is_extension(text, place) for text, place in texts):
        # nats-server and earlier releases accept such a block, in which braces are plain text.
        for text, place in texts:
            if "{{" in text:
                warn(place, f'"{text}" {_LITERAL}')
        return False
    found = False
    for text, place in texts:
        for match in PLACEHOLDER.finditer(text):
            found, placeholder = True, Placeholder.parse(match[1])
            if placeholder is None:
                known = "name(), subject(), account-name(), account-subject(), tag(X), claim(X)"
                raise invalid(
                    f"{match[0]} is an unknown template function: use {known}, "
                    "or base64url() of one of these",
                    place,
                )
            if placeholder.function == "claim" and not claims:
                raise invalid(f"{match[0]} has a value only in an oidc block", place)
            if placeholder.function == "account-tag":
                raise invalid(f"{match[0]} has a value only for a scoped signing key", place)
        if "{{" in sample_of(text):
            raise invalid(f'"{text}" has an incomplete placeholder', place)
    return found


def _is_extension(text: str, place: Token) -> bool:
    """Whether a key or a value is a grant, or has a placeholder with a known function."""
    if isinstance(place.value, dict) and text.lower() in GRANT_BLOCKS:
        return True
    return text.startswith("$GRANT.") or any(map(Placeholder.parse, PLACEHOLDER.findall(text)))


def _texts(token: Token) -> Iterator[tuple[str, Token]]:
    if isinstance(token.value, str):
        yield token.value, token
    elif isinstance(token.value, list):
        for element in token.value:
            yield from _texts(element)
    elif isinstance(token.value, dict):
        for key, element in token.value.items():
            yield key, element
            yield from _texts(element)


def read_grants(row: Option, token: Token, subject: Callable[[Token], str]) -> list[str]:
    """Return the entries of the publish allow list for one of :data:`GRANT_BLOCKS`.

    :param subject: reads a subject.
    :raises ConfigError: or ConfigErrors, if the block is invalid.
    """
    complaint = f"{row.name} in permissions must be a block with entries such as "
    complaint += GRANT_BLOCKS[row.name]
    if not (named := map_of(token, complaint)):
        raise invalid(complaint, token)
    problems = Problems()
    grants: list[str] = []
    for name, element in named.items():
        with problems.caught():
            if row.name == "streams":
                _check_name("stream", name, element)
            elif not _BUCKET.fullmatch(sample_of(name)):
                raise invalid(f'bucket name "{name}" can have letters, digits, _ and -', element)
            if row.name == "objects":
                grants.append(_object_grant(name, element))
                continue
            map_of(element, complaint)
            rights = list(entries(f"{row.path}.*", element, problems, _UNKNOWN[row.name]))
            if not rights and not problems:
                raise invalid(complaint, element)
            target = name if row.name == "streams" else f"KV_{name}.$KV.{name}"
            for right, _, value in rights:
                read = _consumer if right.name == "consume" else subject
                prefix = f"$GRANT.{right.name.upper()}.{target}."
                grants += [prefix + read(each) for each in _strings(right, value)]
    problems.raise_all()
    return grants


_UNKNOWN = {
    "streams": 'unknown grant "{key}": a stream has read and consume, and publish allows writing',
    "buckets": 'unknown grant "{key}": a bucket has read and write',
}


def _object_grant(name: str, token: Token) -> str:
    right = token.value.upper() if isinstance(token.value, str) else ""
    if right not in ("READ", "WRITE"):
        raise invalid(f'the grant for the whole object store "{name}" must be read or write', token)
    return f"$GRANT.{right}.OBJ_{name}.$O.{name}.>"


def _strings(right: Option, token: Token) -> list[Token]:
    elements = token.value if isinstance(token.value, list) else [token]
    if not elements or not all(isinstance(each.value, str) for each in elements):
        raise invalid(f"{right.name} must be a string, or a list of at least one", token)
    return elements


def _consumer(token: Token) -> str:
    _check_name("consumer", name := str(token.value), token)
    return name


def _check_name(noun: str, name: str, token: Token) -> None:
    if not _NAME.fullmatch(sample_of(name)):
        text = "cannot be empty, or have wildcards, dots, slashes or white space"
        raise invalid(f'{noun} name "{name}" {text}', token)
