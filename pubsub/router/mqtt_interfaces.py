"""What a router needs for MQTT clients."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from pubsub.wire.mqtt.reasons import Reason
    from pubsub.wire.mqtt.topics import Filter

__all__ = [
    "Grant",
    "IMqttHandler",
    "IMqttLink",
    "ITickets",
    "MqttSettings",
]


class MqttSettings(NamedTuple):
    """What CONNECT and the options have settled for one connection."""

    #: the protocol level: 3 (MQTT 3.1), 4 (3.1.1) or 5
    version: int = 4
    #: unacknowledged messages to the client, 1 to 65,535
    window: int = 1024
    #: unanswered messages from the client. More wait; in MQTT 5, more without PUBREL are a fault.
    receive_maximum: int = 1024
    #: the client's Maximum Packet Size; 0 for none
    max_packet_out: int = 0
    #: the highest topic alias that the client may use
    aliases_in: int = 0
    #: the highest one that the server uses
    aliases_out: int = 0
    #: a PUBLISH with a higher QoS is a fault
    max_qos: int = 2
    #: names a persistent session, without whitespace; a new session needs a new name
    session: bytes = b""
    #: the first tokens of reply subjects for messages with a Response Topic; ``b""``: no replies
    inbox: bytes = b""


class Grant(NamedTuple):
    """How a client receives a message: the sum of its filters that match."""

    #: the highest granted QoS
    qos: int
    #: whether RETAIN stays set
    retain_as_published: bool
    #: whether the session store sends the message; see :meth:`IMqttLink.subscribe`
    stored: bool
    #: the subscription ids of MQTT 5
    identifiers: tuple[int, ...]


class ITickets(Interface):
    """Says who keeps the messages of an account's MQTT clients, and collects the answers.

    A *ticket* is the reply subject of a message that has to be committed before its PUBACK or
    PUBREC. The answer is a JetStream acknowledgement; one that ends with ``"seq":0}`` means that
    there was no need to keep the message.

    Copies can wait for the next leader of a ``keeper``, until :meth:`expire`. A keeper is
    ``RETAINED`` or ``SESSIONS`` of :mod:`pubsub.router.mqtt_keepers`.
    """

    sessions = Attribute(
        "bytes: the prefix, with its dot, for a copy of each message with QoS 1 or 2; "
        'b"", the default, for no copy'
    )
    retained = Attribute(
        'bytes: the same for messages with RETAIN; with b"", the default, these are a fault'
    )
    domain = Attribute(
        "bytes: the JetStream domain whose answers count, since messages also reach the "
        'domains behind leaf node connections; b"" by default'
    )
    is_patient = Attribute(
        "bool: keep each copy until it is answered, and suspend a keeper that has no subscriber; "
        "false by default"
    )

    def set_streams(listens: Callable[[bytes], bool] | None) -> None:
        """Set the test for whether a stream stores and acknowledges the messages on a subject;
        ``None`` if there is no stream. Its results are cached until the next call."""

    def expire() -> bool:
        """Fail the messages that were already unanswered at the previous call. Flush afterwards.

        Returns True if it has stopped early, and has to be continued by a call in the next turn.
        """

    def close() -> None:
        """Receive no more answers."""

    def suspend(keeper: int) -> None:
        """Let new copies wait for :meth:`resume`."""

    def is_suspended(keeper: int) -> bool:
        """Whether new copies wait."""

    def rewind(keeper: int) -> None:
        """The keeper has a new leader: suspend it, and let all unanswered copies wait again."""

    def resume(keeper: int) -> bool:
        """Publish the waiting copies in their order, while there is a subscriber. Flush afterwards.

        Returns True if it has stopped early, and has to be continued by a call in the next turn.
        """


class IMqttLink(Interface):
    """The MQTT side of a link. It processes PUBLISH, its acknowledgements and PINGREQ.

    It calls :meth:`IMqttHandler.reserve` before a stream gets a message with QoS 2.
    """

    max_packet = Attribute("int: a longer packet of the client is a fault; assign to change")
    room = Attribute("int: how many more messages with QoS 1 or 2 the window takes")
    held_bytes = Attribute("int: the size of the messages that wait for the window")
    copies = Attribute(
        "dict | None: assign {} to get subject, payload, flags and token of each message until its "
        "PUBACK or PUBREC, by packet id. Not if a window of such messages exceeds max_pending. "
        "An entry without a subject stands for a PUBREL, until its PUBCOMP."
    )
    wants_room = Attribute(
        "bool: set it for one call of IMqttHandler.acknowledged when acknowledgements leave room"
    )
    reservations = Attribute(
        "dict[int, int]: by packet id, the number for the Nats-Msg-Id of its next message; "
        "0 stands for the running number"
    )

    def start(settings: MqttSettings, tickets: ITickets) -> None:
        """Accept messages, after CONNACK. Until then, the handler gets all packets."""

    def restore(received: Sequence[int], number: int) -> None:
        """Continue a session: the packet ids of its messages with QoS 2 that have had no PUBREL,
        and the running number of the last such message."""

    def subscribe(
        wanted: Filter, options: int, identifier: int = 0, stored: bool = False
    ) -> Reason:
        """Add or replace a subscription, and return the code for SUBACK in MQTT 5.

        Permissions and limits apply as for SUB, but are not reported as faults. ``options``: the
        byte of SUBSCRIBE, with the granted QoS. ``stored``: leave out what would arrive with QoS 1
        or 2, because the session store sends that.
        """

    def unsubscribe(wanted: Filter) -> bool:
        """Remove a subscription; return whether it existed."""

    def granted(subject: bytes) -> Grant | None:
        """How the subscriptions that are not shared receive ``subject``, if any matches."""

    def identifiers(subject: bytes) -> tuple[int, ...]:
        """Only the subscription ids of :meth:`granted`, fast enough for each message."""

    def send(
        subject: bytes,
        headers: bytes,
        payload: bytes,
        flags: int,
        identifiers: tuple[int, ...] = (),
        token: int = 0,
        packet_id: int = 0,
    ) -> int:
        """Write a PUBLISH. Flush afterwards.

        ``flags``: DUP, QoS and RETAIN, as in the first byte. With a ``token`` above 0, the handler
        gets the acknowledgements. A message with a ``token`` or a chosen ``packet_id`` is written
        at once, so mind :attr:`room`; others wait for the window.

        Returns the packet id; 0 with QoS 0, or if the message waits; -1 if it is dropped: expired,
        too large for the client, denied, without a legal topic, or the link is closed. Then a
        reserved id is free again.
        """

    def reserve(packet_id: int = 0) -> int:
        """Take a place in the window and a packet id, by default a free one, for :meth:`send` or
        :meth:`release`. Returns the id."""

    def release(packet_id: int, token: int) -> None:
        """Write PUBREL: the PUBREC of a message with a token is committed, or was before."""

    def complete(packet_id: int) -> None:
        """Write PUBCOMP or the refusal, and forget the id: see :meth:`IMqttHandler.released`."""


class IMqttHandler(Interface):
    """Handles the MQTT events of a link. Faults go to the link's own handler."""

    def packet_received(first_byte: int, body: bytes) -> None:
        """Process a packet that the router does not. A ClientFault that it raises is reported."""

    def congested(on: bool) -> None:
        """``on``: pause the input of the link and stop reading, because messages wait for their
        commits. Otherwise, resume both."""

    def acknowledged(events: list[tuple[int, int, int]]) -> None:
        """Process the acknowledgements of one read for messages with a token: packet type, packet
        id and token of each. PUBREC needs :meth:`IMqttLink.release`; one that refuses the message
        is reported as PUBCOMP."""

    def released(packet_ids: list[int]) -> None:
        """Commit the PUBRELs of one read, then call :meth:`IMqttLink.complete` for each. Only for
        persistent sessions. The id of a refused message with QoS 2 is released in the same way."""

    def reserve(packet_ids: list[int]) -> None:
        """Pause the input until the session has committed a number for each of these ids, and put
        the numbers into :attr:`IMqttLink.reservations`."""

    def take_failure() -> bytes:
        """Called for each message that is not accepted. Return why that is temporary, and forget
        it; ``b""`` if it is final. With a cause, the message fails like one that was not stored."""

    def copy_kept() -> None:
        """:attr:`IMqttLink.copies` gets an entry, and has had none."""
