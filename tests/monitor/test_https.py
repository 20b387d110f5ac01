"""The ``tls`` block applies to ``https_port``, also to the connections from before a reload."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterator
from dataclasses import replace
from http.client import HTTPResponse
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from pubsub.config.options import (
    RANDOM_PORT,
    HttpUser,
    OcspCacheOptions,
    OcspPeerOptions,
    TlsOptions,
)
from tests.server.conftest import Serve, Served, serve
from tests.support.certs import Authority, Issued
from tests.support.ocsp_responder import OcspResponder
from tests.support.patience import PATIENCE

__all__ = ["serve"]

OPS = (HttpUser(certificate="CN=ops"),)
NOBODY = frozenset({"0" * 64})
#: the status of a request on a connection that the server closes
CLOSED = 0


class Browser:
    """Opens blocking connections with TLS 1.2."""

    def __init__(self) -> None:
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.check_hostname = False
        self._context.verify_mode = ssl.CERT_NONE
        self._context.maximum_version = ssl.TLSVersion.TLSv1_2
        self.opened: list[socket.socket] = []

    def show(self, certificate: Issued) -> None:
        self._context.load_cert_chain(certificate.cert_file, certificate.key_file)

    def connect(self, one: Served, session: ssl.SSLSession | None = None) -> ssl.SSLSocket:
        """Open a connection to ``https_port``; its first request makes the handshake."""
        plain = socket.create_connection(("127.0.0.1", one.server.monitoring_port), PATIENCE)
        made = self._context.wrap_socket(plain, do_handshake_on_connect=False, session=session)
        self.opened.append(made)
        return made


def _status(connection: ssl.SSLSocket, path: bytes) -> int:
    try:
        connection.sendall(b"GET %b HTTP/1.1\r\nHost: here\r\n\r\n" % path)
        with HTTPResponse(connection) as response:
            response.begin()
            if response.length is not None:
                response.read()
            return response.status
    except ConnectionError, ssl.SSLError:
        return CLOSED


async def status(connection: ssl.SSLSocket, path: bytes = b"/healthz") -> int:
    """Send a request, and return the status of its answer."""
    found: int = await deferToThread(_status, connection, path)
    return found


def continues(events: ssl.SSLSocket) -> bool:
    """Whether the server sends more events than were on their way."""
    try:
        return all(events.recv(1 << 20) for _ in range(8))
    except ConnectionError, ssl.SSLError:
        return False


class Setting(NamedTuple):
    """A ``tls`` block with ``verify``, and changes of it by name."""

    tls: TlsOptions
    ops: Issued
    changes: dict[str, dict[str, Any]]


@pytest.fixture(scope="module")
def setting(tmp_path_factory: pytest.TempPathFactory) -> Setting:
    folder = tmp_path_factory.mktemp("certificates")
    ca, other = Authority(folder), Authority(folder, "other")
    between = Authority(folder, "between", ca)
    ops = between.issue("ops", client=True, chain=[between.certificate])
    changes: dict[str, dict[str, Any]] = {
        "nothing changes": {},
        "the certificate is pinned": {"pinned_certs": frozenset({ops.spki_sha256})},
        "others are pinned": {"pinned_certs": NOBODY},
        "another authority": {"ca_file": other.cert_file},
        "a newer version": {"min_version": "1.3"},
    }
    return Setting(ca.issue("server").options(ca_file=ca.cert_file, verify=True), ops, changes)


@pytest.fixture
def browser() -> Iterator[Browser]:
    made = Browser()
    yield made
    for connection in made.opened:
        connection.close()


@pytest.mark.parametrize(
    ("users", "change", "stays"),
    [
        (OPS, "nothing changes", True),
        (OPS, "the certificate is pinned", True),
        (OPS, "others are pinned", False),
        (OPS, "another authority", False),
        (OPS, "a newer version", False),
        # without such users, the port asks for no certificate
        ((), "others are pinned", True),
        ((), "another authority", True),
        ((), "a newer version", False),
    ],
)
@pytest_twisted.ensureDeferred
async def test_changed_tls_options_close_unverified_browsers(
    serve: Serve,
    browser: Browser,
    setting: Setting,
    users: tuple[HttpUser, ...],
    change: str,
    stays: bool,
) -> None:
    """Neither a handshake from before the reload nor its session lets a browser in."""
    one = await serve(tls=setting.tls, https_port=RANDOM_PORT, http_users=users)
    browser.show(setting.ops)
    # The server has accepted this one when it answers the next.
    late = browser.connect(one)
    kept, events = browser.connect(one), browser.connect(one)
    assert [await status(kept), await status(events, b"/dashboard/events")] == [200, 200]
    session = kept.session
    one.reload(tls=replace(setting.tls, **setting.changes[change]))
    for connection in (late, kept, browser.connect(one), browser.connect(one, session)):
        assert await status(connection) == (200 if stays else CLOSED)
    if not stays:
        assert not await deferToThread(continues, events)


@pytest_twisted.ensureDeferred
async def test_certificate_of_a_user_has_to_be_pinned(
    serve: Serve, browser: Browser, setting: Setting
) -> None:
    tls = replace(setting.tls, pinned_certs=NOBODY)
    one = await serve(tls=tls, https_port=RANDOM_PORT, http_users=OPS)
    browser.show(setting.ops)
    assert await status(browser.connect(one)) == CLOSED


@pytest_twisted.ensureDeferred
async def test_browser_that_offers_a_session_shows_its_chain_again(
    serve: Serve, browser: Browser, setting: Setting
) -> None:
    """A session does not contain the intermediate authorities that the browser has sent."""
    one = await serve(tls=setting.tls, https_port=RANDOM_PORT, http_users=OPS)
    browser.show(setting.ops)
    first = browser.connect(one)
    assert await status(first) == 200
    second = browser.connect(one, first.session)
    assert await status(second) == 200
    assert not second.session_reused


@pytest.mark.parametrize(
    ("users", "state", "expected"),
    [(OPS, "good", 200), (OPS, "revoked", CLOSED), ((), "revoked", 200)],
)
@pytest_twisted.ensureDeferred
async def test_user_with_a_revoked_certificate_is_refused(
    serve: Serve,
    browser: Browser,
    tmp_path: Path,
    users: tuple[HttpUser, ...],
    state: str,
    expected: int,
) -> None:
    ca = Authority(tmp_path)
    tls = ca.issue("server").options(ca_file=ca.cert_file, verify=True, ocsp_peer=OcspPeerOptions())
    cache = OcspCacheOptions(local_store=str(tmp_path / "rc"))
    with OcspResponder(ca) as responder:
        browser.show(responder.issue("ops", client=True))
        responder.status = state
        one = await serve(tls=tls, https_port=RANDOM_PORT, http_users=users, ocsp_cache=cache)
        assert await status(browser.connect(one)) == expected
