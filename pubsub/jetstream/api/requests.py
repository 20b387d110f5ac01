"""Requests to JetStream's API, and the table rows that describe them.

Each module of this package has a table with the requests of one family. A row contains the subject,
the type of the answer, and the function that handles the request. The function gets an
:class:`ApiRequest` and returns the fields of the answer, or raises
:class:`~pubsub.jetstream.errors.ApiError`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from functools import cached_property
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias, TypeVar

from pubsub.jetstream import errors
from pubsub.jetstream.advisories import describe_client
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import InvalidField, JsonFields, is_empty
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.origins.identity import IDENTITY, SHARED, identity_at
from pubsub.jetstream.origins.rollback import AGREED, POSITION
from pubsub.jetstream.streams.epochs import EPOCHS, read_epochs
from pubsub.jetstream.streams.fetching import retrying
from pubsub.jetstream.streams.headers import REQUIRED_API_LEVEL, add_headers
from pubsub.values.marks import DECLARED_HEADER
from pubsub.wire.gojson import decode_plain
from pubsub.wire.headers import get_header
from pubsub.wire.json_pieces import go_json_pieces
from pubsub.wire.long_json import LONG, InvalidSyntax, decode_long, release

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.interfaces import ILinkHandler, InternalMessage
    from pubsub.jetstream.api.restriction import RequestRestriction
    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.lifecycle.interfaces import CreationState
    from pubsub.router_interfaces import IOutlet
    from pubsub.steps import Steps

__all__ = [
    "NO_PAGE",
    "Answer",
    "ApiRequest",
    "Audit",
    "Body",
    "EncodedAnswer",
    "Page",
    "Row",
    "check_file_name",
    "page",
]


_Fields = TypeVar("_Fields", bound=JsonFields)


def check_file_name(name: str, problem: errors.Problem) -> None:
    """Refuse the name of a new stream or consumer if it contains a path separator."""
    if "/" in name or "\\" in name:
        raise ApiError(problem)


class EncodedAnswer(NamedTuple):
    """A long answer that is already JSON."""

    text: bytes


#: The fields of an answer, a Deferred with them, or the steps that create them.
Answer: TypeAlias = (
    "dict[str, Any] | EncodedAnswer | Deferred[dict[str, Any]] | Steps[dict[str, Any]]"
    " | Steps[Deferred[dict[str, Any]]] | Steps[EncodedAnswer] | Steps[Deferred[EncodedAnswer]]"
)


class Body:
    """The kinds of payload that a request may have."""

    #: a JSON object; an empty payload is the same as ``{}``
    OBJECT = "object"
    #: a JSON object; any other payload is the same as ``{}``
    OPTIONAL = "optional"
    #: no payload, or ``{}``
    NONE = "none"
    #: a JSON object that is not empty
    REQUIRED = "required"


class Audit:
    """The answers that get an advisory, and that the statistics count."""

    ALL = "all"
    ERRORS = "errors"
    NONE = "none"


@dataclass(frozen=True)
class Row:
    """One kind of API request.

    Admission, routing and the dispatcher decide by its flags, never by its subject or type. Without
    flags, it changes an existing stream: it runs at that stream's leader, and at most once.
    """

    #: the subject after ``$JS.API.``; each ``*`` matches a name
    subject: str
    #: the answer's type is ``io.nats.jetstream.api.v1.<type>_response``
    type: str
    answer: Callable[[ApiRequest], Answer]
    body: str = Body.OBJECT
    #: fields that the answer has even when the request is refused
    always: Mapping[str, Any] = field(default_factory=dict)
    _: KW_ONLY

    # what it does

    #: It changes nothing, so it may be repeated, and equal ones may share an answer.
    is_reading: bool = False
    #: It creates a stream. If that exists, it only compares the configurations.
    creates_stream: bool = False
    #: It begins to receive a backup, which becomes a stream after the answer.
    restores_stream: bool = False
    #: It deletes a stream, so its client's later requests for that name wait for its end.
    deletes_stream: bool = False
    #: It creates a consumer, or updates one: its payload and the stream's state decide.
    creates_consumer: bool = False
    #: It is a pull, get or acknowledgement of a restricted user, and has no JSON answer.
    is_relayed: bool = False

    # what it is about

    #: It is an API request about consumers. If it has a second name, that is the consumer.
    is_of_consumer: bool = False
    #: The subject names the account before the stream, and the system account may send it, too.
    #: The stream is the first of the request's names all the same.
    names_account: bool = False

    # who answers it in a cluster that lacks a leader

    #: It needs only the catalog: any server answers it if its stream runs nowhere.
    is_of_catalog: bool = False
    #: It asks for the info of one stream or consumer, which a follower can give.
    is_description: bool = False
    #: It may ask which stream has a subject, which that stream's leader can confirm.
    is_lookup: bool = False
    #: Any server answers it from what it knows, if the meta group has had no leader for a while.
    needs_no_leader: bool = False

    # how it is admitted and answered

    #: It frees resources, so it goes first under overload.
    is_urgent: bool = False
    #: Its success is sent only when the account's services know the changed stream.
    informs_services: bool = False
    audit: str = Audit.ALL

    @cached_property
    def is_change(self) -> bool:
        """Whether it could destroy something if it were repeated."""
        return not (self.is_reading or self.is_relayed)

    @cached_property
    def is_of_meta(self) -> bool:
        """Whether the meta leader takes it from a hub, or from a server without JetStream."""
        is_new = self.creates_stream or self.restores_stream
        return is_new or self.is_of_catalog or self.names_account

    @cached_property
    def full_type(self) -> str:
        """The field ``type`` of the answer."""
        return f"io.nats.jetstream.api.v1.{self.type}_response"


class ApiRequest:
    """One API request from a client of an account.

    :param names: the tokens that match the wildcards of the subject; ``>`` gives one string.
    :ivar answer_headers: the header block of the answer; ``error_headers``: that of a refusal.
    :ivar requester: the handler of the link that sent the request.
    :ivar routed: its way through a cluster; ``None`` if JetStream is not clustered.
    :ivar outlet: publishes the answer.
    :ivar hosted: the stream whose changes the answer depends on, set by :meth:`stream`.
    :ivar restriction: the grants of a restricted user, which the handler has to apply.
    :ivar horizon: ``REQUEST_TIMEOUT`` after it has reached its entry server, on this server's
        clock. However long it waits in queues, it changes nothing that has started after then.
    """

    horizon = inf
    #: An equal read that is queued before this one, and this request's own successful answer.
    original: ApiRequest | None = None
    answer = b""
    restriction: RequestRestriction | None = None
    #: Frees its place in flight, when it has its answer or will get none.
    ended: Callable[[], object]

    def __init__(
        self, row: Row, account: JetStreamAccount, names: Sequence[str], message: InternalMessage
    ) -> None:
        self.account = account
        self.names = names
        self.message, self.headers, self.payload = message, message.headers, message.payload
        self.answer_headers = self.error_headers = b""
        self.requester: ILinkHandler | None = None
        self.routed: CreationState | None = None
        self.outlet: IOutlet = account.client
        #: whether the request has changed subscriptions to which the client will send
        self.has_subscribed = False
        #: whether its handler was called
        self.has_begun = False
        #: when it arrived, in seconds of the reactor's clock
        self.began = account.clock.seconds()
        #: the number of reads of the catalog that had begun by then, and may be too old for it
        self.refreshes: int = account.homes.refreshes
        self.hosted: HostedStream | None = None
        #: the number of commits of an existing stream before the request
        self.commits_before = 0
        self.row = row
        #: whether unknown fields are refused
        self.strict = True
        #: the payload, if :meth:`prepare` has decoded it
        self._decoded: Any = None

    @property
    def is_declared(self) -> bool:
        """Whether a server applies an entry of its configuration with this request."""
        return bool(self.headers) and get_header(self.headers, DECLARED_HEADER) == b"true"

    def describe_requester(self) -> Mapping[str, Any]:
        """nats-server's ``ClientInfo`` of the requester; empty if it is the server itself."""
        account = self.account
        return describe_client(self.requester, self.headers, account.name, account.server_name)

    @property
    def cluster(self) -> str | None:
        """The cluster of the requester; ``None`` if this server is to have a new stream anyway."""
        return self.routed.preferred_cluster if self.routed is not None else None

    def is_taken_back(self, error: object) -> bool:
        """Whether the request gets no answer from this server after an error."""
        return False

    def outlives_dispatcher(self) -> bool:
        """Note that its account's JetStream stops; return whether it goes on all the same."""
        return False

    def when_stored(self, send: Callable[[], object], lost: Callable[[Any], object]) -> None:
        """Call ``send`` when the request's changes are durable, or ``lost`` with the error."""
        if self.hosted is None:
            send()
        else:
            self.hosted.stream.context.commits.after(send, lost, self.commits_before)

    def repeats(self, other: ApiRequest) -> bool:
        """Whether it has the same answer as another request. Grants are among the headers."""
        ours, theirs = self.routed, other.routed
        return (
            self.message.subject == other.message.subject
            and (self.payload, self.headers, self.row) == (other.payload, other.headers, other.row)
            and (ours and ours.cluster) == (theirs and theirs.cluster)
        )

    def is_superseded(self) -> bool:
        """Whether it would change a stream or consumer that is newer than its horizon. Its client
        may have timed out, and created that one over another connection."""
        row, account = self.row, self.account
        if row.is_reading or row.creates_stream or account.clock.seconds() <= self.horizon:
            return False
        if (hosted := account.streams.get(self.names[0])) is None:
            # The age of a stream that runs nowhere is unknown.
            return account.config_of(self.names[0]) is not None
        if not row.is_of_consumer:
            return hosted.started > self.horizon
        consumer = hosted.consumers.get(self.names[1]) if self.names[1:] else None
        return consumer is not None and consumer.started > self.horizon

    def check(self) -> None:
        """Check the required API level and the kind of payload.

        :raises ApiError: the level is too high, or the payload is not of the kind that the row has.
        """
        level = get_header(self.headers, REQUIRED_API_LEVEL) if self.headers else None
        if level is not None and not (level.isdigit() and int(level) <= API_LEVEL):
            raise ApiError(errors.REQUIRED_API_LEVEL)
        if self.row.body == Body.NONE and not is_empty(self.payload):
            raise ApiError(errors.NOT_EMPTY_REQUEST)
        if self.row.body == Body.REQUIRED and is_empty(self.payload):
            raise ApiError(errors.BAD_REQUEST)

    @property
    def is_long(self) -> bool:
        """Whether the payload has to be decoded in steps."""
        return len(self.payload) > LONG

    def prepare(self) -> Steps[None]:
        """Decode the payload in steps, before :meth:`read`.

        :raises ApiError: it is not valid JSON; the error explains why.
        """
        try:
            self._decoded = yield from decode_long(self.payload)
        except InvalidSyntax as error:
            raise ApiError(errors.INVALID_JSON, error.reason) from None

    def release(self) -> Steps[None]:
        """Free the decoded payload in steps, after the last :meth:`read`. Until then, each run of
        the garbage collector may look at all of it."""
        yield from release(self._decoded)

    def read(self, kind: type[_Fields], *, lenient: bool = False) -> _Fields:
        """Parse the payload.

        :param lenient: ignore unknown fields even in strict mode.

        :raises InvalidJson: the payload is not JSON; :meth:`prepare` explains why.
        :raises ApiError: the payload is not a JSON object with these fields.
        """
        text = self.payload.strip()
        if not text or (self.row.body == Body.OPTIONAL and text[:1] not in (b"{", b"[")):
            return kind()
        unknown = None if self.strict and not lenient else _ignore
        try:
            decoded = decode_plain(text) if self._decoded is None else self._decoded
            body = kind.from_json(decoded, unknown=unknown)
        except InvalidField as error:
            raise ApiError(errors.INVALID_JSON, error) from None
        if self.restriction is not None:
            self.restriction.check_fields(body)
        return body

    def stream(self) -> HostedStream:
        """The stream whose name is the first one in the subject.

        :raises ApiError: there is no such stream.
        """
        self.hosted = self.account.find(self.names[0])
        return self.hosted

    def follow_grants(self) -> Steps[None]:
        """Adapt the consumer of a restricted user to its grants, before :meth:`consumer`."""
        if self.restriction is not None:
            yield from self.restriction.follow(self.account.consumers, self.stream(), self.names[1])

    def consumer(self) -> Consumer:
        """The consumer whose name is the second one in the subject.

        :raises ApiError: there is no such consumer.
        :raises NotGranted: the user may not use it for this request.
        """
        consumer = self.stream().consumers.get(self.names[1])
        if consumer is None:
            raise ApiError(errors.CONSUMER_NOT_FOUND)
        if self.restriction is not None:
            self.restriction.check_consumer(self.stream(), consumer)
        return consumer

    def encode(self, fields: dict[str, Any]) -> Steps[EncodedAnswer]:
        """Encode a long answer in steps."""
        pieces = yield from go_json_pieces({"type": self.row.full_type, **fields})
        return EncodedAnswer(b"".join(pieces))

    def check_identity(self, hosted: HostedStream) -> None:
        """Check that the stream was not replaced by another one of that name in the meantime.

        The answer contains the identity of the stream, which the requester sends with its next
        request.

        :raises ApiError: the requester expects a stream with another identity.
        """
        if not self.add_identity(hosted):
            identity = identity_at(hosted.stream.store.created)
            raise ApiError(errors.CONSUMER_STREAM_IDENTITY_MISMATCH, identity.decode())

    def add_identity(self, hosted: HostedStream) -> bool:
        """Add the identity of a stream to the answer; return whether the requester accepts it.

        If the requester expects the stream from whose backup this one was restored, the answer also
        says up to where they are the same.
        """
        store, expected = hosted.stream.store, get_header(self.headers, IDENTITY)
        identity = identity_at(store.created)
        fields = [(IDENTITY, identity)]
        is_other = bool(expected) and expected != identity
        shared = None
        if expected and is_other:
            known = read_epochs(get_header(self.headers, EPOCHS))
            shared = hosted.origins.rollbacks.restored_from(expected, known)
        if get_header(self.headers, POSITION) is not None:
            fields += hosted.stream.context.epochs.announce()
        if shared is not None:
            fields.append((SHARED, b"%d" % shared))
            self.error_headers = add_headers(b"", fields)
        self.answer_headers = add_headers(b"", fields)
        return not is_other

    def check_position(self, hosted: HostedStream) -> Steps[int | None]:
        """Add to the answer up to where the requester's copies agree with a stream. Return that
        sequence if the stream was rolled back to it."""
        header = get_header(self.headers, POSITION) or b""
        known = read_epochs(get_header(self.headers, EPOCHS))
        found = yield from retrying(hosted.origins.rollbacks.locate, header, known)
        if found is None:
            return None
        position, shared = found
        self.answer_headers = add_headers(self.answer_headers, [(AGREED, b"%d" % shared)])
        return shared if shared < position else None


def _ignore(name: str) -> None:
    """Accept an unknown field, as ``strict: false`` allows."""


class Page(NamedTuple):
    """One page of a list in an answer."""

    items: Sequence[Any]
    #: ``total``, ``offset`` and ``limit``
    fields: Mapping[str, int]


def page(items: Sequence[Any], offset: int, limit: int) -> Page:
    """The page that starts at ``offset``, with at most ``limit`` items."""
    start = min(max(offset, 0), len(items))
    return Page(
        items[start : start + limit], {"total": len(items), "offset": start, "limit": limit}
    )


#: the fields of a page when the list cannot be read
NO_PAGE: Mapping[str, int] = {"total": 0, "offset": 0, "limit": 0}
