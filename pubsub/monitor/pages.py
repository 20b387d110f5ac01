"""Creates the response for a path and a query string; ``server`` reads and writes the HTTP.

The status codes, headers and texts are those of nats-server 2.15.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from twisted.logger import Logger

from pubsub._release import VERSION
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.errors import BadMonitorQuery, go_quote
from pubsub.monitor.accountz import accountz
from pubsub.monitor.accstatz import accstatz
from pubsub.monitor.combined import combined
from pubsub.monitor.connz import ConnzOptions, connz
from pubsub.monitor.expvarz import expvarz
from pubsub.monitor.gatewayz import GatewayzOptions, gatewayz
from pubsub.monitor.healthz import HealthzOptions, healthz
from pubsub.monitor.index import index, linked_pages
from pubsub.monitor.jsz import JszOptions, jsz
from pubsub.monitor.leafz import LeafzOptions, leafz
from pubsub.monitor.metrics.late import import_late
from pubsub.monitor.mqtt import mqttz
from pubsub.monitor.public import WITHHELD, reduced
from pubsub.monitor.public_pages import SHAPES
from pubsub.monitor.query import Query
from pubsub.monitor.routez import RoutezOptions, routez
from pubsub.monitor.subsz import SubszOptions, subsz
from pubsub.monitor.varz import varz
from pubsub.state.interfaces import IServerState
from pubsub.steps import Steps, discard, result_of
from pubsub.wire.gojson import go_json
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.client.context import ClientContext
    from pubsub.monitor.dashboard.logins import Logins
    from pubsub.monitor.dashboard.site import Dashboard
    from pubsub.monitor.metrics.page import MetricsPage
    from pubsub.monitor.stalls import Stall

__all__ = ["ANYONE", "Answer", "Caller", "Pages", "normal_base_path"]

_TEXT = "text/plain; charset=utf-8"
_HTML = "text/html; charset=utf-8"
#: The index may load no other resource.
_POLICY = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; frame-ancestors 'none'"
HTML_HEADERS = {"Content-Security-Policy": _POLICY, "X-Content-Type-Options": "nosniff"}


@dataclass(frozen=True)
class Answer:
    """An HTTP response."""

    code: int
    #: the body, in pieces: it can be long
    body: Sequence[bytes]
    content_type: str
    headers: Mapping[str, str] = field(default_factory=dict)
    #: writes the body to the request, instead of ``body``, if it grows while the client reads it
    write: Callable[[Any], object] | None = None


@dataclass(frozen=True)
class Caller:
    """The sender of a request."""

    #: the header ``Accept``
    accept: str = ""
    #: its name for the log, ``""`` without ``http_users``
    name: str = ""
    #: whether it may close connections and stop the server
    operator: bool = False
    #: the header ``Nats-Login``, see :func:`pubsub.monitor.dashboard.inspector.read_login`
    login: str = field(default="", repr=False)
    #: it is a page of another site, or is on another machine and has no credentials
    is_stranger: bool = False

    def sees_only_figures(self, state: IServerState) -> bool:
        """Whether :mod:`pubsub.monitor.public` applies."""
        return self.is_stranger and state.options.has_logins


#: A caller on this machine without ``http_users``. It may look at everything, and change nothing.
ANYONE = Caller()

#: A page that will be sent as JSON, or a whole response; or the steps that create a page.
Page: TypeAlias = "Mapping[str, Any] | Answer | Steps[Mapping[str, Any]] | Steps[Answer]"


class Pages:
    """The pages of one server.

    :param state: the server.
    :param clock: the reactor, whose delays are on ``/metrics``.
    :param base_path: ``http_base_path``: the prefix of all paths, ``""`` for none.
    :param stalls: the latest stalls of the reactor, which are on ``/debug``.
    """

    _log = Logger()

    def __init__(
        self,
        state: IServerState,
        clock: IReactorTime,
        base_path: str = "",
        stalls: Iterable[Stall] = (),
    ) -> None:
        self._state = state
        self._stalls = stalls
        self._clock = clock
        self._metrics_page: MetricsPage | None = None
        self._dashboard: Dashboard | None = None
        self._base = normal_base_path(base_path)
        self._dashboard_base = posixpath.join(self._base, "dashboard/")
        self._logins: Logins | None = None
        #: where the dashboard connects as a client
        self.login_path = posixpath.join(self._dashboard_base, "login")
        self._debug_path = posixpath.join(self._base, "debug")
        # anyone who reaches the port can request checks that fail
        self._failures = RateLimitedLog(state.now, "health checks")
        pages: dict[str, Callable[[Query], Page]] = {
            "/varz": self._varz,
            "/stacksz": self._stacksz,
            "/ipqueuesz": self._ipqueuesz,
            "/raftz": self._raftz,
            "/debug/vars": self._expvarz,
            "/connz": self._connz,
            "/routez": self._routez,
            "/gatewayz": self._gatewayz,
            "/leafz": self._leafz,
            "/subsz": self._subsz,
            "/subscriptionsz": self._subsz,
            "/healthz": self._healthz,
            "/accountz": self._accountz,
            "/accstatz": self._accstatz,
            "/jsz": self._jsz,
            "/mqttz": self._mqttz,
            "/metrics": self._metrics,
        }
        self._pages = {posixpath.join(self._base, name[1:]): page for name, page in pages.items()}
        self._pages[self._base] = self._index

    @property
    def dashboard_base(self) -> str:
        """The start of the paths of the dashboard's files, logins and actions."""
        return self._dashboard_base

    def stop(self) -> None:
        """End the measurements for ``/metrics`` and the dashboard, since the monitoring port is
        closed."""
        if self._metrics_page is not None:
            self._metrics_page.stop()
        if self._dashboard is not None:
            self._dashboard.stop()

    def answer(self, path: str, query: bytes, caller: Caller = ANYONE) -> Steps[Answer]:
        """The answer to a GET request.

        :param path: the decoded path.
        :param query: the query string as it was sent.
        :param caller: browsers get the dashboard at the path ``/``, and programs a list of all
            pages.
        """
        # The Helm chart's exporter requests //varz, which nats-server redirects to /varz.
        page = self._pages.get(re.sub("//+", "/", path))
        if path.startswith(self._dashboard_base):
            page = self._dashboard_file(path[len(self._dashboard_base) :])
        elif path == self._base and "text/html" in caller.accept and query != b"plain":
            page = self._dashboard_page(caller)
        elif path == self._debug_path and self._state.options.http_debug:
            page = self._debug_page(caller)
        if page is None:
            return not_found()
        is_limited = caller.sees_only_figures(self._state)
        # the first of two equal parameters counts
        parameters = Query(b"public=true&" * is_limited + query)
        try:
            found = yield from result_of(page(parameters))
        except BadMonitorQuery as error:
            return Answer(400, [str(error).encode("utf-8", "replace")], _TEXT)
        if caller.sees_only_figures(self._state) and not is_limited:
            # A reload has added logins, and could not end this stream of events yet.
            return (yield from self.answer(path, query, caller))
        if not isinstance(found, Answer):
            shape = SHAPES.get(posixpath.basename(path), {})
            shown = reduced(found, shape) if parameters.is_public else found
            body = yield from go_json_pieces(shown, indent=2)
            yield from discard(found)
            found = _json(200, body)
        if parameters.is_public:
            return replace(found, headers={**found.headers, "Pubsub-Withheld": WITHHELD})
        if self._state.options.has_logins:
            # or a browser could give its cached copy to a page of another site
            return replace(found, headers={**found.headers, "Vary": "Origin"})
        return found

    def end_events(self) -> None:
        """End the streams of events. The dashboards connect again, and get what they may see."""
        if self._dashboard is not None:
            self._dashboard.disconnect()

    def disconnect_viewers(self) -> None:
        """Disconnect the open dashboards, since the users have changed."""
        self.end_events()
        if self._logins is not None:
            self._logins.disconnect()

    def check_logins(self) -> None:
        """End the logins that the options would refuse after a reload."""
        if self._logins is not None:
            self._logins.check()

    def logins(self) -> Steps[Logins]:
        """Return the object that answers requests for :attr:`login_path`."""
        if self._logins is None:
            module = yield from import_late("pubsub.monitor.dashboard.logins")
            context = cast("ClientContext", self._state.registry.context)
            self._logins = self._logins or module.Logins(context)
        return self._logins

    def operate(self, path: str, query: bytes, caller: Caller) -> Steps[Answer]:
        """Perform an action of the dashboard, and return the answer to its POST request."""
        name = path.removeprefix(self._dashboard_base)
        if name == path:
            return METHOD_NOT_ALLOWED
        if not caller.operator:
            return _FORBIDDEN
        try:
            dashboard = yield from self._load_dashboard()
            return (yield from dashboard.operate(name, Query(query), caller))
        except BadMonitorQuery as error:
            return Answer(400, [str(error).encode("utf-8", "replace")], _TEXT)

    def _count(self, page: str) -> None:
        requests = self._state.http_requests
        requests[page] = requests.get(page, 0) + 1

    def _index(self, query: Query) -> Answer:
        self._count("/")
        info = self._state.info
        version = f"pubsub {VERSION}, compatible with nats-server {info.version}"
        pages = linked_pages(self._state.options)
        page = index(info.server_name, version, self._base, pages)
        return Answer(200, [page.encode("utf-8", "replace")], _HTML, HTML_HEADERS)

    def _dashboard_page(self, caller: Caller) -> Callable[[Query], Steps[Answer]]:
        def page(query: Query) -> Steps[Answer]:
            self._count("/")
            return (yield from self._load_dashboard()).document(self._base, caller)

        return page

    def _dashboard_file(self, name: str) -> Callable[[Query], Steps[Answer]]:
        def page(query: Query) -> Steps[Answer]:
            return (yield from self._load_dashboard()).answer(name, query)

        return page

    def _debug_page(self, caller: Caller) -> Callable[[Query], Steps[Answer]]:
        def page(query: Query) -> Steps[Answer]:
            if not caller.operator:
                return _FORBIDDEN
            module = yield from import_late("pubsub.monitor.debug_page")
            answer: Answer = yield from module.debug_page(self._state, self._stalls, query, caller)
            return answer

        return page

    def _load_dashboard(self) -> Steps[Dashboard]:
        if self._dashboard is None:
            module = yield from import_late("pubsub.monitor.dashboard.site")
            self._dashboard = self._dashboard or module.Dashboard(self._state, self._clock)
        return self._dashboard

    def _varz(self, query: Query) -> Page:
        self._count("/varz")
        return combined(self._state, varz)

    def _stacksz(self, query: Query) -> Steps[Answer]:
        if query.is_public:
            return Answer(200, [f"{WITHHELD}\n".encode()], _TEXT)
        # imported here, because this page is for debugging only
        from pubsub.monitor.stacksz import stacksz

        text = yield from stacksz(self._state)
        return Answer(200, [text.encode("utf-8", "replace")], _TEXT)

    def _ipqueuesz(self, query: Query) -> Page:
        """The queues between the threads of nats-server. This server has none."""
        query.boolean("all")
        return {}

    def _raftz(self, query: Query) -> Page:
        service = self._state.jetstream
        if service is None or service.cluster is None:
            return Answer(404, [b"No Raft nodes registered"], _TEXT)
        from pubsub.monitor.raftz import raftz

        return raftz(service.cluster, query.text("acc"), query.text("group"))

    def _mqttz(self, query: Query) -> Page:
        chosen = query.text("acc"), query.text("client_id"), query.boolean("sessions")
        return mqttz(self._state, *chosen, query.integer("offset"), query.integer("limit"))

    def _expvarz(self, query: Query) -> Answer:
        return expvars(self._state, is_public=query.is_public)

    def _connz(self, query: Query) -> Page:
        options = ConnzOptions.from_query(query)
        self._count("/connz")
        filters = options.user, options.mqtt_client, options.filter_subject.removeprefix(">")
        if query.is_public and any(filters):
            # A match would confirm a guess.
            options = replace(options, state="none")
        return combined(self._state, connz, options)

    def _routez(self, query: Query) -> Page:
        options = RoutezOptions.from_query(query)
        self._count("/routez")
        return routez(self._state, options)

    def _gatewayz(self, query: Query) -> Page:
        self._count("/gatewayz")
        return gatewayz(self._state, GatewayzOptions.from_query(query))

    def _leafz(self, query: Query) -> Page:
        self._count("/leafz")
        return leafz(self._state, LeafzOptions.from_query(query))

    def _subsz(self, query: Query) -> Page:
        self._count("/subsz")
        options = SubszOptions.from_query(query)
        if query.is_public:
            # With ``test``, even their number would confirm a guess.
            options = replace(options, subscriptions=False)
        return combined(self._state, subsz, options)

    def _accountz(self, query: Query) -> Page:
        self._count("/accountz")
        return combined(self._state, accountz, query.text("acc"))

    def _accstatz(self, query: Query) -> Page:
        self._count("/accstatz")
        return accstatz(self._state, query)

    def _jsz(self, query: Query) -> Page:
        self._count("/jsz")
        return jsz(self._state, JszOptions.from_query(query))

    def _metrics(self, query: Query) -> Steps[Answer]:
        self._count("/metrics")
        if self._metrics_page is None:
            module = yield from import_late("pubsub.monitor.metrics.page")
            self._metrics_page = self._metrics_page or module.MetricsPage(self._state, self._clock)
        return Answer(*(yield from self._metrics_page.answer(is_public=query.is_public)))

    def _healthz(self, query: Query) -> Steps[Answer]:
        self._count("/healthz")
        health = yield from healthz(self._state, HealthzOptions.from_query(query))
        reason = ""
        if "error" in health.page:
            reason = go_quote(health.page["error"].encode())
        elif "errors" in health.page:
            reason = f"{len(health.page['errors'])} errors"
        if reason and self._failures.admits("/healthz"):
            self._log.warn("Healthcheck failed: {reason}", reason=reason)
        shown = reduced(health.page, SHAPES["healthz"]) if query.is_public else health.page
        return _json(health.code, [go_json(shown)])


_FORBIDDEN = Answer(403, [b"Only operators in http_users may do this\n"], _TEXT)
METHOD_NOT_ALLOWED = Answer(405, [b"Method Not Allowed\n"], _TEXT, {"Allow": "GET, HEAD"})


def not_found() -> Answer:
    """The answer for an unknown path."""
    return Answer(404, [b"404 page not found\n"], _TEXT, {"X-Content-Type-Options": "nosniff"})


def expvars(state: IServerState, *, is_public: bool = False) -> Answer:
    """``/debug/vars``, with one line for each variable, as in Go."""
    page = expvarz(state)
    names = ["memstats"] if is_public else page
    variables = (go_json({name: page[name]})[1:-1] for name in names)
    body = [b"{\n", b",\n".join(variables), b"\n}\n"]
    return Answer(200, body, "application/json; charset=utf-8")


def normal_base_path(path: str) -> str:
    """``http_base_path`` with a slash before it and none after it; ``/`` for none."""
    return "/" + posixpath.normpath(f"/{path}").strip("/")


def _json(code: int, body: Sequence[bytes]) -> Answer:
    return Answer(code, body, "application/json", {"Access-Control-Allow-Origin": "*"})
