"""``mqtt`` in ``/varz``, and ``/mqttz``: the sessions whose store runs on this server."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import filterfalse, islice
from typing import TYPE_CHECKING, Any, cast

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.goformat import number
from pubsub.steps import awaited, collect
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import nanoseconds, rfc3339

if TYPE_CHECKING:
    from pubsub.mqtt.store.service import SessionService
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["account_figures", "delete_session", "mqtt_block", "mqttz", "session_service"]

#: the sessions of each account on a page, as for ``/connz``
_LIMIT = 1024


def mqtt_block(state: IServerState) -> dict[str, Any]:
    """Return the block of ``/varz`` (``MQTTOptsVarz``), which is empty without a listener."""
    options, listener = state.options.mqtt, state.mqtt
    if listener is None:
        return {}
    tls = options.tls
    return omit_empty(
        host=options.host,
        port=listener.port,
        no_auth_user=options.no_auth_user,
        auth_timeout=number(options.timeout),
        tls_map=tls is not None and tls.verify_and_map,
        tls_timeout=number(tls.timeout) if tls is not None else 2,
        tls_pinned_certs=sorted(tls.pinned_certs) if tls is not None else [],
        js_domain=options.js_domain,
        ack_wait=nanoseconds(options.ack_wait),
        max_ack_pending=options.max_ack_pending,
        tls_ocsp_peer_verify=tls is not None and tls.ocsp_peer is not None,
        tls_cert_not_after=rfc3339(listener.tls_not_after) if listener.tls_not_after else "",
    )


def session_service(state: IServerState, name: str) -> SessionService | None:
    """The session store of an account, if it runs on this server."""
    account = state.jetstream.accounts.get(name) if state.jetstream is not None else None
    hosted = account.streams.get("$MQTT_state") if account is not None else None
    return cast("SessionService | None", hosted and hosted.service)


def account_figures(state: IServerState) -> Iterator[dict[str, Any]]:
    """The numbers of each account that has one of the streams of MQTT on this server."""
    accounts = state.jetstream.accounts if state.jetstream is not None else {}
    for name, account in sorted(each for each in accounts.items() if each[1].serviced):
        service, retained = session_service(state, name), account.streams.get("$MQTT_rmsgs")
        figures = service.figures() if service is not None else {}
        if retained is not None:
            figures["retained"] = retained.stream.store.messages
        if figures:
            yield {"account": name, **figures}


def mqttz(
    state: IServerState,
    account: str = "",
    client_id: str = "",
    sessions: bool = False,
    offset: int = 0,
    limit: int = 0,
) -> Steps[dict[str, Any]]:
    """The page. With ``sessions`` it lists the persistent ones, with ``client_id`` that one."""
    found = yield from collect(account_figures(state))
    shown = [each for each in found if account in ("", each["account"])]
    for figures in shown if sessions or client_id else ():
        service = session_service(state, figures["account"])
        if service is None or service.state is None:
            continue
        from pubsub.mqtt.store.describe import describe_session

        if client_id:
            chosen = [service.state.sessions.get(client_id.encode(errors="replace"))]
        else:
            named, count = service.state.named.values(), service.state.persistent
            listed = filterfalse(service.state.members.__contains__, named)
            first = min(max(offset, 0), count)
            chosen = [*islice(listed, first, first + min(limit if limit > 0 else _LIMIT, count))]
        figures["session_list"] = yield from collect(map(describe_session, filter(None, chosen)))
    return {
        "server_id": state.info.server_id,
        "now": rfc3339(state.now()),
        "accounts": shown,
        **omit_empty(unavailable=dict(state.mqtt.unavailable()) if state.mqtt is not None else {}),
    }


def delete_session(state: IServerState, account: str, client_id: str) -> Steps[dict[str, bool]]:
    """Delete a session with its messages, and close its client.

    :raises BadMonitorQuery: this server does not have it, or the commit has failed.
    """
    service = session_service(state, account)
    committed = service.delete(client_id.encode(errors="replace")) if service else None
    if committed is None:
        raise BadMonitorQuery("this server stores no such session")
    if error := (yield from awaited(committed.addErrback(lambda failure: repr(failure.value)))):
        raise BadMonitorQuery(f"the session may not be deleted: {error}")
    return {"deleted": True}
