"""What grants mean for a trusted user, which is not restricted."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pubsub.grants.requests import REQUESTS, Rule
from pubsub.grants.rights import CONSUME, READ, WRITE, Grants, grants_of, parse_grant
from pubsub.values.identity import Permissions

__all__ = ["unrestricted"]

#: The requests that each kind of grant can allow a restricted user.
_RULES = {
    WRITE: {*Rule} - {Rule.NEVER},
    READ: {*Rule} - {Rule.NEVER, Rule.PURGE},
    CONSUME: {
        *(Rule.ACCOUNT, Rule.STREAMS, Rule.STREAM, Rule.CONSUMERS),
        *(Rule.INFO, Rule.PULL, Rule.ACK, Rule.FLOW_CONTROL),
    },
}


def unrestricted(permissions: Permissions) -> Permissions:
    """Replace grants by ordinary permissions for the same requests, and for the replies."""
    if (grants := grants_of(permissions, ())) is None:
        return permissions
    plain = [each for each in permissions.publish_allow or () if not each.startswith("$GRANT.")]
    return replace(
        permissions,
        publish_allow=tuple(dict.fromkeys((*plain, *map(bytes.decode, _requests(grants))))),
        subscribe_allow=tuple(dict.fromkeys((*(permissions.subscribe_allow or ()), "_INBOX.>"))),
    )


def _requests(grants: Grants) -> Iterator[bytes]:
    """Clients put keys and filters into the body, so these requests open the whole stream."""
    for kind, stream, rest in filter(None, map(parse_grant, grants.entries)):
        if kind == WRITE:
            yield rest
        names = {b"S": stream, b"C": rest if kind == CONSUME else b"*"}
        for subject, rule in REQUESTS.items():
            if rule in _RULES[kind]:
                tokens = subject.encode().split(b".")
                yield b"$JS." + b".".join(names.get(each, each) for each in tokens)
