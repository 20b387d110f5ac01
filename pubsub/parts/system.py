"""Events and requests of the system account as a server part."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from pubsub.monitor.requests import page_requests
from pubsub.parts.part import ServerPart
from pubsub.system.message_traces import MessageTracer
from pubsub.system.services import SystemServices

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.part_interfaces import Reload
    from pubsub.parts.security import Security
    from pubsub.state.interfaces import IServerState, IWorker
    from pubsub.steps import Steps
    from pubsub.system.account_figures import AccountFigures

__all__ = ["SystemAccount"]


class SystemAccount(ServerPart):
    """Publishes events and answers requests; does nothing without a system account.

    :param state: the server's state, for monitoring pages.
    :param reload: reloads the configuration on request.
    :param worker: if the server has several workers, this one. Only the first one answers requests
        about the server, and publishes its statistics.
    :ivar services: ``None`` without a system account.
    """

    name = "system account"

    def __init__(
        self,
        security: Security,
        state: IServerState,
        figures: AccountFigures,
        context: ClientContext,
        reload: Callable[[], Steps[None] | None],
        *,
        worker: IWorker | None = None,
    ) -> None:
        self._worker = worker
        self.services: SystemServices | None = None
        self._lame_duck = False
        router = security.access.router
        if not security.system_account:
            # Messages that should only be traced are not delivered in any case.
            router.set_message_tracer(MessageTracer(None))
            return
        self.services = SystemServices(
            security.access,
            state,
            figures,
            context,
            page_requests(state),
            reload,
            security.accounts.remote_latency,
        )
        context.observer = self.services.events
        router.set_message_tracer(self.services.tracer)

    def start(self) -> None:
        """Answer requests, and publish statistics regularly."""
        if self.services is not None:
            worker = self._worker
            if worker is None:
                self.services.start()
            else:
                self.services.start(answers=worker.first, process=f"/{worker.index}")

    def apply(self, reload: Reload, prepared: None) -> None:
        """Publish the statistics at once if a reload has changed how they describe the server."""
        described = [
            (options.server_tags, options.server_metadata, options.feature_flags, options.jetstream)
            for options in (reload.old, reload.new)
        ]
        if self.services is not None and described[0] != described[1]:
            self.services.described_anew()

    def certificate_refused(self, event: str, fields: Mapping[str, Any], reason: str) -> None:
        """Publish an event about a certificate that OCSP has not confirmed."""
        if self.services is not None:
            self.services.events.certificate_refused(event, fields, reason)

    def enter_lame_duck(self) -> None:
        """Publish the lame duck event, once."""
        if self.services is not None and not self._lame_duck:
            self._lame_duck = True
            self.services.lame_duck()

    def stop(self) -> None:
        """Publish the shutdown event while clients are still connected."""
        if self.services is not None:
            self.services.stop()

    def close(self) -> None:
        """Close the system services, after the disconnect events of all clients were published."""
        if self.services is not None:
            self.services.close()
