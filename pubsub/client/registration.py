"""A client with an identity, which is registered in an account.

A limit can have three values, those of the user, the account and the server. The lowest one
applies; -1 means no limit (nats-server: ``applyAccountLimits``). The current default permissions of
the account apply to a user without permissions.
"""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, TypeVar, cast

from twisted.internet.protocol import connectionDone
from twisted.logger import LogLevel
from zope.interface import implementer

from pubsub.auth.permissions import Predicates, client_predicates, hidden_from_streams
from pubsub.client.context import ClientContext, link_options
from pubsub.client.deny_filter import DenyFilter
from pubsub.client.describe import (
    ConnectionFacts,
    client_info,
    credentials_text,
    fault_line,
    software,
    user_label,
)
from pubsub.client.limits import connection_limits
from pubsub.client.registry import KEPT_SUBSCRIPTIONS, Registry
from pubsub.connection.base import Connection
from pubsub.connection.info import NO_COUNTERS, ConnectionInfo
from pubsub.connection.request_info import brief_info, detailed_info
from pubsub.errors import (
    AuthorizationViolation,
    ClientFault,
    ClosedState,
    MaximumConnectionsExceeded,
    MaximumSubscriptionsExceeded,
    MaximumUserConnectionsExceeded,
    go_quote,
    quoted,
)
from pubsub.grants.logins import permissions_fault, wide_subscription
from pubsub.grants.rights import is_restricted
from pubsub.interfaces import ANONYMOUS, GLOBAL_ACCOUNT, IAccountMember, Identity, Permissions
from pubsub.router.subjects import has_wildcard
from pubsub.steps import Steps
from pubsub.values.connection_type import ConnectionType
from pubsub.values.jetstream import WITHHELD
from pubsub.wire.connect import DEFAULT_CONNECT, ConnectOptions

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.client.guard import PublishGuard
    from pubsub.client.login_notices import LoginNotices
    from pubsub.client.restriction import Restriction
    from pubsub.interfaces import ILink, SubscriptionInfo
    from pubsub.steps import Steps
    from pubsub.values.accounts import AccountOptions, UserOptions

__all__ = ["RegisteredClient"]

Description = TypeVar("Description")

#: subscriptions that are checked in one step, which takes less than a millisecond
_CHECKED = 64
#: A removal, with its error for the client, takes as long as so many checks.
_REMOVAL = 7
#: the identity of a client before authentication
_UNIDENTIFIED = Identity()
#: Seconds between two log lines about the messages that grants withhold from one connection.
_WITHHELD_INTERVAL = 60.0
_MQTT = (ConnectionType.MQTT, ConnectionType.MQTT_WS)


@implementer(IAccountMember)
class RegisteredClient(Connection):
    """A client with an identity.

    :ivar connect: the fields of CONNECT; the defaults before it.
    :ivar identity: the authenticated identity; an empty one before CONNECT.
    :ivar guard: that of a user whose permissions streams could bypass, else ``None``.
    :ivar restriction: that of a user with grants, else ``None``.
    """

    __slots__ = (
        "_applied",
        "_deny_filter",
        "_withheld_logged",
        "announced",
        "authenticating",
        "connect",
        "connection_type",
        "guard",
        "identity",
        "last_connect",
        "listed",
        "login_notices",
        "named",
        "restriction",
        "tls_first",
    )

    context: ClientContext
    table: Registry
    #: whether the deny list applies to all messages, whatever the client subscribes to
    always_denies = False

    def __init__(
        self, context: ClientContext, connection_type: ConnectionType = ConnectionType.STANDARD
    ) -> None:
        super().__init__(context, context.registry)
        self.connection_type = connection_type
        self.connect: ConnectOptions = DEFAULT_CONNECT
        self.identity: Identity = _UNIDENTIFIED
        #: the permissions that the link has
        self._applied: Permissions | None = None
        self._deny_filter: DenyFilter | None = None
        self.restriction: Restriction | None = None
        self.guard: PublishGuard | None = None
        self.login_notices: LoginNotices | None = None
        #: when a message that grants have withheld was last logged
        self._withheld_logged: float | None = None
        self.last_connect = 0.0
        self.tls_first = False
        #: CONNECT was accepted: names in log lines can be trusted
        self.named = False
        #: the user, if the configuration or a program has defined it; the client is closed when
        #: that user is removed
        self.listed: UserOptions | None = None
        #: the observer was notified that the client is connected
        self.announced = False
        self.authenticating: Deferred[Any] | None = None

    # identity

    def apply_identity(self, identity: Identity) -> ClientFault | None:
        """Set the identity, and register the client in its account.

        :returns: the error if the account is missing, full or expired, or the user has too many
            connections; otherwise ``None``.
        """
        context, link = self.context, self.link
        assert link is not None
        if identity is self.identity and self.permissions() is None:
            # The client has been in that account from the start, and has no permissions that could
            # change. But CONNECT may have changed the description for services.
            link.forget_request_info()
            return None
        if context.options.max_connections_per_user > 0 and not self._admit_user(identity):
            return MaximumUserConnectionsExceeded()
        fault = context.accounts.register(self, identity)
        if fault is not None:
            return fault
        if link.account != identity.account:
            link.account = identity.account
        self._use_identity(link, identity)
        self._set_permissions(link)
        restriction = self._new_restriction()
        self._restrict(restriction)
        self._stop_notices()
        if restriction is not None and self.connection_type not in _MQTT:
            self.login_notices = restriction.announce(self)
        return None

    def _admit_user(self, identity: Identity) -> bool:
        limit, users = self.context.options.max_connections_per_user, self.table.user_connections
        client_id = self.client_id if self.connection_type in _MQTT else ""
        while True:
            # A closed client would never release its place.
            if self.closed_state is not None or users.admit(self.cid, identity, client_id, limit):
                return True
            if not users.close_idle(identity):
                break
        user = f"User {quoted(identity.user[:256])} of account {quoted(identity.account)}"
        text = f"{user} has reached max_connections_per_user ({limit})"
        self.table.rejections.report("max_connections_per_user", text, identity.account)
        return False

    def set_idle(self, on_close: Callable[[], object] | None) -> None:
        """Give way if the user reaches ``max_connections_per_user``, for a peer that can log in
        again unnoticed.

        :param on_close: called before the client is closed for that; ``None`` if it is busy again.
        """
        users = self.table.user_connections
        if on_close is None:
            users.mark_busy(self.cid)
        elif self.closed_state is None:
            users.mark_idle(self.cid, self.identity, partial(self._give_way, on_close))

    def _give_way(self, on_close: Callable[[], object]) -> None:
        on_close()
        self.close(ClosedState.CLIENT_CLOSED)

    def check_user_limit(self) -> None:
        """Apply ``max_connections_per_user`` after a change of the limit or of the user."""
        if not self._admit_user(self.identity):
            # After a text that it does not know, nats.go would not try another server.
            self.fault(MaximumConnectionsExceeded("max_connections_per_user exceeded"))

    def _stop_notices(self) -> None:
        if self.login_notices is not None:
            self.login_notices.stop()

    def _new_restriction(self) -> Restriction | None:
        permissions, identity = self.permissions(), self.identity
        if permissions is None or not is_restricted(permissions):
            return None
        # imported here, because most servers have no user with grants
        from pubsub.client.restriction import shared_restriction

        # The check of the configuration sees neither other sources of users nor the sum of roles.
        warned = self.table.warned_accounts
        if identity.account not in warned and (wide := wide_subscription(permissions)):
            warned.add(identity.account)
            self.log(
                LogLevel.warn,
                f"User {quoted(identity.user)} may subscribe to {quoted(wide)}, which is not "
                "limited by grants: begin that permission with a literal token",
            )
        # The account refuses a login that has grants but no owner.
        login = identity.account, *(identity.owner or ())
        return shared_restriction(permissions, login, self.connection_type in _MQTT)

    def _restrict(self, restriction: Restriction | None) -> None:
        if restriction is not self.restriction:
            self.restriction = restriction
            cast("ILink", self.link).restrict(restriction)

    def reapply_identity(self, identity: Identity) -> None:
        """Replace the identity by one of the same account, with other permissions and limits."""
        link = self.link
        assert link is not None
        is_other_user = identity.owner != self.identity.owner
        self._use_identity(link, identity)
        self.update_permissions()
        self.apply_options()
        if is_other_user:
            self.check_user_limit()

    def _use_identity(self, link: ILink, identity: Identity) -> None:
        self.identity = identity
        self.listed = self.context.users.entry_of(identity)
        self.expire_at(identity.expires)
        link.forget_request_info()

    def reset_identity(self) -> None:
        """Remove the identity and the subscriptions (at a second CONNECT)."""
        link = self.link
        assert link is not None
        link.clear_subscriptions()
        link.set_permissions(None, None, None)
        self._restrict(None)
        self._set_guard(link, None)
        self._stop_notices()
        self._deny_filter = self._applied = self.listed = None
        self.context.accounts.unregister(self)
        self.identity = _UNIDENTIFIED
        if link.account != GLOBAL_ACCOUNT:
            link.account = GLOBAL_ACCOUNT
        link.forget_request_info()

    @property
    def is_authenticated(self) -> bool:
        """Whether an authenticator has given the client an identity of its own."""
        return self.identity is not _UNIDENTIFIED and self.identity is not ANONYMOUS

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Release the link, which refers to this client."""
        super().connectionLost(reason)
        self._deny_filter = None

    def refused(self, fault: AuthorizationViolation) -> None:
        """Notify the observer."""
        observer = self.context.observer
        if observer is not None:
            observer.client_refused(self, fault)

    # limits and permissions

    def account_changed(self, account: AccountOptions) -> None:
        """Apply the limits and default permissions of the account (IAccountMember)."""
        if self.link is not None and self.closed_state is None and not self.context.reloading:
            self.update_permissions()
            self.apply_options()

    def update_permissions(self) -> None:
        """Apply the permissions if they have changed. With new ones, the link forgets the requests
        that ``allow_responses`` lets it answer.

        Other grants mean other inboxes. The client is closed without an error, so that it
        reconnects and subscribes to those.
        """
        if self.link is None:
            return
        old, new = self.restriction, self._new_restriction()
        account = self.context.accounts.find(self.identity.account)
        if fault := permissions_fault(self.identity, account):
            self.fault(fault)
        elif (old and old.inbox) != (new and new.inbox):
            self.log(LogLevel.info, "Closing the connection, since its grants have changed")
            self.close(ClosedState.CLIENT_CLOSED)
        elif self.permissions() != self._applied:
            self._restrict(new)
            self._set_permissions(self.link)
            self._check_subscriptions()

    def apply_options(self) -> None:
        """Update the link's options from CONNECT, the identity, the account and the server's
        options.

        A client with more subscriptions than are now allowed receives an error and is closed.
        """
        connect, link = self.connect, self.link
        assert link is not None
        options, account = self.context.options, self.context.accounts.find(link.account)
        payload, most = connection_limits(self.identity, account, options)
        link.options = link_options(
            connect.verbose,
            connect.pedantic,
            connect.echo,
            connect.headers and not options.no_header_support,
            connect.no_responders,
            payload,
            most,
        )
        # 0 means no limit for a link; nats-server closes a client whose limit is 0.
        if most == 0 or 0 < most < link.counters().subscriptions:
            self.fault(MaximumSubscriptionsExceeded())
            self.close(ClosedState.MAX_SUBSCRIPTIONS_EXCEEDED)

    def permissions(self) -> Permissions | None:
        """The permissions of the client: its own, or the default ones of its account."""
        return self.identity.permissions_in(self.context.accounts.find(self.identity.account))

    def _predicates(self) -> Predicates:
        return client_predicates(self.permissions())

    def _set_permissions(self, link: ILink) -> None:
        permissions, predicates = self.permissions(), self._predicates()
        self._applied = permissions
        if permissions is None or predicates.deliver is None or self.always_denies:
            self._deny_filter = None
            link.set_permissions(*predicates)
        else:
            self._deny_filter = DenyFilter(link, predicates, permissions.subscribe_deny)
        is_needed = permissions and (predicates.publish or hidden_from_streams(permissions))
        self._set_guard(link, permissions if is_needed else None)

    def _set_guard(self, link: ILink, permissions: Permissions | None) -> None:
        guard, table = None, self.table
        if permissions is not None:
            # imported here, because most servers have no user with permissions
            from pubsub.client.guard import PublishGuard

            key = permissions, self.identity.account
            guard = table.guards.get(key) or PublishGuard(*key, self.context.accounts.outlines)
            table.guards[key] = guard
        before, self.guard = self.guard, guard
        if guard is not before:
            link.set_guard(guard)

    def message_withheld(self, pattern: bytes, reply: bytes) -> None:
        """Count and log a message that grants keep from a permitted subscription."""
        self.table.totals.grant_withheld_msgs += 1
        now, last = self.context.clock.seconds(), self._withheld_logged
        if self.restriction and (last is None or now >= last + _WITHHELD_INTERVAL):
            self._withheld_logged, reason = now, self.restriction.why_withheld(reply)
            text = f"Withheld a message from the subscription {go_quote(pattern)}: {reason}"
            self.log(LogLevel.warn, text)

    def delivery_withheld(self, pattern: bytes, ack: bytes) -> None:
        """Tell a consumer on another server that the deny list has stopped one of its deliveries.

        :param pattern: the subject of the subscription. One that is wider than an inbox only
            watches the deliveries of others, as does a client that may not acknowledge them.
        """
        # A restricted client gets only the deliveries that it may acknowledge.
        may_publish = None if self.restriction else self._predicates().publish
        is_inbox = not has_wildcard(pattern.removesuffix(b".*"))
        if self.link is not None and is_inbox and (may_publish is None or may_publish(ack)):
            self.context.clock.callLater(0, self._report_withheld, self.link.account, ack)

    def _report_withheld(self, account: str, ack: bytes) -> None:
        subject, headers = self.restriction.label_report(ack) if self.restriction else (ack, b"")
        self.context.router.publish(account, subject, b"", headers, WITHHELD)
        self.context.router.flush()

    def _check_subscriptions(self) -> None:
        """Remove the subscriptions that are no longer allowed, and send an error to the client for
        each (nats-server: ``processSubsOnConfigReload``).

        There may be a million, so that only the first ones are checked now and the others in later
        turns.
        """
        link = self.link
        if link is None or self._predicates().subscribe is None:
            return
        steps = self._check_or_close(link)
        if next(steps, False) is None:
            self.context.slices.run(steps)

    def _check_or_close(self, link: ILink) -> Steps[None]:
        try:
            yield from self._check(link)
        except Exception as error:  # noqa: BLE001 - forbidden subscriptions must not remain
            self.log(LogLevel.error, f"The subscriptions could not be checked: {error!r}")
            self.close(ClosedState.AUTHENTICATION_VIOLATION)

    def _check(self, link: ILink) -> Steps[None]:
        first = self._deny_filter
        may_subscribe = first or self._predicates().subscribe
        inbox = self.restriction.inbox if self.restriction else b""
        work = 0
        for subscription in link.each_subscription():
            if may_subscribe is None:
                return
            subject = subscription.subject.removeprefix(inbox)
            if not may_subscribe(subject, subscription.queue):
                self._remove_forbidden(link, subscription._replace(subject=subject))
                work += _REMOVAL
            work += 1
            if work >= _CHECKED:
                work = 0
                yield
                may_subscribe = self._deny_filter or self._predicates().subscribe
        if first is not None and first is self._deny_filter:
            first.all_checked()

    def _remove_forbidden(self, link: ILink, subscription: SubscriptionInfo) -> None:
        link.unsubscribe(subscription.sid)
        queue, sid = subscription.queue, f"(sid {go_quote(subscription.sid)})"
        subject = go_quote(subscription.subject) + (
            f" using queue {go_quote(queue)}" if queue else ""
        )
        text = f"Permissions Violation for Subscription to {subject} {sid}"
        self.send(b"-ERR '%b'\r\n" % text.encode("utf-8", "surrogateescape"))
        link.flush()
        user = credentials_text(self.connect, self.identity) or 'User "N/A"'
        self.log(LogLevel.info, f"Removed sub {subject} {sid} for {user} - not authorized")

    # end

    def leave(self, state: ClosedState) -> None:
        """Remove the client from its account, and store its description for /connz."""
        context = self.context
        # checked here, too, so that the text is not built for each of many connections
        if context.options.debug:
            self.debug(f"Client connection closed: {state.value}")
        facts = self._describe(ConnectionFacts)
        # The secrets of a closed connection are not kept.
        self.table.was_closed(facts.describe() if self.connect.has_secret else facts)
        context.accounts.unregister(self)
        self._stop_notices()
        if self.announced and context.observer is not None:
            context.observer.client_disconnected(self)
        if self.authenticating is not None:
            self.authenticating.cancel()

    # description

    def address(self) -> str:
        """``127.0.0.1:1234``; ``pipe`` or ``unix`` without an address."""
        inside = self.connection_type is ConnectionType.IN_PROCESS
        return super().address() if self.host or inside else "unix"

    def label(self) -> str:
        """``127.0.0.1:1234 - cid:5 - "v1.2:python:name" - "$G/user:u"``, without the parts that are
        unknown."""
        text = super().label()
        if not self.named:
            return text
        name, user = software(self.connect), user_label(self.connect, self.identity)
        if name:
            text += f" - {quoted(name)}"
        if user:
            text += f" - {quoted(f'{self.identity.account}/{user}')}"
        return text

    def describe_fault(self, fault: ClientFault) -> tuple[LogLevel, str]:
        """nats-server's log line for an error of a client."""
        return fault_line(fault, self.connect, self.identity, self.context.options.max_pending)

    def _describe(self, make: Callable[..., Description]) -> Description:
        """Call ``make`` with the fields of :class:`ConnectionFacts`: the current data about the
        client, with its subscriptions only if it was closed."""
        link, closed = self.link, self.closed_state
        last_activity = max(self.start, self.last_connect)
        counters, account = NO_COUNTERS, GLOBAL_ACCOUNT
        subscriptions: tuple[SubscriptionInfo, ...] = ()
        if link is not None:
            last_activity = max(last_activity, link.last_activity)
            counters, account = link.counters(), link.account
            if closed is not None and counters.subscriptions:
                subscriptions = tuple(islice(link.each_subscription(), KEPT_SUBSCRIPTIONS))
        return make(
            self.cid,
            self.host,
            self.port,
            self.start,
            last_activity,
            self.rtt,
            counters,
            self.connect,
            self.identity,
            account,
            self.tls,
            self.tls_first,
            self.context.wall() if closed is not None else 0.0,
            closed,
            subscriptions,
            self.connection_type,
        )

    def describe(self) -> ConnectionInfo:
        """Return the current data for /connz; with the subscriptions only if the client was
        closed."""
        return self._describe(client_info)

    @property
    def client_id(self) -> str:
        """That of an MQTT client, ``""`` for others."""
        return self.connect.client_id

    def peer_name(self) -> str:
        """The name in the client's CONNECT."""
        return self.connect.name

    def request_info(self, detailed: bool) -> bytes:
        """Describe the client, for services of other accounts."""
        account = self.link.account if self.link is not None else self.identity.account
        if not detailed:
            return brief_info(account, self.rtt)
        server = self.context.info.info
        return detailed_info(
            self.describe(),
            self.identity,
            account=account,
            server=server.server_name,
            cluster=server.cluster,
            alternates=self.context.alternates(),
        )
