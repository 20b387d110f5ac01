"""What a call results in: an answer, or a refusal."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any, NamedTuple

from pubsub.jetstream.responses import ApiCallFailed, read_response

__all__ = ["HttpAnswer", "HttpError", "api_answer", "compact_json", "json_answer"]

#: ASCII without line breaks
compact_json = json.JSONEncoder(separators=(",", ":")).encode
#: the errors of JetStream for which HTTP has a more exact status than their code
_STATUS = {
    10054: 413,
    10097: 431,
    # a rollup that the stream does not allow
    10111: 400,
    # an expected sequence or id
    **dict.fromkeys((10063, 10070, 10071, 10164), 412),
    # too many consumers
    10026: 429,
    # no room, no peers, no leader, offline, or the same id is in flight
    **dict.fromkeys((10002, 10028, 10047, 10005, 10009, 10118, 10119, 10194, 10195, 10158), 503),
}


class HttpAnswer(NamedTuple):
    """A whole response. A browser renders no body of the default type."""

    status: int
    body: bytes = b""
    headers: Sequence[tuple[bytes, bytes]] = ()
    content_type: bytes = b"application/octet-stream"


def json_answer(value: object, status: int = 200, **headers: str) -> HttpAnswer:
    """Return an answer with JSON; ``_`` in the name of a header stands for ``-``."""
    named = [(key.replace("_", "-").encode(), text.encode()) for key, text in headers.items()]
    return HttpAnswer(status, compact_json(value).encode() + b"\n", named, b"application/json")


class HttpError(Exception):
    """A call has failed.

    :param err_code: JetStream's number of the error, 0 for others.
    """

    def __init__(self, status: int, text: str, err_code: int = 0, **headers: str) -> None:
        super().__init__(text)
        self.status, self.err_code, self._headers = status, err_code, headers

    @property
    def is_passing(self) -> bool:
        """Whether the same call may succeed later."""
        return self.status in (429, 500, 503, 504)

    def answer(self) -> HttpAnswer:
        """Return the error in the form that JetStream's API has."""
        error = {"code": self.status, "description": str(self)}
        error |= {"err_code": self.err_code} if self.err_code else {}
        headers = {**self._headers}
        if self.status == 401:
            headers["WWW_Authenticate"] = 'Basic realm="NATS", charset="UTF-8", Bearer'
        elif self.status in (429, 503):
            headers["Retry_After"] = "1"
        return json_answer({"error": error}, self.status, **headers)


def api_answer(payload: bytes, expected: str) -> dict[str, Any]:
    """Read an answer of JetStream, which has the field ``expected``. Any subscriber may send one.

    :raises HttpError: it is an error, or something else.
    """
    try:
        return read_response(payload, expected)
    except ValueError:
        raise HttpError(502, "the answer is not that of a stream") from None
    except ApiCallFailed as error:
        code, number, text = error.status, error.code, str(error)
    status = code if code in (400, 403, 404, 409, 429, 500, 503) else 502
    # 0.6.0 has one code for a hook that refuses a message, and for one that has raised an error
    if re.fullmatch("hook .* failed", text):
        status = 503
    # Load balancers take a server out of service for 503, which one user must not cause.
    elif re.match("maximum (keys|messages) per prefix exceeded", text):
        status = 429
    raise HttpError(_STATUS.get(number, status), text, number)
