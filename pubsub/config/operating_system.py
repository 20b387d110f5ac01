"""The options that Windows cannot have."""

from __future__ import annotations

from dataclasses import replace

from pubsub.config.options import Options
from pubsub.runtime.portable_sockets import MOST_CLIENTS
from pubsub.runtime.windows import IS_WINDOWS, missing_on_windows

__all__ = ["validate_system", "within_limits"]


def validate_system(options: Options) -> None:
    """Check that this operating system has the features that the options ask for.

    :raises InvalidOption: it lacks one.
    """
    if not IS_WINDOWS:
        return
    has_streams, store = options.jetstream.enabled, options.jetstream.backend
    for is_wanted, feature, path in (
        (options.workers != 1, "the option workers", "workers"),
        (has_streams and options.cluster.port, "JetStream in a cluster", "cluster"),
        (has_streams and options.gateway.port, "JetStream with gateways", "gateway"),
        (has_streams and store in ("sqlite", "postgresql"), f"the store {store}", "jetstream"),
        (options.syslog, "the local syslog", "syslog"),
        (options.remote_syslog.startswith("unix:"), "a Unix socket", "remote_syslog"),
    ):
        if is_wanted:
            raise options.places.error(missing_on_windows(feature), path)


def within_limits(options: Options) -> tuple[Options, tuple[str, ...]]:
    """Return the options with the limits of this system, and a warning if a file asks for more."""
    if not MOST_CLIENTS or options.max_connections <= MOST_CLIENTS:
        return options, ()
    lowered = replace(options, max_connections=MOST_CLIENTS)
    if options.max_connections == Options.max_connections:
        return lowered, ()
    text = f"warning: max_connections is lowered to {MOST_CLIENTS}, the limit on Windows"
    return lowered, (str(options.places.error(text, "max_connections")),)
