"""Users of the monitoring port."""

from __future__ import annotations

import base64
from pathlib import Path
from ssl import PEM_cert_to_DER_cert
from types import SimpleNamespace
from typing import Any

import bcrypt
import pytest
from twisted.internet.defer import Deferred, ensureDeferred, maybeDeferred
from twisted.internet.task import Clock

from pubsub.config.options import HttpUser
from pubsub.errors import AuthenticationFailed, InvalidOption
from pubsub.monitor import access
from pubsub.monitor.access import HttpUsers
from pubsub.monitor.pages import Caller
from pubsub.transport import tls_details
from tests.support.certs import Authority

HASHED = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()


@pytest.fixture(autouse=True)
def checks(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Any, ...]]:
    """The checks of hashes, which run at once and not in a thread."""
    done: list[tuple[Any, ...]] = []

    def run(reactor: Any, function: Any, *arguments: Any) -> Deferred[Any]:
        done.append(arguments)
        return maybeDeferred(function, *arguments)

    monkeypatch.setattr(access, "_in_thread", run)
    return done


def identify(authorization: str, *users: HttpUser, **more: str) -> Caller | None:
    """Send a request with this header to a server with these users."""
    headers = {"Authorization": authorization, "Accept": "text/html", **more}
    request: Any = SimpleNamespace(
        getHeader=headers.get,
        getClientAddress=lambda: SimpleNamespace(host="192.0.2.1"),
        channel=SimpleNamespace(transport=None),
    )
    found: list[Caller | None] = []
    ensureDeferred(HttpUsers(users, Clock()).identify(request)).addCallback(found.append)
    return found[0]


def basic(text: str) -> str:
    return f"Basic {base64.b64encode(text.encode()).decode()}"


ADMIN, VIEWER = HttpUser("ä", "se:cret"), HttpUser("v", HASHED, read_only=True)


@pytest.mark.parametrize(
    ("authorization", "name", "operator"),
    [
        (basic("ä:se:cret"), "ä", True),
        (basic("v:secret").replace("Basic ", "basic  "), "v", False),
        ("Bearer abc", "token", True),
        ("bearer secret", "token", False),
    ],
)
def test_right_credentials(authorization: str, name: str, operator: bool) -> None:
    tokens = HttpUser(token="abc"), HttpUser(token=HASHED, read_only=True)
    caller = identify(authorization, ADMIN, VIEWER, *tokens)
    assert caller == Caller("text/html", name, operator)


@pytest.mark.parametrize(
    "authorization",
    [
        "", "Basic", "Basic ?", "Basic /w==", basic("ä"), basic("ä:"), basic("v:se:cret"),
        basic(":"), basic("x:secret"), "Bearer", "Bearer x", "Digest username=v", "secret",
        f"Bearer {HASHED}", basic(f"v:{HASHED}"),
    ],
)  # fmt: skip
def test_wrong_credentials(authorization: str) -> None:
    assert identify(authorization, ADMIN, VIEWER, HttpUser(token="abc")) is None


def test_unknown_user_takes_as_long_as_a_wrong_password(checks: list[Any]) -> None:
    identify(basic("v:wrong"), VIEWER)
    identify(basic("x:wrong"), VIEWER)
    assert len(checks) == 2


def test_refused_when_too_many_checks_are_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*arguments: Any) -> Any:
        raise AuthenticationFailed("too many")

    monkeypatch.setattr(access, "_in_thread", refuse)
    assert identify(basic("v:secret"), VIEWER) is None


def test_certificate_names_a_user(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    authority = Authority(tmp_path)

    def present(*certificates: bytes) -> None:
        shown = [SimpleNamespace(der=each) for each in certificates]
        details = SimpleNamespace(peer_certificates=shown)
        monkeypatch.setattr(tls_details, "tls_details", lambda transport: details)

    def issue(name: str) -> bytes:
        return PEM_cert_to_DER_cert(Path(authority.issue(name).cert_file).read_text())

    users = HttpUser(certificate="CN=ops"), ADMIN
    present(issue("ops"))
    assert identify("", *users) == Caller("text/html", "CN=ops", operator=True)
    # A browser presents it for a page of another site, too.
    for origin, is_stranger in (("https://a.test:8222", False), ("https://b.test", True)):
        caller = identify("", *users, Host="a.test:8222", Origin=origin)
        assert caller is not None
        assert caller.is_stranger == is_stranger
    present(issue("other"))
    assert identify("", *users) is None
    present(b"broken")
    assert identify("", *users) is None
    present()
    assert identify(basic("ä:se:cret"), *users) is not None


def test_invalid_hash_is_refused() -> None:
    with pytest.raises(InvalidOption, match=r"http_users.password"):
        HttpUsers([HttpUser("a", "$2a$99$x")], Clock())
