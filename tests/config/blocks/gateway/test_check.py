"""Checks across gateways and other options."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.config.options import GatewayOptions, Options
from pubsub.config.validate import validate
from pubsub.errors import InvalidOption

_CONFLICT = (
    "f:1:42: cluster name conflicts between cluster and gateway definitions:"
    " 'B' and 'A' must be the same"
)
_BOTH = "gateway { name: A, port: -1 }, leafnodes { port: -1 }"
_NEEDED = (
    "leaf nodes and gateways (both being defined) require a system account to also be configured"
)


@pytest.mark.parametrize(
    "text",
    [
        "gateway { host: h }",
        "gateway { name: A, port: -1 }",
        "gateway { name: A, port: -1 }, cluster { port: -1 }",
        "gateway { name: A, port: -1 }, cluster { name: A, port: -1 }",
        f"{_BOTH}, system_account: S, accounts {{ S {{}} }}",
        f"{_BOTH}, system_account: S, no_system_account: true, accounts {{ S {{}} }}",
        "gateway { name: A, port: -1 }, leafnodes { remotes: [ { url: 'nats://a:1' } ] }",
        "gateway { name: A, port: -1, gateways: [ { name: A, url: 'nats://a:1' } ] }",
    ],
)
def test_valid_combinations_are_accepted(text: str) -> None:
    configure(text=text, path="f")


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (
            "gateway { port: -1 }",
            "f:1:1: gateway has no name: set name to this cluster's name",
        ),
        (
            "gateway { name: A }",
            'f:1:1: gateway "A" has no port specified (select -1 for random port)',
        ),
        (
            "gateway { name: A, port: -1, gateways: [ { url: 'nats://a:1' } ] }",
            "f:1:42: gateway in the list 0 has no name",
        ),
        (
            "gateway { name: A, port: -1, gateways: [ { name: B } ] }",
            'f:1:42: gateway "B" has no URL',
        ),
        (
            "gateway { name: A, port: -1 }, cluster { name: B, port: -1 }",
            _CONFLICT,
        ),
        (f"{_BOTH}, no_system_account: true", f"f:1:56: {_NEEDED}"),
        (_BOTH, f"f:1:32: {_NEEDED}"),
        (f"{_BOTH}, accounts {{ $SYS {{}} }}", f"f:1:32: {_NEEDED}"),
        ("gateway { name: _, port: -1 }", "f:1:11: cluster name is reserved"),
    ],
)
def test_invalid_combinations_are_refused_with_their_place(text: str, complaint: str) -> None:
    with pytest.raises(InvalidOption) as caught:
        configure(text=text, path="f")
    assert str(caught.value) == complaint


def test_options_of_a_program_are_checked_as_those_of_a_file() -> None:
    with pytest.raises(InvalidOption, match=r"^gateway name cannot contain spaces$"):
        validate(Options(gateway=GatewayOptions("A B", port=1)))
    with pytest.raises(InvalidOption, match=r"^cluster name is reserved$"):
        validate(Options(gateway=GatewayOptions("_", port=1)))


def test_explicit_system_account_overrides_no_system_account() -> None:
    text = f"{_BOTH}, system_account: S, no_system_account: true, accounts {{ S {{}} }}"
    options = configure(text=text).options
    assert (options.system_account, options.no_system_account) == ("S", False)
