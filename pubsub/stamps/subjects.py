"""Finds the subjects from which imports lead to a stamped one.

Only the publisher's server knows the sender, while an import may be applied on another one. So the
message is stamped where it is published.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pubsub.accounts.imports import service_spec, stream_spec
from pubsub.errors import ConfigError
from pubsub.router.subjects import is_subset, overlaps
from pubsub.values.accounts import AccountOptions, StreamImport

__all__ = ["SubjectPassage", "leading_subjects", "passages_of"]


class SubjectPassage(NamedTuple):
    """Messages on one pattern of an account continue on another, perhaps in another account."""

    account: str
    subject: bytes
    to_account: str
    to_subject: bytes


def passages_of(account: AccountOptions) -> Iterator[SubjectPassage]:
    """Yield the imports of an account, and its mappings, which also apply to imported requests."""
    name = account.name
    for each in account.imports:
        try:
            if isinstance(each, StreamImport):
                stream = stream_spec(each)
                yield SubjectPassage(each.account, stream.remote, name, stream.local)
            else:
                service = service_spec(each, None)
                yield SubjectPassage(name, service.local, each.account, service.remote)
        except ConfigError:
            # the server has skipped and logged this import of a JWT
            continue
    for entry in account.mappings:
        for destination in entry.destinations:
            yield SubjectPassage(
                name, entry.source.encode(), name, _pattern_of(destination.subject)
            )


def _pattern_of(destination: str) -> bytes:
    """A pattern that covers the results of a mapping, whose functions may make several tokens."""
    tokens: list[bytes] = []
    for token in destination.encode().split(b"."):
        if b"{{" in token or (token.startswith(b"$") and token[1:].isdigit()):
            return b".".join([*tokens, b">"])
        tokens.append(token)
    return b".".join(tokens)


def leading_subjects(
    stamped: Iterable[bytes], passages: Iterable[SubjectPassage]
) -> dict[str, set[bytes]]:
    """Return by account the further patterns whose messages can arrive on the stamped ones.

    If only a part of a renaming passage leads there, all of it counts.
    """
    into: dict[str, list[SubjectPassage]] = {}
    for passage in passages:
        into.setdefault(passage.to_account, []).append(passage)
    stamped = tuple(stamped)
    found: dict[str, set[bytes]] = {}
    waiting = [(account, pattern) for account in into for pattern in stamped]
    seen = set(waiting)
    while waiting:
        account, pattern = waiting.pop()
        for each in into.get(account, ()):
            if not overlaps(each.to_subject, pattern):
                continue
            source = pattern if each.subject == each.to_subject else each.subject
            # The editor gets a client's subject after the mappings, so these add none.
            if each.account != account and not any(is_subset(source, s) for s in stamped):
                found.setdefault(each.account, set()).add(source)
            if (each.account, source) not in seen:
                seen.add((each.account, source))
                waiting.append((each.account, source))
    return found
