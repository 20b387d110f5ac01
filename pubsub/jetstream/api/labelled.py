"""Takes the labelled requests of restricted users (:mod:`pubsub.grants.labels`).

Labelled pulls, acknowledgements, flow control replies and direct gets travel as API requests, too.
So they reach only the leader of a stream, and wait during a handover. After their check they are
*relayed* to the code that has the subscriptions for other users, and that code answers them.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.task import deferLater
from twisted.logger import Logger

from pubsub.grants.labels import REPLY, USER, original_subject, read_label
from pubsub.grants.publishing import CODE, ERR_CODE, refusal
from pubsub.grants.requests import RELAYED, Rule, admit, classify
from pubsub.grants.rights import NotGranted
from pubsub.jetstream import errors
from pubsub.jetstream.api.requests import ApiRequest, Audit, Row
from pubsub.jetstream.api.restriction import RequestRestriction
from pubsub.jetstream.consumers.config import ACK_FLOW_CONTROL, ACK_NONE
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.direct import GetRefused, read_get
from pubsub.router.subjects import is_publishable
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pubsub.steps import Steps

__all__ = ["find_relay", "report", "restrict"]

_DENIED = errors.Problem(ERR_CODE, CODE, "{}")
#: Seconds that an imported request waits for its reply subscription, which takes another route.
_INTEREST = 0.1

_log = Logger()


def restrict(request: ApiRequest) -> None:
    """Give a labelled request its restriction, which its handler applies.

    :raises NotGranted: the subject rules the request out.
    """
    grants = read_label(request.headers)
    admitted = admit(grants, original_subject(request.message.subject))
    request.restriction = RequestRestriction(grants, admitted)


def report(request: ApiRequest, denied: NotGranted) -> ApiError:
    """Count and log a denial; return the error for the answer."""
    account = request.account
    account.denied += 1
    if account.faults.admits((account.name, NotGranted)):
        _log.warn(
            "Request of {user} in account {account}: {reason}",
            user=_describe_user(request),
            account=account.name,
            reason=str(denied),
        )
    return ApiError(_DENIED, denied)


def _describe_user(request: ApiRequest) -> str:
    """Only the user's own server knows its name. The login of a leaf node is not that name."""
    if name := get_header(request.headers, USER):
        return f"user {name[:1024].decode(errors='replace')}"
    client = request.describe_requester()
    if client.get("kind") == "Client" and client.get("user"):
        return f"user {client['user']!r}"
    try:
        return f"the user with the owner id {read_label(request.headers).owner[:64]!r}"
    except NotGranted:
        return "an unknown user"


def find_relay(subject: bytes) -> tuple[Row, Sequence[str]] | None:
    """Return the row and the names for the original subject of a message that is relayed."""
    rule, stream, consumer, _ = classify(subject)
    names = stream.decode(errors="replace"), consumer.decode(errors="replace")
    row = _ACK_ROW if rule in (Rule.ACK, Rule.FLOW_CONTROL) else _ROW
    return (row, names) if rule in RELAYED else None


def _relay(request: ApiRequest, has_waited: bool = False) -> Steps[Any]:
    restriction, account, hosted = request.restriction, request.account, request.stream()
    assert restriction is not None, "only labelled subjects have this row"
    subject, reply = original_subject(request.message.subject), request.message.reply
    if reply and request.outlet is not account.client:
        if request.describe_requester().get("svc"):
            # The inbox is in the importing account, which no answer from here would reach.
            raise NotGranted("through an import, this needs JetStream on the user's server")
        # The system account would return only one answer, and no ack subject.
        reply = get_header(request.headers, REPLY) or b""
        if not (reply.startswith(restriction.grants.inbox) and is_publishable(reply)):
            raise NotGranted("the reply subject is no inbox of the user")
        if not has_waited and not account.client.has_interest(reply):
            again = hosted.stream.context.work.run_request
            return deferLater(account.clock, _INTEREST, again, _relay, request, True)
    try:
        if restriction.rule is Rule.DIRECT_GET:
            yield from _get(request, restriction, reply)
        else:
            yield from request.follow_grants()
            yield from _to_consumer(request, restriction.rule, subject, reply) or ()
    except NotGranted as denied:
        report(request, denied)
        headers = refusal(subject, denied)[0]
    except GetRefused as refused:
        headers = refused.headers
    else:
        return None
    if reply:
        account.client.publish(reply, b"", headers=headers)
    return None


def _get(request: ApiRequest, restriction: RequestRestriction, reply: bytes) -> Steps[None]:
    if not request.stream().stream.config.allow_direct:
        raise ApiError(errors.BAD_REQUEST)
    body = yield from read_get(restriction.rest.decode(errors="replace"), request.payload)
    restriction.check_fields(body)
    narrowed = restriction.get(body, partial(_check_result, request, restriction))
    request.stream().answer_get(narrowed, reply)


def _check_result(request: ApiRequest, restriction: RequestRestriction, subject: bytes) -> None:
    try:
        restriction.check_message(subject)
    except NotGranted as denied:
        raise GetRefused(CODE, report(request, denied).text) from None


def _to_consumer(
    request: ApiRequest, rule: Rule, subject: bytes, reply: bytes
) -> Steps[None] | None:
    consumer = request.consumer()
    if rule is Rule.PULL:
        consumer.pull_requested(reply, request.payload, b"")
        return None
    if rule is Rule.FLOW_CONTROL:
        return consumer.flow_controlled(subject, b"")
    takes_acks = consumer.config.ack_policy not in (ACK_NONE, ACK_FLOW_CONTROL)
    if not (takes_acks and subject.startswith(consumer.answers.acks)):
        raise ApiError(errors.CONSUMER_NOT_FOUND)
    return consumer.acknowledged(subject, reply, request.payload, b"")


_ROW = Row("", "relay", _relay, is_relayed=True, audit=Audit.NONE)
_ACK_ROW = replace(_ROW, is_urgent=True)
