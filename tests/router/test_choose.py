"""The choice of a router backend."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import pytest
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.config.options import AuthorizationOptions, CalloutOptions, Options
from pubsub.errors import BackendUnavailable
from pubsub.interfaces import ILink, IRouter, IRouterBackend, RouterSettings
from pubsub.router.choose import (
    better_backends,
    choose,
    choose_backend,
    create_router,
    passed_over,
    router_settings,
)
from pubsub.router.completeness import check_router
from pubsub.router.mqtt_interfaces import IMqttLink, ITickets
from pubsub.router.python.backend import PythonBackend


@implementer(IRouterBackend)
class Backend:
    def __init__(self, name: str, priority: int, reason: str = "") -> None:
        self.name = name
        self.priority = priority
        self.reason = reason

    def unavailable(self) -> str:
        return self.reason

    def create(self, settings: RouterSettings) -> IRouter:
        return PythonBackend().create(settings)


FAST = Backend("fast", 10)
BROKEN = Backend("broken", 20, "it was not compiled")
SLOW = Backend("slow", 0)


def test_router_is_created_from_the_options() -> None:
    router, name = create_router(Options(router="python", max_pending=5), Clock())
    assert (name, router.settings.max_pending) == ("python", 5)
    with pytest.raises(BackendUnavailable, match="there is no router 'x'"):
        create_router(Options(router="x"), Clock())


def test_python_backend_is_found_by_name() -> None:
    backend = choose_backend("python")
    assert backend.name == "python"
    assert backend.create(RouterSettings()).name == "python"


def test_auto_selects_an_available_backend() -> None:
    assert choose_backend("auto").unavailable() == ""
    assert choose_backend().name == choose_backend("auto").name


def test_auto_selects_the_available_backend_with_the_highest_priority() -> None:
    assert choose("auto", [SLOW, BROKEN, FAST]) is FAST
    assert choose("auto", [SLOW, BROKEN]) is SLOW


def test_named_backend_is_selected() -> None:
    assert choose("slow", [SLOW, BROKEN, FAST]) is SLOW


@pytest.mark.parametrize(
    ("name", "backends", "text"),
    [
        ("qick", [SLOW, FAST], "there is no router 'qick': choose one of auto, fast, slow"),
        (
            "broken",
            [SLOW, BROKEN],
            'no router can run here: broken: it was not compiled; use "auto" to select one',
        ),
        ("auto", [BROKEN], "no router can run here: broken: it was not compiled"),
        (
            "auto",
            [],
            "no router backend was found: is twisted/plugins/pubsub_plugin.py installed?",
        ),
    ],
)
def test_unavailable_backend_is_refused_with_reason_and_advice(
    name: str, backends: list[IRouterBackend], text: str
) -> None:
    with pytest.raises(BackendUnavailable) as caught:
        choose(name, backends)
    assert str(caught.value) == text


def test_better_unavailable_backends_are_listed_with_their_reasons() -> None:
    """The log explains why the server uses the slower router."""
    assert passed_over("auto", "slow", [SLOW, BROKEN]) == ["broken: it was not compiled"]
    assert passed_over("auto", "fast", [FAST, SLOW]) == []


def test_explicit_choice_lists_no_better_backends() -> None:
    assert passed_over("slow", "slow", [SLOW, BROKEN]) == []
    assert better_backends("python", "python") == []


def test_router_settings_come_from_the_options() -> None:
    options = Options(
        max_control_line=9, max_pending=99, max_sub_tokens=3, no_fast_producer_stall=True
    )
    settings = router_settings(options)
    assert (settings.max_control_line, settings.max_pending, settings.max_sub_tokens) == (9, 99, 3)
    assert settings.no_fast_producer_stall
    assert settings.cache
    assert not router_settings(Options(disable_sublist_cache=True)).cache


def test_connect_may_be_longer_if_clients_send_jwts() -> None:
    callout = AuthorizationOptions(auth_callout=CalloutOptions("A"))
    for options, longest in (
        (Options(), 4096),
        (Options(max_control_line=9000), 9000),
        (Options(operator=("x",)), 65536),
        (Options(trusted_keys=("O",)), 65536),
        (Options(authorization=callout), 65536),
        (Options(operator=("x",), max_control_line=100_000), 100_000),
        (Options(operator=("x",), max_control_line=1024), 1024),
        (Options(operator=("x",), max_connect_line=5000), 5000),
    ):
        assert router_settings(options).max_connect_line == longest


class Wrapper:
    """An object of a plugin: it has all members of the Python router's, except ``lacking``."""

    def __init__(self, inner: object, lacking: Collection[str]) -> None:
        self._inner, self._lacking = inner, lacking

    def __getattr__(self, name: str) -> Any:
        if name in self._lacking:
            raise AttributeError(name)
        found = getattr(self._inner, name)
        if name not in ("attach", "mqtt_link", "mqtt_tickets"):
            return found
        return lambda first, *rest: Wrapper(
            found(getattr(first, "_inner", first), *rest), self._lacking
        )


def create_wrapped(monkeypatch: pytest.MonkeyPatch, *lacking: str) -> IRouter:
    backend = Backend("mine", 0)
    monkeypatch.setattr(backend, "create", lambda it: Wrapper(SLOW.create(it), lacking))
    monkeypatch.setattr("pubsub.router.choose.installed", lambda _: [backend])
    return create_router(Options(router="mine"), Clock())[0]


def test_check_of_a_complete_router_leaves_nothing_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    router = create_wrapped(monkeypatch)
    assert list(router.subscriptions()) == []
    assert all(map(router.remove_account, list(router.accounts())))


@pytest.mark.parametrize(
    ("interface", "lacking"),
    [
        (IRouter, ("advance_delivery", "header_editors", "mqtt_link")),
        (ILink, ("filter_senders", "restrict", "set_guard")),
        (IMqttLink, ("reservations",)),
        (ITickets, ("suspend",)),
    ],
)
def test_router_that_lacks_members_is_refused(
    monkeypatch: pytest.MonkeyPatch, interface: Any, lacking: tuple[str, ...]
) -> None:
    text = f"router mine lacks members of {interface.__name__}: {', '.join(lacking)}$"
    with pytest.raises(BackendUnavailable, match=text):
        create_wrapped(monkeypatch, *lacking)


def test_routers_of_this_package_pass_the_check(backend: IRouterBackend) -> None:
    check_router(backend.create(RouterSettings()), backend.name)
