"""Follows the subjects of an account's streams.

A PUBACK waits for the stream that stores its message. Servers and workers without JetStream do not
know the streams, so the session store sends their subjects to all servers with clients.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pubsub.jetstream.errors import ApiError
from pubsub.steps import for_each

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.account import JetStreamAccount
    from pubsub.mqtt.publisher import Publisher
    from pubsub.steps import Steps

__all__ = ["StreamWatch"]


class StreamWatch:
    """Keeps ``publisher.streams`` up to date.

    :param run: does work in steps.
    :param changed: called with the name of a stream and its new subjects.
    """

    def __init__(
        self,
        account: JetStreamAccount,
        publisher: Publisher,
        run: Callable[[Steps[None]], object],
        changed: Callable[[str, Sequence[str]], object],
    ) -> None:
        self._account = account
        self._subjects = publisher.streams
        self._run = run
        self._changed = changed
        for action in (b"CREATED", b"UPDATED", b"DELETED"):
            publisher.subscribe(b"$JS.EVENT.ADVISORY.STREAM.%b.*" % action, self._announced)

    def _announced(self, advisory: InternalMessage) -> None:
        name = advisory.subject.rpartition(b".")[2].decode(errors="replace")
        self._update(name)
        if name not in self._account.streams:
            self._run(self.refresh(name))

    def refresh(self, name: str = "") -> Steps[None]:
        """Look at one stream again, or at all, since an advisory of another server can be lost."""
        try:
            if name:
                yield from self._account.catalog.refresh()
                self._update(name)
            else:
                yield from self.read_all()
        except ApiError:
            # the cluster has no leader, so its streams do not change
            return

    def read_all(self) -> Steps[Sequence[str]]:
        """Look at all streams, and return their names.

        :raises ApiError: the other servers do not answer.
        """
        names: Sequence[str] = yield from self._account.catalog.names("")
        yield from for_each({*names, *self._subjects.by_stream}, self._update)
        return names

    def _update(self, name: str) -> None:
        account = self._account
        hosted = account.streams.get(name)
        config = hosted.stream.config if hosted is not None else account.catalog.find(name)
        subjects: Sequence[str] = ()
        if config is not None:
            subjects = () if config.no_ack or config.sealed else config.subjects
        elif (offline := account.unserved.get(name)) is not None:
            # it should store the messages, so they must not be acknowledged
            subjects = offline.subjects
        if not name.startswith("$MQTT_") and self._subjects.update(name, tuple(subjects)):
            self._changed(name, subjects)
