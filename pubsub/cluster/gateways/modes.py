"""The modes in which a cluster announces the interest of an account to another one."""

from __future__ import annotations

import enum

__all__ = ["SPARE_ACCOUNTS", "AnnouncedAccount", "InterestMode", "RemoteAccount"]

#: A gateway forgets the accounts that are gone when it has twice as many as after the last time,
#: and so many more. No line of the protocol says that an account was deleted.
SPARE_ACCOUNTS = 100


class InterestMode(enum.Enum):
    """nats-server's GatewayInterestMode, with the names that ``/gatewayz`` shows."""

    #: messages are sent unless the other cluster has announced that it has no subscribers
    OPTIMISTIC = "Optimistic"
    #: all interest is being announced, but messages are still sent as in optimistic mode
    TRANSITIONING = "Transitioning"
    #: all interest was announced: messages are sent only if there is interest
    INTEREST_ONLY = "Interest-Only"


class AnnouncedAccount:
    """The interest of one account that this server has announced to another cluster.

    :ivar refused: the subjects of RS- without a later RS+; ``None`` after all interest was sent.
    """

    __slots__ = ("mode", "refused")

    def __init__(self) -> None:
        self.mode = InterestMode.OPTIMISTIC
        self.refused: set[bytes] | None = set()


class RemoteAccount:
    """The interest of one account that another cluster has announced.

    :ivar no_interest: subjects without subscribers; ``None`` after all interest was announced.
    :ivar queues: subject and name of each queue group there.
    """

    __slots__ = ("mode", "no_interest", "queues")

    def __init__(self, no_interest: set[bytes] | None) -> None:
        self.mode = InterestMode.OPTIMISTIC
        self.no_interest = no_interest
        self.queues: set[tuple[bytes, bytes]] = set()
