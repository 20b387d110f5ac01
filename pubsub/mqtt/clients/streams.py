"""Finds the two streams of MQTT in an account, and creates them for its first client."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.responses import ApiCallFailed, read_response
from pubsub.mqtt import names

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.mqtt.publisher import Publisher

__all__ = ["locate"]

_log = Logger()

_MOST_REPLICAS = 3
#: too few servers, or no limits of the account for so many replicas
_NO_PLACE = (errors.CLUSTER_NO_PEERS.number, errors.NO_LIMITS.number)

_CONFIGS: dict[str, dict[str, Any]] = {
    names.RETAINED_STREAM: {
        "description": "Retained MQTT messages",
        "subjects": [names.RETAINED.decode() + ">"],
        "max_msgs_per_subject": 1,
        "allow_direct": True,
        # a client's Nats-Msg-Id is for its own streams; 100 ms is the least
        "duplicate_window": 100_000_000,
    },
    names.STATE_STREAM: {
        "description": "MQTT sessions and their messages",
        "subjects": ["$MQTT.state"],
        "deny_delete": True,
        "deny_purge": True,
    },
}


async def _create(
    create: Callable[[int], Awaitable[dict[str, Any]]],
    options: Options,
    stream: str,
    is_own: bool,
    is_overdue: bool,
) -> dict[str, Any]:
    """Create a stream with ``stream_replicas``, or with as many as there are places, up to three.

    Only JetStream knows that number: ``routes`` may be one name for all servers, or name some
    without JetStream.
    """
    if options.mqtt.stream_replicas > 0:
        return await create(options.mqtt.stream_replicas)
    is_single = is_own and options.jetstream.enabled and not options.cluster.port
    replicas = expected = options.mqtt_replicas
    if not is_single or expected > 1:
        replicas = _MOST_REPLICAS
    while True:
        try:
            info = await create(replicas)
        except ApiCallFailed as error:
            # a new cluster gets some time for the servers that ``routes`` names
            may_be_fewer = error.code in _NO_PLACE and (is_overdue or replicas > expected)
            if replicas > 1 and error.code == errors.STREAM_REPLICAS_NOT_SUPPORTED.number:
                replicas = 1
            elif replicas > 1 and may_be_fewer:
                replicas -= 1
            else:
                raise
            continue
        if replicas < _MOST_REPLICAS and (expected > 1 or options.cluster.port):
            text = "Stream {name} has {replicas} of 3 replicas: JetStream has no place for more"
            _log.warn(text, name=stream, replicas=replicas)
        return info


async def locate(
    publisher: Publisher, options: Options, stream: str, is_overdue: bool = False
) -> tuple[bytes, str]:
    """Return the subject for requests to the service of a stream, and its domain.

    :param is_overdue: clients have waited for ``js_api_timeout`` already.
    :raises ApiCallFailed: JetStream does not answer, or cannot create the stream.
    """
    domain = options.default_js_domain.get(publisher.link.account) or options.mqtt.js_domain
    is_own = not domain or (options.jetstream.enabled and domain == options.jetstream.domain)
    api = "$JS.API" if is_own else f"$JS.{domain}.API"

    async def request(verb: str, replicas: int = 0) -> dict[str, Any]:
        config = {"name": stream, "num_replicas": replicas, **_CONFIGS[stream]}
        subject, body = f"{api}.STREAM.{verb}.{stream}", json.dumps(config) if replicas else ""
        answer = await publisher.call(subject.encode(), body.encode(), options.mqtt.js_api_timeout)
        try:
            return read_response(answer, "created")
        except ApiCallFailed as error:
            raise ApiCallFailed(f"{stream}: {error}", error.code, error.status) from None
        except ValueError:
            raise ApiCallFailed(f"JetStream does not answer on {api}") from None

    try:
        info = await request("INFO")
    except ApiCallFailed as missing:
        if missing.code != errors.STREAM_NOT_FOUND.number:
            raise
        info = await _create(partial(request, "CREATE"), options, stream, is_own, is_overdue)
    domain = str(info.get("domain", ""))
    return names.address(domain, stream, str(info["created"])), domain
