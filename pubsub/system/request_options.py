"""The JSON options of a system request, and the filter for servers.

The rules are those of nats-server for its structs ``…EventOptions``: see :mod:`pubsub.wire.gojson`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

from pubsub.wire.gojson import GO_TYPES, InvalidJson, JsonObject, WrongType, as_json_object, fold
from pubsub.wire.long_json import read_payload, syntax_error

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.steps import Steps
    from pubsub.wire.info import ServerInfo

__all__ = ["FILTER_FIELDS", "RequestError", "is_for_this_server", "read_object", "read_options"]

Result = TypeVar("Result")

#: The maximum number of fields in a request, including unknown ones.
_MOST_FIELDS = 1000

#: options of every request that select servers, with their Go types
FILTER_FIELDS: Mapping[str, str] = {
    "server_name": "string",
    "cluster": "string",
    "host": "string",
    "exact_match": "bool",
    "tags": "[]string",
    "domain": "string",
}


class RequestError(ValueError):
    """An invalid request. The text is the answer."""


def read_object(data: bytes, read: Callable[[JsonObject], Result]) -> Steps[Result]:
    """Decode a JSON object from a client, in steps if it is long, and return the result of ``read``
    for it.

    :raises InvalidJson: ``data`` is not a JSON object, or has thousands of fields.
    """

    def read_value(value: object) -> Result:
        fields = as_json_object(value)
        if len(fields.members) > _MOST_FIELDS:
            raise InvalidJson(f"more than {_MOST_FIELDS} fields")
        return read(fields)

    return read_payload(data or b"null", read_value)


def read_options(data: bytes, fields: Mapping[str, str], struct: str) -> Steps[dict[str, Any]]:
    """Return the options in ``data`` that are in ``fields`` (Go type by name) or belong to the
    filter.

    :param struct: nats-server's name for them, for error texts: ``ConnzEventOptions``.
    :raises RequestError: ``data`` is not a JSON object, or contains a value of another type.
    """
    try:
        return (yield from read_object(data, lambda given: _select(given.members, fields, struct)))
    except WrongType as error:
        raise RequestError(
            f"json: cannot unmarshal {error.found} into Go value of type server.{struct}"
        ) from None
    except InvalidJson as error:
        raise RequestError((yield from syntax_error(data)) or str(error)) from None


def _select(
    members: Iterable[tuple[str, Any]], fields: Mapping[str, str], struct: str
) -> dict[str, Any]:
    known = {**FILTER_FIELDS, **fields}
    options = {}
    for key, value in members:
        name = fold(key)
        if name not in known or value is None:
            continue
        try:
            options[name] = GO_TYPES[known[name]](value)
        except WrongType as error:
            place = f"Go struct field {struct}.{key}"
            if isinstance(value, list) and known[name] == "[]string":
                wrong = (n for n, item in enumerate(value) if not isinstance(item, str | None))
                place = f"{struct}.{key}.{next(wrong)}"
            raise RequestError(
                f"json: cannot unmarshal {error.found} into {place} of type {error.expected}"
            ) from None
    return options


def is_for_this_server(request: Mapping[str, Any], info: ServerInfo, options: Options) -> bool:
    """Whether a request with that filter is for this server (``filterRequest``)."""
    exact = request.get("exact_match", False)
    for name, own in (
        ("server_name", info.server_name),
        ("host", info.host),
        ("cluster", info.cluster),
    ):
        text = request.get(name, "")
        if text and (text != own if exact else text not in own):
            return False
    if any(tag.lower() not in options.server_tags for tag in request.get("tags", ())):
        return False
    return not request.get("domain") or request["domain"] == info.domain
