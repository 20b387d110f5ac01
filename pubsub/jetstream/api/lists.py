"""Encodes the answers that list streams or consumers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.jetstream.api.requests import ApiRequest, EncodedAnswer
from pubsub.wire.gojson import go_json
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["encode_list"]

#: The number of subjects, filters, sources or metadata up to which an info is encoded at once.
_SHORT = 16


def encode_list(request: ApiRequest, fields: dict[str, Any], name: str) -> Steps[EncodedAnswer]:
    """Encode an answer in steps.

    :param name: the field with the infos. Most of them are short, and need no steps of their own.
    """
    infos = []
    for info in fields[name]:
        parts = (each for each in info["config"].values() if isinstance(each, (list, dict)))
        is_long = max(map(len, parts), default=0) > _SHORT
        infos.append(b"".join((yield from go_json_pieces(info))) if is_long else go_json(info))
        yield
    frame = yield from request.encode({**fields, name: [""]})
    # no text contains this, since its quotation marks would be escaped
    return EncodedAnswer(frame.text.replace(b'[""]', b"[%b]" % b",".join(infos), 1))
