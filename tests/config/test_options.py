"""Options are immutable values."""

from __future__ import annotations

from dataclasses import FrozenInstanceError, replace

import pytest

from pubsub.config.options import RANDOM_PORT, AuthorizationOptions, Options, TlsOptions
from pubsub.values.accounts import UserOptions
from tests.support.credentials.post_quantum import key_pair


def test_options_are_immutable() -> None:
    with pytest.raises(FrozenInstanceError):
        Options().port = 5  # type: ignore[misc]


def test_replace_derives_new_options() -> None:
    given = replace(Options(), port=RANDOM_PORT, tls=TlsOptions(cert_file="c"))
    assert (given.port, given.host) == (-1, "0.0.0.0")
    assert given != Options()
    assert given == Options(port=-1, tls=TlsOptions(cert_file="c"))


def test_passwords_and_tokens_are_not_in_the_repr() -> None:
    shown = repr(Options(authorization=AuthorizationOptions("bob", "hush", "hush")))
    assert "hush" not in shown
    assert "bob" in shown


def test_connect_may_be_longer_with_post_quantum_keys() -> None:
    long, short = key_pair("user").public_key, key_pair("short_user").public_key
    assert Options(users=(UserOptions(nkey=short),)).longest_connect == 4096
    assert Options(allowed_algorithms=("ed25519",)).longest_connect == 4096
    for options in (
        Options(users=(UserOptions(nkey=long),)),
        Options(trusted_proxies=(long,)),
        Options(allowed_algorithms=("ed25519", "ML-DSA-44")),
    ):
        assert options.longest_connect == 65536
        assert replace(options, max_connect_line=9000).longest_connect == 9000
        assert replace(options, max_control_line=1024).longest_connect == 1024
