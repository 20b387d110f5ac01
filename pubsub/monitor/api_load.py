"""The figures of the JetStream API's admission control, for the metrics and the dashboard."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.state.interfaces import IServerState

__all__ = ["admission_figures"]


def admission_figures(state: IServerState) -> dict[str, float]:
    """Return the counters, which are 0 without JetStream.

    Workers need no sum: all requests enter at the first one, which also has the monitoring port.
    """
    admission = state.jetstream.entry.admission if state.jetstream is not None else None
    return {
        "api_begun": admission.begun if admission else 0,
        "api_refused": admission.refused if admission else 0,
        "api_waited": admission.waited if admission else 0,
        "api_waiting": admission.waiting if admission else 0,
    }
