"""Requests to the system account about accounts and users.

The subjects in the system account are ``$SYS.REQ.ACCOUNT.<account>.<type>`` and
``$SYS.REQ.USER.<account>.INFO``. Every account imports some of these services automatically, as
``$SYS.REQ.ACCOUNT.PING.CONNZ`` and ``$SYS.REQ.USER.INFO``, and can only request information about
itself. (nats-server: ``events.go``, ``registerSystemImports``.)
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from pubsub.state.interfaces import IServerState, PageRequest
from pubsub.steps import Steps, result_of
from pubsub.system.advisories import permissions_block
from pubsub.system.request_options import read_object
from pubsub.system.requests import SkipRequest, ZRequests
from pubsub.system.subscriber_counts import SubscriberCounts, count_subscribers
from pubsub.wire.gojson import InvalidJson, go_json, omit_empty
from pubsub.wire.gotime import nanoseconds, rfc3339
from pubsub.wire.headers import get_header
from pubsub.wire.long_json import LONG

if TYPE_CHECKING:
    from pubsub.client.protocol import ClientProtocol
    from pubsub.interfaces import InternalMessage
    from pubsub.system.account_figures import AccountFigures
    from pubsub.system.events import SystemEvents

__all__ = ["AccountRequests", "find_requester", "user_details"]

#: position of the account in ``$SYS.REQ.ACCOUNT.<account>.<type>``
_ACCOUNT_TOKEN = 3
_STATZ_FIELDS: Mapping[str, str] = {"accounts": "[]string", "include_unused": "bool"}


class AccountRequests:
    """Answers requests about accounts and users.

    :param pages: the monitoring pages, of which SUBSZ, CONNZ, LEAFZ, JSZ and ACCOUNTZ can show one
        account.
    :param state: the server, whose clients may be connected to several workers.
    """

    def __init__(
        self,
        requests: ZRequests,
        events: SystemEvents,
        figures: AccountFigures,
        pages: Mapping[str, PageRequest],
        state: IServerState,
    ) -> None:
        self._requests = requests
        self._events = events
        self._figures = figures
        self._pages = pages
        self._state = state
        self._counts = SubscriberCounts(requests.bus)

    def start(self) -> None:
        """Subscribe to the requests."""
        client = self._requests.bus.client
        shown: dict[str, tuple[str, dict[str, Any]]] = {
            # by page: the option for the account, and fixed options
            "SUBSZ": ("account", {"subscriptions": True}),
            "CONNZ": ("acc", {}),
            "LEAFZ": ("account", {}),
            "JSZ": ("account", {"of_account": True}),
        }
        for name, (key, more) in shown.items():
            if name in self._pages:
                subject = f"$SYS.REQ.ACCOUNT.*.{name}".encode()
                client.subscribe(subject, self._page(self._pages[name], key, more))
        client.subscribe(b"$SYS.REQ.ACCOUNT.*.INFO", self._info_requested)
        client.subscribe(b"$SYS.REQ.ACCOUNT.*.STATZ", self._statz_requested)
        client.subscribe(b"$SYS.REQ.ACCOUNT.PING.STATZ", self._all_statz_requested)
        client.subscribe(
            b"$SYS.REQ.USER.*.INFO",
            lambda message: self._requests.begin(message, self._user_info_requested(message)),
        )
        for subject, answer in {
            b"$SYS.REQ.ACCOUNT.*.CONNS": self._connections_requested,
            b"$SYS.REQ.ACCOUNT.NSUBS": self._subscribers_requested,
            b"$SYS.DEBUG.SUBSCRIBERS": self._debug_subscribers,
        }.items():
            client.subscribe(subject, partial(self._begin, answer))

    def _begin(
        self, answer: Callable[[InternalMessage], Steps[None]], message: InternalMessage
    ) -> None:
        self._requests.begin(message, answer(message), has_envelope=False)

    def stop(self) -> None:
        """Stop waiting for answers of other servers."""
        self._counts.stop()

    # about an account

    def _page(
        self, page: PageRequest, key: str, more: Mapping[str, Any]
    ) -> Callable[[InternalMessage], None]:
        def answer(message: InternalMessage) -> None:
            account = _account(message)
            self._requests.answer(
                message,
                page.struct,
                page.fields,
                lambda request: page.answer({**request, **more, key: account}),
            )

        return answer

    def _info_requested(self, message: InternalMessage) -> None:
        answer, account = self._pages["ACCOUNTZ"].answer, _account(message)

        def detail(request: Mapping[str, Any]) -> Steps[Any]:
            page = yield from result_of(answer({"account": account}))
            return page["account_detail"]

        self._requests.answer(message, "AccInfoEventOptions", {}, detail)

    def _statz_requested(self, message: InternalMessage) -> None:
        account = _account(message)
        if account == "PING":
            return
        self._answer_statz(message, [account])

    def _all_statz_requested(self, message: InternalMessage) -> None:
        self._answer_statz(message, None)

    def _answer_statz(self, message: InternalMessage, names: list[str] | None) -> None:
        def statz(request: Mapping[str, Any]) -> Steps[dict[str, Any]]:
            unused = request.get("include_unused", False)
            found = yield from self._state.account_statz(names or request.get("accounts"), unused)
            if not found and not unused:
                raise SkipRequest
            bus = self._requests.bus
            return {
                "server_id": bus.server.server_id,
                "now": rfc3339(bus.now()),
                "account_statz": found,
            }

        struct = "AccountStatzEventOptions"
        self._requests.answer(message, struct, _STATZ_FIELDS, statz)

    def _connections_requested(self, message: InternalMessage) -> Steps[None]:
        """Answer ``CONNS``, which has no envelope; a server without clients in the account does not
        answer.
        """
        account, bus = _account(message), self._requests.bus
        request = yield from _json_object(message.payload)
        if request is None or request.get("acc", account) != account or not message.reply:
            return
        if bus.server.accounts.connections(account):
            bus.answer(message.reply, go_json(self._events.connections_event(account)))

    # about subscribers

    def _subscribers_requested(self, message: InternalMessage) -> Steps[None]:
        """Answer ``NSUBS``, by which another server requests the number of subscribers on this
        one."""
        request = (yield from _json_object(message.payload)) or {}
        account, subject, queue = (request.get(name, "") for name in ("acc", "subject", "queue"))
        if not all(isinstance(value, str) for value in (account, subject, queue)):
            return
        bus = self._requests.bus
        if not message.reply or not bus.server.accounts.connections(account):
            return
        try:
            group = base64.b64decode(queue, validate=True)
        except binascii.Error, ValueError:
            return
        yield from self._count(
            account,
            subject.encode("utf-8", "replace"),
            group,
            lambda number: bus.answer(message.reply, b"%d" % number),
        )

    def _debug_subscribers(self, message: InternalMessage) -> Steps[None]:
        """Answer with the number of subscribers of a subject (and queue group) in the requester's
        account."""
        bus = self._requests.bus
        info = yield from _request_info(message)
        if not message.reply or info is None:
            return
        if _text(info, "server") not in ("", bus.server.server_name):
            # A new gateway forwards all messages, but only the server that received the request
            # answers.
            return
        account = _text(info, "svc") or _text(info, "acc") or bus.account
        subject, queue = [*message.payload.strip().split(b" "), b""][:2]
        yield from self._count(
            account,
            subject,
            queue,
            # the other workers have been asked already
            lambda own: (
                bus.answer(message.reply, b"%d" % own)
                if self._state.workers is not None
                else self._counts.answer(message.reply, account, subject, queue, own)
            ),
        )

    def _count(
        self, account: str, subject: bytes, queue: bytes, then: Callable[[int], None]
    ) -> Steps[None]:
        """Call ``then`` with the number of subscribers on this server. There is no answer for a
        subject that is too long for subscriptions."""
        if len(subject) > LONG:
            return
        # the search must not run within the router's delivery
        yield
        then((yield from self._subscribers(account, subject, queue)))

    def _subscribers(self, account: str, subject: bytes, queue: bytes) -> Steps[int]:
        workers = self._state.workers
        if workers is not None:
            texts = (each.decode("utf-8", "surrogateescape") for each in (subject, queue))
            return workers.combine("count_subscribers", account, *texts)
        router, clients = self._requests.bus.server.router, self._requests.context.registry.open
        return count_subscribers(router, clients, account, subject, queue)

    # about users

    def _user_info_requested(self, message: InternalMessage) -> Steps[None]:
        """Answer with the user, account and permissions of the requester."""
        if not message.reply:
            return
        info = yield from _request_info(message)
        if info is None:
            self._requests.respond(message, {"error": {"code": 400}})
            return
        client, workers = self._requester(info), self._state.workers
        if client is not None:
            details = user_details(client, self._requests.bus.now())
        elif workers is not None:
            cid, account = info.get("id", 0), _text(info, "acc")
            details = yield from workers.combine("user_details", cid, account)
        else:
            details = {}
        self._requests.respond(message, {"data": {**self._user_info(info), **details}})

    def _user_info(self, info: Mapping[str, Any]) -> dict[str, Any]:
        account = _text(info, "acc")
        shown: dict[str, Any] = {"user": _text(info, "user"), "account": account}
        if account:
            shown["account_name"] = self._figures.name_tag(account)
        return {**shown, **omit_empty(user_name=_text(info, "name_tag"))}

    def _requester(self, info: Mapping[str, Any]) -> ClientProtocol | None:
        """Return the client of this process that sent the request."""
        clients = self._requests.context.registry.open
        return find_requester(clients, info.get("id", 0), _text(info, "acc"))


def find_requester(
    clients: Mapping[int, ClientProtocol], cid: object, account: str
) -> ClientProtocol | None:
    """Return the client with this id, if it is in this account."""
    client = clients.get(cid) if isinstance(cid, int) else None
    return client if client is not None and client.identity.account == account else None


def user_details(client: ClientProtocol, now: float) -> dict[str, Any]:
    """Return the permissions of a client, and when they expire.

    :param now: epoch seconds.
    """
    shown: dict[str, Any] = {}
    permissions, expires = client.permissions(), client.identity.expires
    if permissions is not None:
        shown["permissions"] = permissions_block(permissions)
    if expires:
        shown.update(omit_empty(expires=nanoseconds(int(expires - now))))
    return shown


def _account(message: InternalMessage) -> str:
    return message.subject.split(b".")[_ACCOUNT_TOKEN].decode("utf-8", "surrogateescape")


def _json_object(data: bytes) -> Steps[Mapping[str, Any] | None]:
    """Return the fields of a JSON object; ``{}`` if it is empty, ``None`` if it is malformed."""
    try:
        return (yield from read_object(data, lambda given: given.fields))
    except InvalidJson:
        return None


def _request_info(message: InternalMessage) -> Steps[Mapping[str, Any] | None]:
    """Return the description of the requester from ``Nats-Request-Info``; ``{}`` without this
    header."""
    return _json_object(get_header(message.headers, b"Nats-Request-Info") or b"")


def _text(info: Mapping[str, Any], name: str) -> str:
    """Return a field as text, since users of the system account can send any value."""
    value = info.get(name, "")
    return value if isinstance(value, str) else ""
