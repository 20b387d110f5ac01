"""Creates the service for a stream of MQTT. A server runs it even without an MQTT port."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.mqtt import names
from pubsub.mqtt.publisher import Publisher
from pubsub.mqtt.store.old_streams import OLD_STREAMS, OldStreamService
from pubsub.mqtt.store.retained import RetainedService
from pubsub.mqtt.store.service import SessionService

if TYPE_CHECKING:
    from pubsub.accounts.registry import Accounts
    from pubsub.config.options import Options
    from pubsub.interfaces import IRouter
    from pubsub.jetstream.interfaces import IStreamService
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.mqtt.channel import AfterRoutes

__all__ = ["create_service"]


def create_service(
    account: JetStreamAccount,
    hosted: HostedStream,
    router: IRouter,
    accounts: Accounts,
    options: Callable[[], Options],
    after_routes: AfterRoutes | None,
) -> IStreamService | None:
    """Return the service of a stream, if it has one."""
    config = hosted.stream.config
    # a mirror takes no messages, and must not be changed
    if (
        config.name not in (names.RETAINED_STREAM, names.STATE_STREAM, *OLD_STREAMS)
        or config.mirror
    ):
        return None
    publisher = Publisher(
        router, accounts, account.name, account.clock, account.faults, lambda: options().max_payload
    )
    publisher.domain = account.domain
    if config.name in OLD_STREAMS:
        return OldStreamService(hosted, publisher)
    if config.name == names.RETAINED_STREAM:
        return RetainedService(hosted, publisher, options().mqtt.js_api_timeout, after_routes)
    return SessionService(hosted, account, router, publisher, options)
