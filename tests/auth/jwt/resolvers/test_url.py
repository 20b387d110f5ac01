"""The URL resolver against real web servers: slow, endless and invalid answers."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest
from OpenSSL import SSL
from pytest_twisted import blockon, ensureDeferred
from twisted.internet import reactor, ssl
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol
from twisted.logger import capturedLogs
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Site
from zope.interface.verify import verifyObject

from pubsub.auth.jwt.resolvers.url import UrlResolver
from pubsub.config.options import TlsOptions
from pubsub.errors import CredentialsError, InvalidOption
from pubsub.interfaces import IAccountResolver
from tests.auth.jwt.world import FakeServer, World
from tests.support.certs import Authority
from tests.support.patience import PATIENCE


class Accounts(Resource):
    """The resource ``/accounts/<name>``, with an answer that the test defines."""

    isLeaf = True

    def __init__(self, answer):
        super().__init__()
        self.answer = answer
        self.requests = []

    def render_GET(self, request):
        self.requests.append(request)
        return self.answer(request)


@pytest.fixture
def web():
    """``web(answer, contextFactory)``: the resource and its port."""
    ports = []

    def serve(answer, factory=None):
        resource = Accounts(answer)
        site = factory or Site(resource, reactor=reactor)
        ports.append(reactor.listenTCP(0, site, interface="127.0.0.1"))
        return resource, ports[-1].getHost().port

    yield serve
    for port in ports:
        blockon(port.stopListening())


@pytest.fixture
def resolver():
    """``resolver(url, timeout)``, started."""
    made = []

    def make(url, timeout=5.0, tls=None):
        server = FakeServer()
        server.clock = reactor
        one = UrlResolver(url, timeout, tls)
        one.start(server, None)
        made.append(one)
        return one

    yield make
    for one in made:
        blockon(one._pool.closeCachedConnections())
        one.stop()


@ensureDeferred
async def test_an_account_is_fetched(web, resolver):
    world = World()
    token = world.account_jwt()
    resource, port = web(lambda request: token.encode() + b"\n")
    one = resolver(f"http://127.0.0.1:{port}/accounts")
    verifyObject(IAccountResolver, one)
    assert await one.fetch(world.account.public_key) == token
    assert resource.requests[0].uri == f"/accounts/{world.account.public_key}".encode()


@ensureDeferred
async def test_user_and_password_are_sent_and_never_logged(web, resolver):
    resource, port = web(lambda request: request.setResponseCode(403) or b"")
    one = resolver(f"http://bob:s%40cret@127.0.0.1:{port}/")
    with pytest.raises(CredentialsError, match="status 403") as caught:
        await one.fetch("X")
    assert "cret" not in str(caught.value)
    sent = resource.requests[0].getHeader("authorization")
    assert base64.b64decode(sent.split()[1]) == b"bob:s@cret"


@pytest.mark.parametrize("code", [204, 400, 404, 500])
@ensureDeferred
async def test_status_other_than_200_is_an_error(web, resolver, code):
    _, port = web(lambda request: request.setResponseCode(code) or b"x" * 10)
    with pytest.raises(CredentialsError, match=f"status {code}"):
        await resolver(f"http://127.0.0.1:{port}/").fetch("X")


@ensureDeferred
async def test_a_redirect_is_followed(web, resolver):
    def answer(request):
        if request.path == b"/X":
            request.redirect(b"/elsewhere")
            return b""
        return b"token"

    _, port = web(answer)
    assert await resolver(f"http://127.0.0.1:{port}/").fetch("X") == "token"


@ensureDeferred
async def test_number_of_redirects_is_limited(web, resolver):
    resource, port = web(lambda request: request.redirect(b"/X") or b"")
    with pytest.raises(CredentialsError, match="could not fetch"):
        await resolver(f"http://127.0.0.1:{port}/").fetch("X")
    assert len(resource.requests) < 20


@ensureDeferred
async def test_server_that_does_not_answer_times_out(web, resolver):
    gone = Deferred()

    def hang(request):
        request.notifyFinish().addErrback(lambda _: gone.callback(None))
        return NOT_DONE_YET

    _, port = web(hang)
    with pytest.raises(CredentialsError, match="could not fetch"):
        await resolver(f"http://127.0.0.1:{port}/", timeout=0.05).fetch("X")
    # and the connection is closed
    await gone


@ensureDeferred
async def test_server_that_stops_in_the_middle_times_out(web, resolver):
    gone = Deferred()

    def hang(request):
        request.notifyFinish().addErrback(lambda _: gone.callback(None))
        request.write(b"some of it")
        return NOT_DONE_YET

    _, port = web(hang)
    with pytest.raises(CredentialsError, match="could not fetch"):
        await resolver(f"http://127.0.0.1:{port}/", timeout=0.2).fetch("X")
    await gone


@ensureDeferred
async def test_endless_answer_is_cut_off(web, resolver):
    gone = Deferred()

    class Flood:
        def __init__(self, request):
            self.request = request

        def resumeProducing(self):
            self.request.write(b"x" * 65536)

        def stopProducing(self):
            pass

    def flood(request):
        request.notifyFinish().addErrback(lambda _: gone.callback(None))
        request.registerProducer(Flood(request), False)
        return NOT_DONE_YET

    _, port = web(flood)
    with pytest.raises(CredentialsError, match="too long"):
        await resolver(f"http://127.0.0.1:{port}/").fetch("X")
    await gone


class Rude(Protocol):
    """Sends invalid HTTP or half of an answer, and disconnects."""

    text = b""

    def dataReceived(self, data):
        self.transport.write(self.text)
        self.transport.loseConnection()


@pytest.mark.parametrize(
    "text",
    [b"", b"\x00\xff" * 100, b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhalf"],
)
@ensureDeferred
async def test_invalid_http_is_an_error(web, resolver, text):
    factory = Factory.forProtocol(type("Said", (Rude,), {"text": text}))
    _, port = web(None, factory)
    with pytest.raises(CredentialsError, match="could not fetch"):
        await resolver(f"http://127.0.0.1:{port}/").fetch("X")


@ensureDeferred
async def test_refused_connection_is_an_error(web, resolver):
    with pytest.raises(CredentialsError, match="could not fetch"):
        await resolver("http://127.0.0.1:1/").fetch("X")


@pytest.mark.parametrize(
    "url", ["", "ftp://x/", "http://", "http:///x", "example.com", "http://[x/", "http://x:y/"]
)
def test_invalid_url_is_refused(url):
    with pytest.raises(InvalidOption, match="http"):
        UrlResolver(url)


def test_resolver_may_be_stopped_before_its_start():
    UrlResolver("http://[::1]:80/x").stop()


# https


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def https(authority):
    """A web server that requires a client certificate of the authority."""
    issued = authority.issue("server", names=["localhost"], addresses=["127.0.0.1"])
    with open(issued.cert_file, "rb") as cert, open(issued.key_file, "rb") as key:
        own = ssl.PrivateCertificate.loadPEM(cert.read() + key.read())
    with open(authority.cert_file, "rb") as file:
        trust = ssl.Certificate.loadPEM(file.read())
    site = Site(Accounts(lambda request: b"token"), reactor=reactor)
    port = reactor.listenSSL(0, site, own.options(trust), interface="127.0.0.1")
    yield port.getHost().port
    blockon(port.stopListening())


@ensureDeferred
async def test_https_uses_the_configured_ca_and_client_certificate(https, authority, resolver):
    issued = authority.issue("client", client=True)
    tls = TlsOptions(
        cert_file=str(issued.cert_file), key_file=str(issued.key_file),
        ca_file=str(authority.cert_file),
    )  # fmt: skip
    assert await resolver(f"https://localhost:{https}/", tls=tls).fetch("X") == "token"


@pytest.mark.parametrize("order", [1, -1])
@ensureDeferred
async def test_all_authorities_of_a_file_are_trusted(https, authority, resolver, tmp_path, order):
    both, path = [authority, Authority(tmp_path, "other")][::order], tmp_path / "both.pem"
    text = "".join(Path(each.cert_file).read_text() for each in both)
    path.write_text(text, encoding="utf-8-sig", newline="\r\n")
    tls = authority.issue("client", client=True).options(ca_file=str(path))
    assert await resolver(f"https://localhost:{https}/", PATIENCE, tls).fetch("X") == "token"


@pytest.mark.parametrize("ca", [True, False])
@ensureDeferred
async def test_untrusted_https_certificate_is_an_error(https, authority, resolver, ca):
    tls = TlsOptions(ca_file=str(authority.cert_file)) if ca else None
    with pytest.raises(CredentialsError, match="could not fetch"):
        await resolver(f"https://localhost:{https}/", tls=tls).fetch("X")


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({}, "certificate"),
        ({"insecure": True}, ""),
        ({"insecure": True, "pinned_certs": "own"}, ""),
        ({"insecure": True, "pinned_certs": "other"}, "pinned_certs"),
        ({"ca_file": "own"}, "certificate is not for 127.0.0.1"),
        ({"insecure": True, "min_version": "1.3"}, "version"),
    ],
)
@ensureDeferred
async def test_options_of_tls_apply_and_the_log_has_the_cause(authority, resolver, given, error):
    issued = authority.wrong_host()
    server = ssl.DefaultOpenSSLContextFactory(issued.key_file, issued.cert_file)
    server.getContext().set_max_proto_version(SSL.TLS1_2_VERSION)
    site = Site(Accounts(lambda request: b"token"), reactor=reactor)
    port = reactor.listenSSL(0, site, server, interface="127.0.0.1")
    own = {"ca_file": authority.cert_file, "pinned_certs": {issued.spki_sha256}}
    values = {k: {"own": own.get(k), "other": {"0" * 64}}.get(v, v) for k, v in given.items()}
    one = resolver(f"https://127.0.0.1:{port.getHost().port}/", PATIENCE, TlsOptions(**values))
    with capturedLogs() as events:
        found = await one.fetch("X").addErrback(lambda failure: failure.getErrorMessage())
    await port.stopListening()
    assert (error or "token") in found
    assert [each["error"] for each in events if "error" in each] == [found] * bool(error)
