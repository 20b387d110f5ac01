"""Each option and limit of a user or an account holds for each kind of login, on each port."""

from __future__ import annotations

import re
import ssl
from contextlib import ExitStack
from dataclasses import fields
from functools import partial

import pytest

from pubsub.config.table import children
from pubsub.credentials.account_claims import AccountClaims, AccountLimitClaims, JetStreamClaims
from pubsub.credentials.claims import PermissionClaims, UserClaims, UserLimits
from pubsub.interfaces import Identity
from pubsub.testing.child import OWN_COMMAND
from pubsub.values.connection_type import ConnectionType
from tests.auth.restrictions import logins, rows
from tests.auth.restrictions.logins import LOGINS, Site
from tests.auth.restrictions.rows import REFUSED, ROWS, Visit, can_probe
from tests.auth.restrictions.ways import CLIENT, SHARED_WAYS, WAYS


def is_comparable(kind, row, way):
    """Whether nats-server is a reference."""
    given = {**row.user, **row.account}
    return way in SHARED_WAYS and not (
        # it closes such a connection, too, but only some time after the login
        given.get("subs", 1) < -1
        or given.get("subs") == 0
        # its timer overflows; it refuses an account that may store more than the server
        or rows.HUGE[-1] in (given.get("exp"), given.get("mem_storage"))
        # it lets no answer of a leaf node pass
        or (way.is_leaf and row.probe is rows.responses)
        # it gives these only to the users that the account lists
        or ("default_permissions" in given and kind in (logins.LeafUser, logins.Callout))
    )


def expectation(kind, row, way):
    # neither server looks for a revocation of a user that was issued just now
    if kind in (logins.Callout, logins.OperatorCallout) and "revocations" in row.account:
        return True
    # an expiry so late is taken for one in milliseconds
    if kind is logins.Oidc and row.user.get("exp") == rows.HUGE[-1]:
        return REFUSED
    return row.expected(way) if callable(row.expected) else row.expected


def cases(kind, is_own):
    """Yield the rows with their ways. Closed connections may still count for a moment, so each way
    has its own account where that matters."""
    for row in filter(kind.has, ROWS):
        if row.is_extreme and kind not in (logins.Password, logins.Jwt):
            # an account is read from the configuration or from a JWT, whoever logs in
            continue
        if issubclass(kind, logins.ScopedJwt) and not is_own and re.search(r"\d{19}", str(row)):
            # nats-server cannot read such a number in a template
            continue
        usable = [way for way in WAYS if can_probe(row.probe, way)]
        usable = [way for way in usable if is_own or is_comparable(kind, row, way)]
        if row.probe is rows.connections and 2 in row.account.values():
            yield from ((row, [way]) for way in usable)
        elif usable:
            yield row, usable


def observe(login, number, way, credentials):
    site = login.site
    with ExitStack() as stack:

        def client(name, account):
            return site.connect(CLIENT, login.unrestricted(name, account), stack)

        peer = partial(site.connect, way, credentials, stack)
        others = partial(client, f"w{number}", f"A{number}"), partial(client, "n", "N")
        try:
            return login.rows[number].probe(Visit(way, peer, *others))
        except ConnectionError, ssl.SSLEOFError:
            return REFUSED


@pytest.mark.slow
@pytest.mark.parametrize("kind", LOGINS)
def test_restrictions_hold_on_every_way_in(kind, command, tmp_path, monkeypatch):
    if kind is logins.Oidc and command != OWN_COMMAND:
        pytest.skip("nats-server has no OIDC")
    if kind is logins.Plugin:
        if command != OWN_COMMAND:
            pytest.skip("nats-server has no plugins")
        monkeypatch.syspath_prepend(tmp_path)
    wrong = {}
    with Site(tmp_path, command, kind.mapped) as site:
        table = dict(enumerate(cases(kind, site.is_own)))
        login = kind(site, {number: row for number, (row, _) in table.items()})
        login.start()
        for number, (row, ways) in table.items():
            credentials = login.restricted(number)
            for way in filter(login.reaches, ways):
                expected = expectation(kind, row, way)
                if (found := observe(login, number, way, credentials)) != expected:
                    wrong.setdefault(f"{row}: {found!r}, not {expected!r}", []).append(way.name)
        assert not wrong, "\n".join(f"{text} on {' '.join(ways)}" for text, ways in wrong.items())


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", [each for each in LOGINS if not issubclass(each, (logins.LeafUser, logins.ScopedJwt))]
)
def test_connections_per_user_are_limited_on_every_way_in(kind, tmp_path, monkeypatch):
    # A server with another import path cannot come from the fork server.
    if kind is logins.Plugin:
        monkeypatch.syspath_prepend(tmp_path)
    with Site(tmp_path, OWN_COMMAND, kind.mapped) as site:
        site.more_options = "max_connections_per_user: 2"
        login = kind(site, dict.fromkeys(range(len(WAYS)), rows.Row(rows.connections, 2, {}, {})))
        login.start()
        for number, way in enumerate(WAYS):
            if login.reaches(way):
                # The service of that callout gives its users no names.
                # An idle HTTP login gives way; tests/http_gateway has the limit of busy ones.
                is_exempt = way.is_leaf or way.name == "http" or kind is logins.OperatorCallout
                expected = 3 if is_exempt else 2
                assert observe(login, number, way, login.restricted(number)) == expected, way


#: the names in the configuration and in the code for what the rows set
SPELLINGS = {
    "pub": "permissions publish publish_allow publish_deny denials",
    "sub": "subscribe subscribe_allow subscribe_deny",
    "resp": "allow_responses responses max",
    "subs": "limits max_subscriptions subscriptions omitted_limits",
    "payload": "max_payload",
    "conn": "max_connections connections",
    "leaf": "max_leafnodes leafnodes",
    "allowed_connection_types": "connection_types",
    "src": "sources",
    "times_location": "location",
    "bearer_token": "bearer",
    "exp": "expires",
    "nbf": "not_before",
    "revocations": "still_valid issued_at",
    "mem_storage": "jetstream max_memory",
    "disk_storage": "max_store",
    "streams": "max_streams",
    "consumer": "max_consumers",
}
WITHOUT_ROW = {
    "makes a kind of login": "users user password nkey account jwt issuer issuer_key subject"
    " issuer_account audience public_key signing_keys long_keys authorization proxy_key auth_data"
    " login_kind login_issuer",
    "is a grant, which tests/grants covers for each login and protocol": "objects",
    "restricts nothing": "name name_tag tags id version description info_url token buckets"
    " msg_trace trace cluster_traffic is_user_unverified",
    "decides whether a JWT is valid, whoever connects": "wildcard_exports strict unverified"
    " unrestricted_form",
    "selects limits by the number of replicas, which needs a cluster": "tiers",
}


def options_without_a_row(table):
    blocks = "", ".users", ".limits", ".jetstream", ".users.permissions"
    paths = [f"accounts.*{each}" for each in (*blocks, ".users.permissions.allow_responses")]
    paths += ["authorization.users", "leafnodes.authorization.users"]
    classes = UserClaims, UserLimits, PermissionClaims, Identity
    classes += AccountClaims, AccountLimitClaims, JetStreamClaims
    names = {option.name for path in paths for option in children(path).values()}
    names |= {field.name for each in classes for field in fields(each)}
    used = [row for row in table if any(kind.has(row) for kind in LOGINS)]
    for name in {name for row in used for name in (*row.user, *row.account)}:
        names -= {name, *SPELLINGS.get(name, "").split()}
    return names - {*" ".join(WITHOUT_ROW.values()).split()}


def test_each_option_has_a_row_and_each_connection_type_a_way():
    assert options_without_a_row(ROWS) == set()
    assert options_without_a_row([row for row in ROWS if "src" not in row.user]) == {"sources"}
    assert {*ConnectionType} - {way.connection_type for way in WAYS} == {"IN_PROCESS"}
