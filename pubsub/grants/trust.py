"""What grants mean for a trusted user, which is not restricted."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pubsub.grants.rights import READ, WRITE, Grants, grants_of, parse_grant
from pubsub.values.identity import Permissions

__all__ = ["unrestricted"]


def unrestricted(permissions: Permissions) -> Permissions:
    """Replace grants by ordinary permissions for the same data, and for the replies."""
    if (grants := grants_of(permissions, ())) is None:
        return permissions
    plain = [each for each in permissions.publish_allow or () if not each.startswith("$GRANT.")]
    return replace(
        permissions,
        publish_allow=tuple(dict.fromkeys((*plain, *map(bytes.decode, _requests(grants))))),
        subscribe_allow=tuple(dict.fromkeys((*(permissions.subscribe_allow or ()), "_INBOX.>"))),
    )


def _requests(grants: Grants) -> Iterator[bytes]:
    """Only requests whose subject names the data: the others would open the whole stream."""
    for kind, stream, rest in filter(None, map(parse_grant, grants.entries)):
        yield b"$JS.API.STREAM.INFO.%b" % stream
        if kind == WRITE:
            yield rest
        elif kind == READ:
            yield b"$JS.API.DIRECT.GET.%b.%b" % (stream, rest)
            yield b"$JS.API.CONSUMER.CREATE.%b.*.%b" % (stream, rest)
            yield b"$JS.FC.%b.*.*" % stream
            yield b"$JS.FC.*.*.%b.*.*" % stream
        else:
            yield b"$JS.API.CONSUMER.INFO.%b.%b" % (stream, rest)
            yield b"$JS.API.CONSUMER.MSG.NEXT.%b.%b" % (stream, rest)
            yield b"$JS.ACK.%b.%b.*.*.*.*.*" % (stream, rest)
            yield b"$JS.ACK.*.*.%b.%b.*.*.*.*.>" % (stream, rest)
