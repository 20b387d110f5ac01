"""Changes of the ``websocket`` block in a reload."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.config.reload import diff
from pubsub.errors import ReloadRefused

TLS = "port: 1, tls { cert_file: a, key_file: b }"


def options(text: str) -> Options:
    return configure(text=f"websocket {{ {text} }}", path="f").options


@pytest.mark.parametrize(
    ("old", "new", "complaint"),
    [
        (
            TLS,
            TLS.replace("a,", "a, verify_and_map: true,"),
            "Websocket.TLSMap: old=False, new=True",
        ),
        (TLS, TLS.replace("a,", "a, timeout: 9,"), "Websocket.TLSTimeout: old=2.0, new=9.0"),
        ("", "port: 2, no_tls: true", "Websocket.Port: old=0, new=2"),
        (TLS, f"{TLS}, compression: true", "Websocket.Compression: old=False, new=True"),
        (TLS, "port: 1, no_tls: true", "Websocket.TLS: old=on, new=off"),
        (
            f"{TLS}, authorization {{ user: a }}",
            f"{TLS}, authorization {{ user: a, password: secret }}",
            "Websocket.Password: old=[REDACTED], new=[REDACTED]",
        ),
    ],
)
def test_change_that_needs_a_restart_is_refused(old: str, new: str, complaint: str) -> None:
    with pytest.raises(ReloadRefused) as caught:
        diff(options(old), options(new))
    assert str(caught.value) == f"config reload not supported for {complaint}"


@pytest.mark.parametrize(
    ("old", "new"),
    [(TLS, TLS.replace("a,", "c,")), (TLS, TLS.replace("port: 1", "port: -1"))],
)
def test_certificates_can_change(old: str, new: str) -> None:
    """A port that the kernel has chosen stays the same."""
    assert [change.text for change in diff(options(old), options(new))] == ["websocket"]
