"""Which users of an issuer are restricted, and that fewer roles never give more."""

from __future__ import annotations

from itertools import combinations
from random import Random

import pytest

from pubsub.auth.oidc import claims
from pubsub.config.build import configure
from pubsub.config.flags import _verdict
from pubsub.errors import AuthenticationFailed, ConfigError
from pubsub.grants.rights import NO_GRANT, is_restricted
from pubsub.router.python.backend import PythonBackend
from tests.auth.hub import WAY, is_closed, with_oidc
from tests.auth.oidc.logins import ISSUER, config, options_of, token
from tests.auth.restrictions.ways import CLIENT, Credentials
from tests.client.restricted import ACK, Site, pub
from tests.grants.shop import User, shop
from tests.http_gateway.conftest import lab  # noqa: F401 (a fixture)
from tests.support.patience import wait_for

OWN = 'buckets { b { write: "{{name()}}.>" } }'
TICKETS = 'publish: tickets, subscribe: "_INBOX.>"'


def rules(common=TICKETS, **roles):
    blocks = "\n".join(f"{name} {{ {text} }}" for name, text in roles.items())
    return config(f"permissions {{ {common} }}\nroles_claim: groups, roles {{ {blocks} }}")


def issuer_of(text):
    return options_of(text).authorization.oidc[0]


def identity(issuer, *roles):
    return claims.identity_from_claims(issuer, {"sub": "ann", "groups": [*roles]})


@pytest.mark.parametrize(
    ("common", "role", "restricted", "warns"),
    [
        (TICKETS, "", True, False),
        (TICKETS, 'publish: ">", trusted: false', True, False),
        (TICKETS, 'subscribe: "$JS.EVENT.>"', True, True),
        (TICKETS, "trusted: false", True, False),
        (TICKETS, "trusted: true", False, False),
        (TICKETS, 'publish: ">"', False, False),
        (OWN, 'publish: "$JS.API.>"', False, False),
        (TICKETS, 'publish { allow: ">", deny: "$JS.API.STREAM.DELETE.*" }', False, False),
        (TICKETS, 'publish { allow: ">", deny: "$JS.>" }', True, False),
        (TICKETS, f'publish: ">", {OWN}', True, False),
        (TICKETS, 'publish: "$JS.API.INFO"', True, True),
        (TICKETS, 'publish: "$JS.API.INFO", trusted: true', False, False),
        ('publish { deny: "$JS.API.STREAM.>" }', 'publish: ">"', True, True),
        ('publish: ">"', "", True, True),
    ],
)
def test_only_a_trusted_role_lifts_the_restriction(common, role, restricted, warns):
    text = rules(common, customer=OWN, other=role)
    for roles in ["other"], ["other", "customer"]:
        assert is_restricted(identity(issuer_of(text), *roles).permissions) == restricted
    assert ("does not open" in _verdict(configure(text=text), "")) == warns


def test_issuer_without_grants_restricts_nobody():
    assert not is_restricted(identity(issuer_of(rules(a="publish: a"))).permissions)


def test_token_without_permissions_is_still_rejected():
    with pytest.raises(AuthenticationFailed, match="gets no permissions"):
        identity(issuer_of(rules("", customer=OWN)))


@pytest.mark.parametrize("text", [rules("trusted: true", a=OWN), rules(a="trusted: 7")])
def test_trusted_is_a_boolean_of_a_role(text):
    with pytest.raises(ConfigError, match="trusted"):
        options_of(text)


def test_user_without_a_grant_sees_no_stream():
    user = User(shop(), allow=[NO_GRANT])
    assert not user.request("STREAM.NAMES")["streams"]
    assert user.request("STREAM.MSG.GET.S", {"seq": 1})["error"]["code"] == 403


def test_reload_changes_who_is_restricted(lab):  # noqa: F811
    hub, _ = with_oidc(lab)
    login, peer = Credentials({"auth_token": token(groups=["staff"])}), None
    for customer, trusted, restricted in ("", False, False), (OWN, False, True), (OWN, True, False):
        lab.reload(rules(customer=customer, staff=f"trusted: {trusted}"))
        wait_for(lambda old=peer: old is None or is_closed(old))
        (peer := hub.connect(CLIENT, login)).publish("tickets", reply="commands.bob")
        assert bool(peer.errors) == restricted
        assert all(hub.admits(WAY[way], login) for way in ("websocket", "mqtt", "http"))
        assert not hub.admits(WAY["leaf"], login)


@pytest.mark.parametrize(
    ("account", "block", "warns"),
    [
        ("A", TICKETS, True),
        ("A", "subscribe: a", True),
        ("A", "", False),
        ("A", OWN, False),
        ("A", f'publish: [a, "{NO_GRANT}"]', False),
        ("A", 'publish: ">"', False),
        ("B", TICKETS, False),
    ],
)
@pytest.mark.parametrize("source", ["own", "default", "issuer"])
def test_other_users_that_only_seem_limited_get_a_warning(source, account, block, warns):
    accounts = {"A": "", "B": ""}
    issuers = f'{{ issuer: "{ISSUER}", audience: a, account: A, name_claim: n\n'
    issuers += f"permissions {{ {OWN} }} }}"
    permissions = f"permissions {{ {block} }}"
    if source == "own":
        accounts[account] = f"users: [{{ user: u, {permissions} }}]"
    elif source == "default":
        accounts[account] = f"users: [{{ user: u }}], default_{permissions}"
    else:
        issuers += f', {{ issuer: "{ISSUER}/2", audience: a, account: {account}, {permissions} }}'
    text = "accounts {{ A {{ {A} }}, B {{ {B} }} }}\n".format(**accounts)
    verdict = _verdict(configure(text=f"{text}authorization {{ oidc: [{issuers}] }}"), "")
    assert ("has allow lists but no grant" in verdict) == warns


_PUBLISH = "tickets", "tickets", ">", "$JS.API.>", "$JS.API.DIRECT.>", "$KV.>"
_SUBSCRIBE = "_INBOX.>", ">", "$KV.>", "jobs", "jobs one"
_GRANTS = OWN, 'buckets { b { read: ">" } }', "streams { S { consume: c } }"
_KEYS = b"$KV.b.ann.1", b"$KV.b.bob.1"
_REQUESTS = (
    *(b"tickets", *_KEYS, *(b"$JS.API.DIRECT.GET.KV_b." + each for each in _KEYS)),
    *(ACK, b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"$JS.API.STREAM.DELETE.S"),
    *(b"$JS.API.%b.KV_b" % each for each in (b"STREAM.MSG.GET", b"CONSUMER.CREATE")),
)


def random_block(random, *more):
    parts = [
        f'publish: "{random.choice(_PUBLISH)}"',
        f'subscribe: "{random.choice(_SUBSCRIBE)}"',
        random.choice(_GRANTS),
        random.choice(["allow_responses: true", *more]),
    ]
    return "\n".join(each for each in parts if random.random() < 0.5)


def abilities(issuer, roles):
    """Return what a client achieves on a server."""
    try:
        user = identity(issuer, *roles)
    except AuthenticationFailed:
        return set()
    site, found = Site(PythonBackend()), set()
    peer, seen = site.login(user), site.watch(b">")
    for request in _REQUESTS:
        peer.send(pub(request) + pub(request, _KEYS[1]))
    found |= {("publish", subject, reply) for subject, reply, _ in seen if subject in _REQUESTS}
    for number, subject in enumerate([b"_INBOX.bob", *_KEYS, b"jobs", b"jobs one", b"jobs two"], 2):
        peer.send(b"SUB %b %d\r\n" % (subject, number))
        site.publish(subject.split()[0], b"answer")
        if b" %d answer " % number in peer.received():
            found.add(("receive", subject))
    if not peer.send(pub(b"answer")):
        found.add(("answer",))
    return found


def gains():
    """Yield what users gain by losing a role."""
    for seed in range(60):
        random = Random(seed)
        blocks = {name: random_block(random, "trusted: true", "trusted: false") for name in "abc"}
        issuer = issuer_of(text := rules(random_block(random), **blocks))
        sets = [frozenset(each) for size in range(4) for each in combinations(blocks, size)]
        can = {roles: abilities(issuer, roles) for roles in sets}
        for roles in sets:
            for lost in roles:
                if gained := can[roles - {lost}] - can[roles]:
                    yield text, roles, lost, gained


def test_losing_a_role_without_a_deny_list_gains_nothing():
    assert next(gains(), None) is None


@pytest.mark.parametrize(
    ("name", "mistake"),
    [
        ("NO_GRANT", "restricts.nobody"),
        ("unrestricted", lambda permissions: permissions),
        ("_open_queues", lambda blocks: ()),
    ],
)
def test_the_property_finds_a_mistake(monkeypatch, name, mistake):
    monkeypatch.setattr(claims, name, mistake)
    assert next(gains(), None)


def test_grants_of_a_trusted_user_open_only_their_streams():
    issuer = issuer_of(rules(OWN, staff="trusted: true"))
    found = {each[1] for each in abilities(issuer, ["staff"]) if each[0] == "publish"}
    assert found == {_KEYS[0], *(each for each in _REQUESTS if b".KV_b" in each)}


@pytest.mark.parametrize(
    ("common", "more", "warns"),
    [
        (OWN, "", True),
        (OWN, "trusted: true", False),
        (OWN, OWN, False),
        (OWN, "trusted: false", False),
        (TICKETS, "", True),
        (TICKETS, 'subscribe: ">"', False),
    ],
)
def test_role_that_lifts_the_grants_of_all_users_gets_a_warning(common, more, warns):
    text = rules(common, customer=OWN, staff=f'publish: ">"\n{more}')
    assert ("do not restrict its users" in _verdict(configure(text=text), "")) == warns
