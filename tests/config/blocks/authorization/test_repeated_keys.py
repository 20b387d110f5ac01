"""A key that replaces an earlier one in permissions is an error, since a deny list may be lost."""

import pytest

from pubsub.config.build import configure
from pubsub.errors import ConfigError

BUCKETS = "buckets { a { read: x } }"


@pytest.mark.parametrize(
    "outer",
    [
        "users: [{ user: u, permissions { @ } }]",
        "default_permissions { @ }",
        'oidc { issuer: "https://a.test", audience: a, roles_claim: g, roles { r { @ } } }',
    ],
)
@pytest.mark.parametrize(
    ("block", "count"),
    [
        ("publish { deny: a }\npublish: b", 1),
        ("publish { deny: a }\npub: b", 1),
        ("subscribe { deny: a }\nSubscribe: b", 1),
        ("publish { deny: a\ndeny: b }", 1),
        (f"{BUCKETS}\n{BUCKETS}", 1),
        ("buckets { a { read: x }\na { read: y } }", 1),
        ("streams { A { read: x\nread: y } }", 1),
        ("objects { a: read\na: write }", 1),
        ("streams { A { read: x }\na { read: y } }", 0),
        ("publish { allow: a, deny: b }\nsubscribe { deny: b }", 0),
    ],
)
def test_repeated_key(outer, block, count):
    text = f"authorization {{ {outer.replace('@', block)} }}"
    if count:
        with pytest.raises(ConfigError, match="would replace the value at f:1"):
            configure(path="f", text=text)
    else:
        assert not configure(path="f", text=text).warnings


def test_repeated_block():
    text = "authorization { users: [{ user: u, permissions { pub: a }\npermissions {} }] }"
    with pytest.raises(ConfigError, match="would replace the one at f:1"):
        configure(path="f", text=text)
