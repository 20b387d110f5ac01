"""No subject, queue group or account name from a JWT or a plugin has CR or LF."""

from __future__ import annotations

from itertools import product

import pytest

from pubsub.accounts.plugin_values import checked
from pubsub.auth.jwt.templates import expand
from pubsub.auth.jwt.validation import account_problems, user_problems
from pubsub.credentials.claims import PermissionClaims, UserClaims
from pubsub.errors import AuthenticationFailed, ConfigError, UnfitPlugin
from pubsub.interfaces import Identity, Permissions
from pubsub.values import accounts as values
from tests.auth.jwt.claims import EXPORTER, account, user
from tests.auth.jwt.world import FakeServer
from tests.support.credentials.tokens import read

VALID = "xy"
pytestmark = pytest.mark.parametrize("text", [VALID, "x\ry", "x\ny", "x\n"])


def is_refused(function, *arguments):
    try:
        function(*arguments)
    except AuthenticationFailed, ConfigError, UnfitPlugin, ValueError:
        return True
    return False


def test_jwts_are_invalid(text):
    lists = [{verb: {kind: [text]}} for verb, kind in product(("pub", "sub"), ("allow", "deny"))]
    lists.append({"sub": {"deny": [f"a {text}"]}})
    scope = {"kind": "user_scope", "key": EXPORTER.public_key}
    service = {"type": "service", "subject": "a", "account": EXPORTER.public_key}
    for each in lists:
        assert bool(user_problems(user(**each))) == (text != VALID), each
    for each in [
        *({"default_permissions": each} for each in lists),
        *({"signing_keys": [scope | {"template": each}]} for each in lists),
        *({"imports": [service | {name: text}]} for name in ("subject", "to", "local_subject")),
        {"exports": [service | {"subject": text}]},
        {"exports": [service | {"service_latency": {"results": text, "sampling": 1}}]},
        {"mappings": {text: [{"subject": "a"}]}},
        {"mappings": {"a": [{"subject": text}]}},
        {"trace": {"dest": text}},
    ]:
        assert bool(account_problems(account(**each))) == (text != VALID), each


def test_a_name_in_a_template_allows_nothing(text):
    claims, entries = (
        (read(UserClaims, {"name": text, "nats": {"version": 2}}), account()),
        ("{{name()}}",),
    )
    allowed = expand(PermissionClaims(publish_allow=entries), *claims)
    assert allowed.publish_deny == (() if text == VALID else (">",))
    assert is_refused(expand, PermissionClaims(publish_deny=entries), *claims) == (text != VALID)


def test_accounts_and_identities_of_plugins_are_refused(text):
    update = FakeServer().accounts.update
    exports = values.StreamExport, values.ServiceExport
    imports, pairs = (values.StreamImport, values.ServiceImport), [(text, "a"), ("a", text)]
    update(values.AccountOptions("E", exports=tuple(kind(">") for kind in exports)))
    for each in [
        {"name": text},
        {"trace": values.TraceOptions(text)},
        {"exports": [values.ServiceExport("a", latency=values.LatencyOptions(text))]},
        *({"exports": [kind(text)]} for kind in exports),
        *({"imports": [kind("E", *pair)]} for kind, pair in product(imports, pairs)),
        *(
            {"mappings": [values.MappingEntry(a, [values.WeightedDestination(b)])]}
            for a, b in pairs
        ),
    ]:
        options = values.AccountOptions(**{"name": "A"} | each)
        assert is_refused(update, options) == (text != VALID), each
    for name in "publish_allow", "publish_deny", "subscribe_allow", "subscribe_deny":
        identity = Identity("u", permissions=Permissions(**{name: (text,)}))
        assert is_refused(checked, identity, Identity) == (text != VALID), name


def test_plugins_can_neither_publish_nor_subscribe(text):
    client, word, got = FakeServer().internal_client("$G"), text.encode(), []
    client.subscribe(b">", got.append)
    client.publish(word, b"")
    client.publish(b"a", b"", word)
    assert len(got) == 2 * (text == VALID)
    assert is_refused(client.subscribe, word, bool) == (text != VALID)
    assert is_refused(client.subscribe, b"a", bool, word) == (text != VALID)
