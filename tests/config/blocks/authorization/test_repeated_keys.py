"""A key that replaces an earlier one in permissions gets a warning, and the file stays valid."""

import pytest

from pubsub.config.build import configure
from pubsub.config.flags import _verdict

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
    loaded = configure(path="f", text=f"authorization {{ {outer.replace('@', block)} }}")
    assert _verdict(loaded, "f").count("replaces the value at f:1") == len(loaded.warnings) == count


def test_repeated_block():
    text = "authorization { users: [{ user: u, permissions { pub: a }\npermissions {} }] }"
    assert "replaces the one at f:1" in _verdict(configure(path="f", text=text), "f")
