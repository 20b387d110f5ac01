"""Answers the requests of browsers for the dashboard: the page, its files, and a stream of events.

The stream has an event ``sample`` each second with the figures of the whole server, ``health`` with
its problems, and ``table`` with one page of the table that the browser shows. Another table, order
or page means another stream, which is a WebSocket or an endless response. Without a viewer, no
timer runs and nothing is kept.
"""

from __future__ import annotations

import os
import re
import signal
from functools import partial
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from twisted.logger import Logger

from pubsub._release import VERSION
from pubsub.client.control import kick
from pubsub.errors import BadMonitorQuery
from pubsub.monitor.dashboard.inspector import Inspector, read_login, read_subject
from pubsub.monitor.dashboard.public import HEALTH, reduced_view
from pubsub.monitor.dashboard.samples import Sampler
from pubsub.monitor.dashboard.servers import own_server
from pubsub.monitor.dashboard.session import Session, View
from pubsub.monitor.dashboard.sockets import event_response
from pubsub.monitor.dashboard.tables import Tables
from pubsub.monitor.dashboard.viewer import Viewer
from pubsub.monitor.index import linked_pages, path_prefix
from pubsub.monitor.pages import Answer, not_found
from pubsub.steps import Slices

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime, ITransport

    from pubsub.client.context import ClientContext
    from pubsub.monitor.pages import Caller
    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["LINGER", "MAX_VIEWERS", "Dashboard"]

#: Maximum number of open dashboards. Each needs up to a hundredth of a core.
MAX_VIEWERS = 16
#: Seconds after the last viewer until the samples are dropped. A browser that shows another table
#: connects again, and must not find them gone.
LINGER = 5.0

_TEXT = "text/plain; charset=utf-8"
_STATIC = Path(__file__).with_name("static")
_TYPES = {
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
#: Nothing is loaded from other sites, no inline script runs, and no other page may show this one.
_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_HEADERS = {
    "Content-Security-Policy": _POLICY,
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "no-referrer",
    # the files belong to the running version
    "Cache-Control": "no-cache",
}
#: nginx would hold events back until its buffer is full.
_EVENT_HEADERS = {**_HEADERS, "X-Accel-Buffering": "no"}

_DONE = Answer(200, [b"ok\n"], _TEXT, _HEADERS)
_TOO_MANY = Answer(503, [b"There are too many open dashboards\n"], _TEXT, {"Retry-After": "10"})


class Dashboard:
    """The dashboard of one server.

    :param clock: the reactor.
    """

    _log = Logger()

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        self._state = state
        self._clock = clock
        self._slices = Slices(clock)
        #: for the table of each viewer, the session that sends it the health
        self._sessions: dict[Session, Session] = {}
        #: the clients that show messages, by the viewer
        self._inspected: dict[Viewer, ITransport] = {}
        self._end: IDelayedCall | None = None
        self._sampler = Sampler(state, clock, self._slices, self._sampled)
        self._tables = Tables(state, clock)

    def stop(self) -> None:
        """End everything, since the monitoring port is closed."""
        for session in list(self._sessions):
            self._ended(session)
        self._forget()
        self._slices.stop()

    def document(self, base: str, caller: Caller) -> Answer:
        """The page.

        :param base: ``http_base_path``.
        :param caller: an operator also gets the actions.
        """
        prefix = path_prefix(base)
        links = "\n".join(
            f'<a href="{escape(prefix + path[1:])}" title="{escape(about)}">{path}</a>'
            for path, _, about, _ in linked_pages(self._state.options)
        )
        info = self._state.info
        # without server_name, the name is the id of 56 letters
        name = f"Server {info.server_id[:6]}" if info.server_name == info.server_id else ""
        values = {
            "prefix": escape(prefix),
            "server": escape(name or info.server_name),
            "name": escape(info.server_name),
            "login": "yes" if self._state.options.http_login else "",
            "open": "yes" if self._is_open() else "",
            "about": escape(f"pubsub {VERSION}, compatible with nats-server {info.version}"),
            "links": links,
            "mqtt": "1" if self._state.mqtt is not None else "",
            "operator": escape(caller.name) if caller.operator else "",
        }
        text = (_STATIC / "index.html").read_text(encoding="utf-8")
        text = re.sub(r"{{(\w+)}}", lambda match: values[match[1]], text)
        return Answer(200, [text.encode("utf-8", "replace")], "text/html; charset=utf-8", _HEADERS)

    def _is_open(self) -> bool:
        """Whether the page may connect without asking, since credentials would change nothing."""
        options = self._state.options
        # A plugin may accept credentials without requiring them.
        has_plugin = options.authorization.plugin or options.authorization.plugins
        return options.http_login and not (self._state.info.auth_required or has_plugin)

    def answer(self, name: str, query: Query) -> Answer:
        """The answer to a request.

        :param name: the path below that of the dashboard.
        """
        if name == "events":
            return self._events(query)
        path = _STATIC / name
        # exactly the files of this package, whatever the path contains
        if path not in _STATIC.rglob("*") or path.suffix not in _TYPES:
            return not_found()
        return Answer(200, [path.read_bytes()], _TYPES[path.suffix], _HEADERS)

    def operate(self, name: str, query: Query, caller: Caller) -> Steps[Answer]:
        """Perform an action of an operator: ``kick`` closes the connection ``cid`` that began at
        ``start``, ``lame-duck`` starts the end of the ``server`` with this id, and ``messages``
        subscribes to ``subject``."""
        if name == "kick":
            return (yield from self._kick(query, caller))
        if name == "lame-duck":
            return self._lame_duck(query.text("server"), caller)
        return self._messages(query.text("subject"), caller) if name == "messages" else not_found()

    def _kick(self, query: Query, caller: Caller) -> Steps[Answer]:
        cid, workers = query.integer("cid"), self._state.workers
        try:
            start = float(query.text("start")) if query.text("start") else None
        except ValueError:
            raise BadMonitorQuery("start is not a number") from None
        if workers is not None:
            closed = yield from workers.combine("kick", cid, start)
        else:
            closed = kick(cast("ClientContext", self._state.registry.context), cid, start)
        if not closed:
            return Answer(404, [b"This connection has already ended. Nothing was closed.\n"], _TEXT)
        self._log.info("{user} has closed the connection {cid}", user=caller.name, cid=cid)
        return _DONE

    def _lame_duck(self, server: str, caller: Caller) -> Answer:
        control, workers = self._state.control, self._state.workers
        if server not in ("", self._state.info.server_id):
            return Answer(409, [b"The server has restarted, or is another one now\n"], _TEXT)
        if control.lame_duck:
            return Answer(409, [b"The server is in lame duck mode\n"], _TEXT)
        self._log.warn("{user} has started lame duck mode", user=caller.name)
        if workers is not None:
            # the supervisor passes it on to all workers
            os.kill(workers.pid, signal.SIGUSR2)
        else:
            control.enter_lame_duck()
        return _DONE

    def _messages(self, subject: str, caller: Caller) -> Answer:
        if len(self._inspected) >= MAX_VIEWERS:
            return _TOO_MANY
        login, subject = read_login(caller.login), read_subject(subject)

        def begin(request: Any) -> None:
            viewer = Viewer(request, self._clock)
            client = self._state.connect_in_process(Inspector(login, subject, viewer.send))
            self._inspected[viewer] = client
            request.notifyFinish().addErrback(
                lambda _: self._inspected.pop(viewer).loseConnection()
            )

        return Answer(200, (), "text/event-stream", _EVENT_HEADERS, begin)

    def disconnect(self) -> None:
        """Disconnect all viewers. They connect again if they still may."""
        for viewer in [*(session.viewer for session in self._sessions), *self._inspected]:
            viewer.abort()

    def _events(self, query: Query) -> Answer:
        view = self._tables.view(query)
        since = query.integer("since")
        if len(self._sessions) >= MAX_VIEWERS:
            return _TOO_MANY
        health: View = partial(own_server, self._state, is_public=query.is_public)
        if query.is_public:
            health = reduced_view(health, HEALTH)
        begin = partial(self._begin, view, health, since)
        return Answer(200, (), "text/event-stream", _EVENT_HEADERS, begin)

    def _begin(self, view: View, health: View, since: int, request: Any) -> None:
        """Start to send events to a viewer that has the samples until ``since``."""
        if self._end is not None:
            self._end.cancel()
            self._end = None
        self._sampler.start()
        self._tables.start()
        request = event_response(request, self._clock)
        session = Session(Viewer(request, self._clock), view, self._slices, self._clock)
        self._sessions[session] = Session(
            session.viewer, health, self._slices, self._clock, event="health"
        )
        request.notifyFinish().addErrback(lambda _: self._ended(session))
        session.viewer.send("samples", self._sampler.since(since))
        session.start()
        self._sessions[session].start()

    def _ended(self, session: Session) -> None:
        if session not in self._sessions:
            # The port was closed before this connection, and must leave no timer behind.
            return
        session.stop()
        self._sessions.pop(session).stop()
        if not self._sessions and self._end is None:
            self._end = self._clock.callLater(LINGER, self._forget)

    def _forget(self) -> None:
        """Release everything, since there are no viewers."""
        if self._end is not None and self._end.active():
            self._end.cancel()
        self._end = None
        self._sampler.stop()
        self._tables.stop()

    def _sampled(self, sample: dict[str, Any]) -> None:
        for session in list(self._sessions):
            session.viewer.send("samples", [sample])
