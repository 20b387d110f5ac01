"""The pages of ``prof_port``, which ``go tool pprof`` reads.

They are those of Go's packages ``net/http/pprof`` and ``expvar``. ``symbol`` and ``trace`` are
missing, as Python has neither addresses of functions nor such a trace.
"""

from __future__ import annotations

import sys

from pubsub.errors import BadMonitorQuery, PubSubError
from pubsub.monitor.expvarz import safe_arguments
from pubsub.monitor.index import document
from pubsub.monitor.pages import (
    ANYONE,
    HTML_HEADERS,
    METHOD_NOT_ALLOWED,
    Answer,
    Caller,
    expvars,
    not_found,
)
from pubsub.monitor.profilez import PROFILES, cpu_profile, snapshot
from pubsub.monitor.public import WITHHELD
from pubsub.monitor.query import Query
from pubsub.state.interfaces import IServerState
from pubsub.steps import Steps

__all__ = ["ProfilePages"]

_BASE = "/debug/pprof/"
_TEXT = "text/plain; charset=utf-8"
_FILE = "application/octet-stream"
_SAFE = {"X-Content-Type-Options": "nosniff"}
#: Go's default for the duration of a CPU profile, in seconds
_SECONDS = 30
#: The maximum duration in seconds; more samples would only need memory.
_MOST_SECONDS = 3600

#: title, description, and useful parameters
_DESCRIPTIONS = {
    "profile": ("CPU", "the functions that use CPU time, measured for some seconds", "seconds=5"),
    "goroutine": ("Threads", "what all threads are doing, and the delayed calls", "debug=2"),
    "heap": ("Objects", "the objects in memory by their type", "debug=1"),
    "allocs": ("Recent objects", "the objects since the latest garbage collections", "debug=1"),
    "threadcreate": ("Names of threads", "all threads", "debug=1"),
    "block": ("Blocking", "always empty", "debug=1"),
    "mutex": ("Locks", "always empty", "debug=1"),
    "cmdline": ("Command line", "the arguments of this process", ""),
}


class ProfilePages:
    """The profiles of this process."""

    def __init__(self, state: IServerState) -> None:
        self._state = state

    def stop(self) -> None:
        """End nothing when the port is closed, since a measurement ends with its request."""

    def disconnect_viewers(self) -> None:
        """Do nothing: each page is complete at once."""

    def answer(self, path: str, query: bytes, caller: Caller = ANYONE) -> Steps[Answer]:
        """The answer to a GET request; see :meth:`pubsub.monitor.pages.Pages.answer`."""
        is_public = caller.sees_only_figures(self._state)
        if path == "/debug/vars":
            return expvars(self._state, is_public=is_public)
        if path in (_BASE, _BASE.rstrip("/")):
            return self._index()
        name = path.removeprefix(_BASE)
        if name == path:
            return not_found()
        if is_public:
            # An empty profile would pass for that of an idle server.
            return _error(403, WITHHELD)
        if name == "cmdline":
            return Answer(
                200, ["\0".join(safe_arguments(sys.argv)).encode("utf-8", "replace")], _TEXT, _SAFE
            )
        parameters = Query(query)
        try:
            if name == "profile":
                seconds = _number(parameters, "seconds")
                duration = min(seconds, _MOST_SECONDS) if seconds > 0 else _SECONDS
                return _file(name, (yield from cpu_profile(self._state, duration * 10**9)))
            if name not in PROFILES:
                return _error(404, "Unknown profile")
            if parameters.text("seconds"):
                return _error(400, '"seconds" parameter is not supported for this profile type')
            debug = _number(parameters, "debug")
            found = yield from snapshot(self._state, name, debug)
        except PubSubError as error:
            return _error(500, f"Could not enable profiling: {error}")
        return Answer(200, [found], _TEXT, _SAFE) if debug > 0 else _file(name, found)

    def operate(self, path: str, query: bytes, caller: Caller) -> Steps[Answer]:
        """Refuse a POST request, since there is nothing to change."""
        yield
        return METHOD_NOT_ALLOWED

    def _index(self) -> Answer:
        entries = [
            (f"{_BASE}{name}", title, about, (example,) if example else ())
            for name, (title, about, example) in _DESCRIPTIONS.items()
        ]
        page = document(self._state.info.server_name, "Profiles of this server", "/", entries)
        return Answer(
            200, [page.encode("utf-8", "replace")], "text/html; charset=utf-8", HTML_HEADERS
        )


def _number(query: Query, name: str) -> int:
    """Return a parameter; 0 if it is not a number, as in Go."""
    try:
        return query.integer(name)
    except BadMonitorQuery:
        return 0


def _file(name: str, content: bytes) -> Answer:
    headers = {**_SAFE, "Content-Disposition": f'attachment; filename="{name}"'}
    return Answer(200, [content], _FILE, headers)


def _error(code: int, text: str) -> Answer:
    """Return an error that ``go tool pprof`` shows."""
    return Answer(code, [f"{text}\n".encode()], _TEXT, {**_SAFE, "X-Go-Pprof": "1"})
