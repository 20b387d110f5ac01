"""A client id is not enough to take the session of another user."""

from __future__ import annotations

import sys

import pytest

from pubsub.interfaces import Permissions
from pubsub.mqtt.clients import store_channel
from pubsub.mqtt.takeover_rights import may_take_over, takeover_rights
from tests.mqtt.device import LastWill
from tests.mqtt.inside import _running
from tests.support.patience import wait_for

_ALLOWED = {"ann": "ann.>", "heir": "ann.>", "eve": "eve.>", "admin": ">"}
USERS = [
    {"user": name, "password": "secret", "permissions": {"subscribe": subject}}
    for name, subject in _ALLOWED.items()
]
CONFIG = "authorization { timeout: 30, users: [%s] }\n" % "\n".join(  # noqa: UP031
    f'{{ user: {name}, password: secret, permissions {{ subscribe: "{subject}" }} }}'
    for name, subject in _ALLOWED.items()
)


def _login(user):
    return {"user": user, "password": "secret"}


@pytest.mark.parametrize(
    ("lists", "owner", "filters", "is_allowed"),
    [
        ({"subscribe_allow": "a"}, "other", ["a", "b"], False),
        ({"subscribe_allow": "a"}, "other", ["a"], True),
        ({"subscribe_allow": "a"}, "other", [], True),
        ({"subscribe_allow": "a"}, "self", ["b"], True),
        ({"subscribe_allow": "a"}, "", ["b"], True),
        ({"subscribe_allow": ()}, "other", ["a"], False),
        ({"subscribe_allow": "a.>"}, "other", ["a.>"], False),
        ({"subscribe_allow": ("a", "a.>")}, "other", ["a.>"], True),
        ({"subscribe_allow": "a g"}, "other", ["a g"], True),
        ({"subscribe_allow": "a g"}, "other", ["a h"], False),
        ({"subscribe_deny": "a.*"}, "other", ["a.b"], False),
        ({"subscribe_deny": "a.b"}, "other", ["a.*", "c g"], True),
        ({"publish_allow": ()}, "other", ["a"], True),
        ({"publish_allow": "$GRANT.NONE", "subscribe_allow": ()}, "other", ["a"], True),
    ],
)
def test_only_a_foreign_session_with_a_denied_filter_is_refused(lists, owner, filters, is_allowed):
    pairs = [each.encode().partition(b" ")[::2] for each in filters]
    assert may_take_over(takeover_rights("self", Permissions(**lists)), owner, pairs) == is_allowed


@pytest.mark.parametrize("workers", [1, 2] if sys.platform == "linux" else [1])
def test_a_session_outlasts_the_attempts_of_a_stranger(start, workers):
    site = start(f"{CONFIG}workers: {workers}")
    admin = site.device(**_login("admin"))
    ann = site.session("a", will=LastWill("will"), **_login("ann"))
    assert ann.subscribe("ann/x") == admin.subscribe("will") == [1]

    def attempt():
        for clean in (True, False) * 2:
            site.device("a", 4, code=5, clean=clean, will=LastWill("will"), **_login("eve"))
            site.device("a", 5, code=0x87, clean=clean, will=LastWill("will"), **_login("eve"))

    attempt()
    admin.publish("ann/x", b"live")
    assert (ann.payloads(1), ann.unread(), admin.unread()) == ([b"live"], 0, 0)
    ann.leave()
    admin.publish("ann/x", b"queued")
    site.server.restart()
    attempt()
    assert "The client id is that of another user" in site.server.log
    heir = site.session("a", **_login("heir"))
    assert (heir.present, heir.payloads(1)) == (True, [b"queued"])
    site.device("a", **_login("admin")).leave()
    site.device("a", **_login("eve"))


def test_a_clean_session_stays_connected(start):
    site = start(CONFIG)
    ann = site.device("a", **_login("ann"))
    ann.subscribe("ann/x")
    site.device("a", code=5, **_login("eve"))
    assert ann.unsubscribe("ann/x") == []
    site.device("a", **_login("eve"))
    assert ann.end() is None


@pytest.mark.parametrize(("user", "is_kept"), [("eve", True), ("heir", False)])
def test_a_clean_start_without_the_store_is_checked_later(tmp_path, monkeypatch, user, is_kept):
    # The rights must stay in the list of their operation.
    monkeypatch.setattr(store_channel, "_OPERATIONS", 1)
    with _running(tmp_path, authorization={"users": USERS, "timeout": 30}) as inside:
        with inside.device(clean=False, **_login("ann")) as ann:
            ann.subscribe("ann/x")
            ann.leave()
        channel = inside.call(lambda server: server.mqtt.broker.account("$G").channel)
        with monkeypatch.context() as outage:
            outage.setattr(store_channel.StoreChannel, "patience", 0.0)
            outage.setattr(store_channel.StoreChannel, "open", lambda self: None)
            inside.call(lambda server: channel._end("an outage"))
            with inside.device(**_login(user)) as device:
                assert device.code == 0
                device.leave()
            wait_for(lambda: channel.notes)
            inside.call(lambda server: channel._context.deadlines.cancel(channel._deadline))
        inside.call(lambda server: channel.open())
        wait_for(lambda: not channel.notes)
        with inside.device(clean=False, **_login("ann")) as ann:
            assert ann.present == is_kept
