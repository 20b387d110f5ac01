"""Reads the responses of JetStream's API, for plugins and server parts that are its clients."""

from __future__ import annotations

import json
from typing import Any

from pubsub.jetstream.fields import parse_moment

__all__ = ["ApiCallFailed", "parse_moment", "read_response"]


class ApiCallFailed(Exception):
    """A call has failed. Without a response, both numbers are 0.

    :ivar code: the ``err_code`` of the response, such as 10059 for an unknown stream.
    :ivar status: its status code, as in HTTP.
    """

    def __init__(self, text: str, code: int = 0, status: int = 0) -> None:
        super().__init__(text)
        self.code, self.status = code, status


def read_response(payload: bytes, *expected: str) -> dict[str, Any]:
    """Decode a response that has the ``expected`` fields.

    :raises ApiCallFailed: the response is an error.
    :raises ValueError: it is not one of JetStream; any subscriber may send one.
    """
    try:
        response: dict[str, Any] = json.loads(payload.decode())
        if (error := response.get("error")) is not None:
            text, code = str(error.get("description", "")), int(error.get("err_code", 0))
            raise ApiCallFailed(text, code, int(error["code"]))
    except (LookupError, TypeError, AttributeError, OverflowError, RecursionError) as fault:
        raise ValueError("the response is malformed") from fault
    if missing := set(expected) - response.keys():
        raise ValueError(f"the response lacks {min(missing)}")
    return response
