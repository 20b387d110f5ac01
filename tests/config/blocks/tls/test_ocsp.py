"""``ocsp``, ``ocsp_cache`` and ``ocsp_peer``."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.config.build import configure
from pubsub.config.options import OcspCacheOptions, OcspOptions, OcspPeerOptions, Options
from pubsub.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", OcspOptions("auto")),
        ("ocsp: true", OcspOptions("auto")),
        ("ocsp: false", OcspOptions("never")),
        ("ocsp { mode: ALWAYS, url: 'http://a' }", OcspOptions("always", ("http://a",))),
        ("ocsp { mode: must, urls: [ a, b ] }", OcspOptions("must", ("a", "b"))),
        ("ocsp { allowed_clockskew: 5 }", OcspOptions(allowed_clockskew=5.0)),
        ("ocsp { allowed_clockskew: '5m' }", OcspOptions(allowed_clockskew=300.0)),
    ],
)
def test_stapling(text: str, expected: OcspOptions) -> None:
    assert configure(text=text).options.ocsp == expected


@pytest.mark.parametrize("value", ["-1", "301", "'6m'"])
def test_tolerance_for_the_clock_of_responders_is_limited(value: str) -> None:
    with pytest.raises(ConfigError, match="allowed_clockskew must be from 0 to 5 minutes"):
        configure(text=f"ocsp {{ allowed_clockskew: {value} }}")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", OcspCacheOptions()),
        ("ocsp_cache: true", OcspCacheOptions("local")),
        ("ocsp_cache: false", OcspCacheOptions("none")),
        ("ocsp_cache { type: None }", OcspCacheOptions("none")),
        (
            "ocsp_cache { local_store: a, preserve_revoked: true, save_interval: '2m' }",
            OcspCacheOptions("local", "a", True, 120.0),
        ),
        ("ocsp_cache { save_interval: 0.1 }", OcspCacheOptions(save_interval=1.0)),
    ],
)
def test_cache(text: str, expected: OcspCacheOptions) -> None:
    assert configure(text=text).options.ocsp_cache == expected


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("false", None),
        ("{ }", None),
        ("{ verify: false, ca_timeout: 1 }", None),
        ("true", OcspPeerOptions()),
        ("{ verify: true, ca_timeout: 0, allowed_clockskew: -1 }", OcspPeerOptions()),
        (
            """{
                verify: true, ca_timeout: '500ms', allowed_clockskew: 1.5, warn_only: true
                unknown_is_good: true, allow_when_ca_unreachable: true
                cache_ttl_when_next_update_unset: 0
            }""",
            OcspPeerOptions(0.5, 1.5, True, True, True, 0.0),
        ),
    ],
)
def test_checks(value: str, expected: OcspPeerOptions | None) -> None:
    text = f"tls {{ cert_file: c, key_file: k, ca_file: ca, verify: true, ocsp_peer: {value} }}"
    tls = configure(text=text).options.tls
    assert tls is not None
    assert tls.ocsp_peer == expected


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("ocsp: 5", "f:1:1: ocsp must be true, false or a block"),
        ("ocsp { mode: x }", "f:1:8: ocsp.mode must be one of auto, always, must, never"),
        ("ocsp_cache { type: x }", "f:1:14: ocsp_cache.type must be one of none, local"),
        ("ocsp_cache: x", "f:1:1: ocsp_cache must be true, false or a block"),
        ("tls { ocsp_peer: x }", "f:1:7: ocsp_peer must be true, false or a block"),
        ("tls { ocsp_peer { x: 1 } }", 'f:1:19: unknown field "x"'),
    ],
)
def test_other_values_are_refused(text: str, complaint: str) -> None:
    with pytest.raises(ConfigError) as caught:
        configure(text=text, path="f")
    assert str(caught.value).startswith(complaint)


@pytest.mark.parametrize("block", ["cluster { port: 1, %s }", "gateway { name: A, port: 1, %s }"])
def test_checks_have_no_effect_between_servers(block: str) -> None:
    """nats-server ignores them silently."""
    tls = "tls { cert_file: c, key_file: k, ca_file: a, ocsp_peer: true }"
    configured: Any = configure(text=block % tls)
    options: Options = configured.options
    [warning] = configured.warnings
    assert "ocsp_peer has no effect here" in str(warning)
    for found in (options.cluster.tls, options.gateway.tls):
        assert found is None or found.ocsp_peer is None
