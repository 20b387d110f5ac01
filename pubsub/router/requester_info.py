"""``Nats-Request-Info``: the header that describes the requester to an imported service.

(nats-server: ``setHeader`` in ``client.go``.)
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable

from pubsub.router.on_behalf import is_marked, with_mark
from pubsub.wire.gojson import go_json
from pubsub.wire.headers import get_header

__all__ = ["describe_requester", "read_requester", "with_reply", "with_requester_info"]

_FIRST_LINE = b"NATS/1.0"
_BLANK_LINES = (b"\n\r\n", b"\n\n")
#: In any spelling, since some clients ignore the case of headers, and a requester must not be able
#: to set this header itself.
_NAME = b"nats-request-info"
_SAME = re.compile(rb"\s*nats-request-info\s*:", re.IGNORECASE)
#: A requester that sends this name more often loses its own headers. Each takes a microsecond.
_MOST = 100
#: The longest description that is read: room for a large JWT, and a millisecond to parse.
_LONGEST = 65536

#: The fields for the location of the requester, in nats-server's order. Without ``share`` they are
#: at the end.
_PLACE = ("server", "cluster", "alts")


def describe_requester(
    describe: Callable[[bool], bytes], detailed: bool, located: bool, service: str
) -> bytes:
    """The description of the requester for a service, as JSON, or ``b""``.

    :param describe: ``ILinkHandler.request_info``.
    :param located: include the requester's server and cluster, even if ``detailed`` is false.
    :param service: the account whose service forwards the request to another one; ``""`` for the
        first service. (nats-server: ``processServiceImport``, ``addServerAndClusterInfo``.)
    """
    description = describe(detailed)
    if not description or not (located or service):
        return description
    info: dict[str, object] = {}
    for name, value in json.loads(description).items():
        info[name] = value
        if name == "acc" and service:
            info["svc"] = service
    if service:
        info.setdefault("svc", service)
    if located and not detailed:
        known = json.loads(describe(True))
        info |= {name: known[name] for name in _PLACE if name in known}
    return go_json(info)


def with_reply(info: bytes, reply: bytes) -> bytes:
    """A description with the requester's own reply subject, which the import replaces.

    That of a fast batch has its instructions. That of a pull request lets the consumer's server see
    when the requester has gone, if the import is on another server.
    """
    comma = b"," if len(info) > len(b"{}") else b""
    return b'%b%b"reply":%b}' % (info[:-1], comma, go_json(reply.decode(errors="replace")))


def read_requester(reply: bytes, headers: bytes) -> tuple[str, bytes] | None:
    """The account and the reply subject from :func:`with_reply`, if a message has them.

    :param reply: that of the message. A client can write the header, but not the reply of an
        import.
    """
    text = get_header(headers, b"Nats-Request-Info") if reply.startswith(b"_R_.") else None
    if text is None or len(text) > _LONGEST or b'"reply"' not in text:
        return None
    try:
        info = json.loads(text)
        account, own = info["acc"], info["reply"].encode()
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return None
    return (account, own) if own and isinstance(account, str) else None


def with_requester_info(headers: bytes, info: bytes) -> bytes:
    """A header block with ``Nats-Request-Info: <info>`` as its last header.

    Other headers are unchanged. Invalid parts of the block are removed: anything after a blank line
    would hide the new header from its readers. This takes some milliseconds for a megabyte.

    :param headers: a header block, or ``b""``.
    """
    ends = [headers.find(blank) for blank in _BLANK_LINES]
    end = min([end for end in ends if end >= 0], default=len(headers))
    head = _without_info(headers[:end].rstrip(b"\r\n")).rstrip(b"\r\n") or _FIRST_LINE
    return head + b"\r\nNats-Request-Info: " + info + b"\r\n\r\n"


def _without_info(block: bytes) -> bytes:
    """Remove all headers with this name."""
    names = block.lower()
    kept, start, at = [], 0, names.find(_NAME)
    if at < 0:
        return block
    if names.count(_NAME, at) > _MOST:
        return with_mark(b"") if is_marked(block) else b""
    while at >= 0:
        line = block.rfind(b"\n", 0, at) + 1
        end = block.find(b"\n", at) + 1 or len(block)
        if _SAME.match(block, line, end):
            kept.append(block[start:line])
            start = end
        at = names.find(_NAME, end)
    return b"".join([*kept, block[start:]])
