"""The HTTP ports for monitoring and profiles, and ``log_stalls``."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.errors import ReloadRefused
from pubsub.parts.part import ServerPart
from pubsub.process import startup

if TYPE_CHECKING:
    from collections.abc import Sequence

    from twisted.internet.defer import Deferred

    from pubsub.config.options import Options
    from pubsub.monitor.access import HttpUsers
    from pubsub.monitor.ports import MonitoringPorts
    from pubsub.monitor.stalls import Stall, StallLog
    from pubsub.part_interfaces import Reload
    from pubsub.parts.tls import ClientListenerTls
    from pubsub.state.interfaces import IServerState

__all__ = ["Monitoring"]

#: The number of stalls on ``/debug``.
_STALLS = 20
#: Seconds of the shortest stall on ``/debug``, and in the log, without ``log_stalls``.
_STALL = 0.1


class Monitoring(ServerPart):
    """``http_port``, ``https_port``, ``prof_port`` and ``log_stalls``.

    :param state: the server whose state the pages show.
    :param tls: the TLS of the client listener, which HTTPS also uses.
    """

    name = "monitoring"
    _log = Logger()

    def __init__(self, state: IServerState, reactor: Any, tls: ClientListenerTls) -> None:
        self._state = state
        self._reactor = reactor
        self._tls = tls
        self._ports: MonitoringPorts | None = None
        self._stalls: StallLog | None = None
        self._latest_stalls: deque[Stall] = deque(maxlen=_STALLS)

    @property
    def port(self) -> int:
        """The HTTP port; 0 without one."""
        return self._ports.http_port if self._ports is not None else 0

    def addresses(self) -> Sequence[tuple[str, str, int]]:
        """Scheme, configured host, and port of the monitoring port, if it is open."""
        return self._ports.addresses() if self._ports is not None else ()

    def profile_addresses(self) -> Sequence[tuple[str, str, int]]:
        """The same for the port for profiles."""
        return self._ports.profile_addresses() if self._ports is not None else ()

    def open(self) -> None:
        """Open the configured ports.

        :raises pubsub.errors.ListenError: an address is not available.
        """
        options = self._state.options
        if not (options.http_port or options.https_port or options.prof_port):
            return
        # imported here, because twisted.web is slow to import and only servers with such a port
        # need it
        from pubsub.monitor.ports import MonitoringPorts

        self._ports = MonitoringPorts(
            self._state, self._reactor, self._tls.current, self._latest_stalls
        )
        self._ports.open()
        for _, _, port in self.profile_addresses():
            startup.log_lines(self._log, startup.profiling_line(port))
        for scheme, host, port in self.addresses():
            startup.log_lines(self._log, startup.monitoring_line(scheme, host, port))

    def start(self) -> None:
        """Begin to check for stalls."""
        self._check_stalls(_threshold(self._state.options))

    def prepare(self, options: Options) -> HttpUsers | None:
        """Read the new ``http_users``.

        :raises pubsub.errors.InvalidOption: a hash is invalid.
        :raises pubsub.errors.ReloadRefused: the port would have to request certificates from now
            on, or no longer.
        """
        old, new = (
            any(user.certificate for user in each.http_users)
            for each in (self._state.options, options)
        )
        if old != new:
            raise ReloadRefused("http_users.certificate", old, new)
        if self._ports is None or not options.http_users:
            return None
        from pubsub.monitor.ports import make_users

        return make_users(options, self._reactor)

    def apply(self, reload: Reload, prepared: HttpUsers | None) -> None:
        """Use the new ``tls``, options for HTTP, and ``log_stalls``."""
        if self._ports is not None:
            # also with equal options, because the contents of ``ca_file`` may have changed
            self._ports.check_tls()
            reload.afterwards.append(self._ports.check_logins)
            if reload.new.http_users != reload.old.http_users:
                self._ports.use(prepared)
            elif reload.new.has_logins != reload.old.has_logins:
                self._ports.end_events()
        if _threshold(reload.new) != _threshold(reload.old):
            self._check_stalls(_threshold(reload.new))

    def _check_stalls(self, threshold: float) -> None:
        if self._stalls is not None:
            self._stalls.stop()
            self._stalls = None
        if threshold:
            # imported here, because few servers have this option
            from pubsub.monitor.stalls import StallLog

            self._stalls = StallLog(self._reactor, threshold, self._latest_stalls)
            self._stalls.start()

    def close(self) -> Deferred[None] | None:
        """Close the ports and their connections."""
        self._check_stalls(0.0)
        return self._ports.close() if self._ports is not None else None


def _threshold(options: Options) -> float:
    """Seconds of the shortest stall to be logged; 0.0 for none."""
    return options.log_stalls or (_STALL if options.http_debug else 0.0)
