"""Keeps the lines of messages for other servers short enough for them.

A server closes a route, gateway or leaf node link that sends a line of more than 16 times its
``max_control_line``. The line of a message lists the chosen queue groups, and a stream can make a
subject longer than the published one. So in nats-server, a client with 17 long names of queue
groups closes the link for all clients. Here, both routers leave out the groups that do not fit,
and a message whose subjects do not fit. They assume that the other server has the same limit.
"""

from __future__ import annotations

from twisted.logger import Logger

__all__ = ["LINE_FACTOR", "MOST_DISTANT_GROUPS", "LongLines"]

#: The subject, the reply subject and the queue groups may take so many times ``max_control_line``.
#: The rest of the line is for the account, the origin and the sizes.
LINE_FACTOR = 15
#: The number of queue subscriptions of other clusters that are considered for one subject, the
#: oldest first. A line has room for about as many, and they are listed in one turn.
MOST_DISTANT_GROUPS = 8192
#: Seconds between two warnings, as a client can cause one with each message.
_PAUSE = 10.0
#: The number of bytes of a subject that a warning shows.
_SHOWN = 100


class LongLines:
    """Logs what one router has left out."""

    _log = Logger()

    def __init__(self) -> None:
        self._quiet_until = self._breaks_quiet_until = self._requests_quiet_until = float("-inf")

    def report_request(self, account: str, subject: bytes, target: bytes, now: float) -> None:
        """Log that a message was dropped: see :mod:`pubsub.router.on_behalf`.

        :param target: the subject that it, or its answer, would have got.
        """
        if now >= self._requests_quiet_until:
            self._requests_quiet_until = now + _PAUSE
            self._log.warn(
                "Account {account}: dropped a message on {subject!r}, which would have made the "
                "server act on {target!r} on a user's behalf",
                account=account,
                subject=subject[:_SHOWN].decode(errors="replace"),
                target=target[:_SHOWN].decode(errors="replace"),
            )

    def report_line_break(self, text: bytes, now: float) -> None:
        """Log that a message of another server or of a plugin was dropped.

        :param text: its line, or its subjects.
        """
        if now >= self._breaks_quiet_until:
            self._breaks_quiet_until = now + _PAUSE
            self._log.warn(
                "Dropped a message with CR or LF in its subject, reply or queue group: {text!r}",
                text=text[:_SHOWN].decode(errors="replace"),
            )

    def report(self, account: str, subject: bytes, now: float) -> None:
        """Log that a message, or some of its queue groups, were left out.

        :param now: seconds that never go back.
        """
        if now < self._quiet_until:
            return
        self._quiet_until = now + _PAUSE
        self._log.warn(
            "Account {account}: a message on {subject} does not reach all subscribers of other "
            "servers, because its subjects or the list of its queue groups are too long; use "
            "shorter names or fewer groups",
            account=account,
            subject=subject[:_SHOWN].decode(errors="replace"),
        )
