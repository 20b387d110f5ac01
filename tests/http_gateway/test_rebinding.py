"""A page of another site, whose name resolves to this machine, gets nothing without a secret."""

from __future__ import annotations

import time
from email.utils import parsedate_to_datetime

import pytest

from tests.http_gateway.caller import GATEWAY, basic

USERS = """
authorization { users: [ { user: guest }, { user: ann, password: secret } ] }
no_auth_user: guest
"""
CALL = "POST publish/a"
PROXY = {"X_Forwarded_For": "192.0.2.7"}
BROWSER = {"Accept_Language": "en"}


@pytest.fixture(scope="module")
def guarded(shared_lab):
    return shared_lab.start(GATEWAY + USERS)


@pytest.mark.parametrize(
    ("host", "headers", "is_served"),
    [
        ("localhost:PORT", BROWSER, True),
        ("127.0.0.1:PORT", {}, True),
        ("[::1]:PORT", {}, True),
        ("a.test:PORT", BROWSER, True),
        ("other.example", PROXY | BROWSER, True),
        ("other.example:PORT", PROXY, True),
        ("other.example:PORT", {"Via": "1.1 proxy"} | BROWSER, True),
        ("other.example:PORT", {"Authorization": basic("ann")} | BROWSER, True),
        ("other.example:PORT", {}, False),
        ("other.example", {}, False),
        ("localhost.other.example:PORT", {}, False),
        ("[", {}, False),
        # A page can add these headers.
        ("other.example:PORT", PROXY | BROWSER, False),
        ("other.example:PORT", {"Authorization": basic("guest", "")}, False),
        ("other.example:PORT", {"Authorization": basic("", "")}, False),
    ],
)
def test_call_as_no_auth_user_needs_a_name_of_this_machine(guarded, host, headers, is_served):
    caller = guarded.caller()
    # the login of an earlier call on the connection must not help
    assert caller(CALL).status == 204
    reply = caller(CALL, Host=host.replace("PORT", str(caller.connection.port)), **headers)
    assert reply.status == (204 if is_served else 403)
    assert (b"Host must be localhost" in reply.body) != is_served


@pytest.mark.parametrize("authorization", ["", "Bearer anything"])
def test_server_without_users_refuses_such_a_page_too(lab, authorization):
    caller = lab.start(GATEWAY).caller(authorization=authorization)
    assert caller(CALL, Host="other.example").status == 403
    assert caller(CALL).status == 204


def test_gateway_on_all_addresses_may_have_any_name(lab):
    caller = lab.start(GATEWAY.replace("127.0.0.1", "0.0.0.0") + USERS).caller()
    assert caller(CALL, Host="other.example").status == 204


def test_date_is_that_of_the_calendar(guarded):
    before = int(time.time())
    date = parsedate_to_datetime(guarded.caller()(CALL).headers["Date"])
    assert before <= date.timestamp() <= time.time()
