"""Checks that the router of a plugin has all members, since the server calls them unasked."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pubsub.errors import UnfitPlugin
from pubsub.interfaces import GLOBAL_ACCOUNT, ILink, IRouter, PeerKind
from pubsub.plugin_support.objects import check_object
from pubsub.router.mqtt_interfaces import IMqttLink, ITickets

__all__ = ["check_router"]

#: the members that return steps or iterators
_ITERATED = ("each_subscription", "expire_responses", "subscriptions")


class _IdleHandler:
    """The handler of the trial link: it ignores all events."""

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *arguments: None


def check_router(router: IRouter, label: str) -> None:
    """Check a new router, and a link and tickets that it creates for this purpose.

    :param label: names the router in errors.
    :raises UnfitPlugin: members are missing, or a call would not run their code.
    """
    handler: Any = _IdleHandler()
    _check(router, label, IRouter)
    link = router.attach(handler, PeerKind.CLIENT, 0, GLOBAL_ACCOUNT)
    _check(link, label, ILink)
    _check(router.mqtt_link(link, handler, 0), label, IMqttLink)
    link.close()
    tickets = router.mqtt_tickets(GLOBAL_ACCOUNT, b"$MQTT.JSA.trial")
    _check(tickets, label, ITickets)
    tickets.close()


def _check(given: object, label: str, interface: Any) -> None:
    check_object(given, label, interface, iterated=_ITERATED)
    if missing := sorted(name for name in interface.names() if not hasattr(given, name)):
        raise UnfitPlugin(f"{label} lacks members of {interface.__name__}: {', '.join(missing)}")
