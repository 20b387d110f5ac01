"""Both classes of TLS records, in the same seeded conversations with Python's ``ssl``."""

import contextlib
import ctypes
import platform
import ssl
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest
from OpenSSL import SSL
from OpenSSL._util import ffi, lib
from twisted.internet.protocol import connectionDone

from pubsub.transport import compiled_tls
from pubsub.transport.tls_records import TlsRecords
from tests.support.certs import Authority
from tests.support.needs.router import native_backend
from tests.support.thorough import rounds
from tests.support.tls_peer import client_context
from tests.transport.tls_keys import Keys

_SIZES = 1, 2, 100, 16383, 16384, 16385, 40_000, 100_000
_ENDS = "none", "close_notify", "corrupt", "truncated", "oversized", "empty", "garbage"


@pytest.fixture
def compiled():
    native_backend()
    layer = compiled_tls.record_layer()
    assert layer.text == "compiled"
    return layer.create


@pytest.fixture(params=["python", "compiled"])
def create(request):
    return TlsRecords if request.param == "python" else request.getfixturevalue("compiled")


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("tls"))
    own, context = authority.issue("own"), SSL.Context(SSL.TLS_METHOD)
    context.use_certificate_file(own.cert_file)
    context.use_privatekey_file(own.key_file)
    context.set_mode(SSL.MODE_RELEASE_BUFFERS)
    return authority, context


class Pair:
    """A client, and the records of its server after the handshake."""

    def __init__(self, files, create, version, keys=None):
        self.input, self.output = ssl.MemoryBIO(), ssl.MemoryBIO()
        context = client_context(files[0].cert_file, version=version)
        context.keylog_filename = keys and str(keys)
        self.client = context.wrap_bio(self.input, self.output, server_hostname="localhost")
        self.tls = SSL.Connection(files[1])
        self.tls.set_accept_state()
        self.records = create(self.tls)
        for _ in range(3):
            with contextlib.suppress(ssl.SSLWantReadError):
                self.client.do_handshake()
            if data := self.output.read():
                self.records.count(data)
                self.tls.bio_write(data)
            with contextlib.suppress(SSL.WantReadError):
                self.tls.do_handshake()
            self.input.write(self.records.pop_output())

    def sent(self, clear):
        self.client.write(clear)
        return self.output.read()

    def received(self, data):
        self.input.write(data)
        pieces = []
        with contextlib.suppress(ssl.SSLWantReadError):
            while True:
                pieces.append(self.client.read(1 << 14))
        return b"".join(pieces)

    def feed(self, data, chance):
        """Cut the input anywhere, mostly near its ends."""
        pieces, at = [], 0
        while at < len(data):
            near = at < 8 or len(data) - at < 30
            size = chance.choice((1, 2, 4, len(data)) if near else (1, 5, 3000, 70_000))
            pieces.append(self.records.decrypt(data[at : at + size]))
            at += size
        return b"".join(pieces)


def last_input(pair, end, chance):
    if end == "close_notify":
        with contextlib.suppress(ssl.SSLWantReadError):
            pair.client.unwrap()
        return pair.output.read() + b"ignored"
    data = bytearray(pair.sent(b"x" * 50))
    if end == "corrupt":
        data[chance.randrange(5, len(data))] ^= 1 << chance.randrange(8)
    return {
        "none": b"",
        "corrupt": bytes(data) + pair.sent(b"later"),
        "truncated": bytes(data[: chance.randrange(len(data))]),
        "oversized": b"\x17\x03\x03\xff\xff" + bytes(70_000),
        "empty": b"\x17\x03\x03\x00\x00" * 100,
        "garbage": chance.randbytes(70_000),
    }[end]


def converse(files, create, version, end, seed):
    """Return how TLS has ended."""
    chance, pair = Random(seed), Pair(files, create, version)
    for _ in range(4):
        messages = [chance.randbytes(chance.choice(_SIZES)) for _ in range(chance.randint(1, 3))]
        assert pair.feed(b"".join(map(pair.sent, messages)), chance) == b"".join(messages)
        assert pair.received(pair.records.encrypt(messages[0])) == messages[0]
    good = pair.sent(b"good")
    assert pair.feed(good + last_input(pair, end, chance), chance) == b"good"
    assert lib.ERR_peek_error() == 0
    ended, alert = pair.records.ended, pair.records.pop_output()
    if ended not in (None, connectionDone):
        assert pair.records.encrypt(b"late") == b""
        assert pair.records.ended is ended
        return ended.value.args, len(alert)
    assert pair.received(pair.records.encrypt(b"late")) == b"late"
    return ended


@pytest.mark.parametrize("version", ["1.2", "1.3"])
@pytest.mark.parametrize("end", _ENDS)
def test_python_class_passes_only_good_records(files, version, end):
    ended = converse(files, TlsRecords, version, end, 0)
    expected = {"none": None, "truncated": None, "close_notify": connectionDone}
    assert ended is expected[end] if end in expected else ended[0]


@pytest.mark.parametrize("version", ["1.2", "1.3"])
@pytest.mark.parametrize("end", _ENDS)
def test_compiled_class_agrees(files, compiled, version, end):
    for seed in range(rounds(3, 300)):
        ours, theirs = (converse(files, it, version, end, seed) for it in (compiled, TlsRecords))
        assert ours == theirs, seed


@pytest.mark.parametrize("seed", range(rounds(3, 100)))
def test_keys_are_updated_between_empty_records(files, create, tmp_path, seed):
    chance, pair = Random(seed), Pair(files, create, "1.3", tmp_path / "keys")
    keys = Keys(tmp_path / "keys", "CLIENT", pair.client.cipher()[0], 0)
    data = keys.record(b"a") + keys.record(b"") + keys.record(bytes([24, 0, 0, 1, 1]), b"\x16")
    keys.update()
    assert pair.feed(data + keys.record(b"") + keys.record(b"b"), chance) == b"ab"
    clear = chance.randbytes(chance.choice(_SIZES))
    assert pair.received(pair.records.encrypt(clear)) == clear


def test_output_of_openssl_itself_comes_first(files, create):
    pair = Pair(files, create, "1.3")
    pair.tls.sendall(b"x" * 100_000)
    assert pair.received(pair.records.encrypt(b"y" * 20_000)) == b"x" * 100_000 + b"y" * 20_000


def test_error_of_another_connection_does_not_end_this_one(files, compiled):
    pair = Pair(files, compiled, "1.3")
    data = pair.sent(b"good")
    lib.SSL_CTX_use_certificate_chain_file(files[1]._context, b"/missing")
    assert lib.ERR_peek_error()
    assert pair.records.decrypt(data[:9]) + pair.records.decrypt(data[9:]) == b"good"


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs malloc_usable_size")
@pytest.mark.parametrize("is_control", [False, True])
def test_buffers_stay_small(files, create, is_control):
    pair, clear = Pair(files, create, "1.3"), bytes(100_000)
    if is_control:
        pair.tls.bio_write(pair.sent(clear))
        pair.tls.sendall(pair.records.read(100))
    assert pair.records.decrypt(pair.sent(clear)) == clear
    assert pair.received(pair.records.encrypt(clear)).endswith(clear)
    for each in pair.tls._into_ssl, pair.tls._from_ssl:
        lib.BIO_write(each, b"x", 1)
        lib.BIO_get_mem_data(each, start := ffi.new("char **"))
        address = ctypes.c_void_p(int(ffi.cast("uintptr_t", start[0])))
        assert (ctypes.CDLL(None).malloc_usable_size(address) > 24_000) == is_control


def test_nothing_is_done_after_the_release(files, create):
    pair = Pair(files, create, "1.3")
    data = pair.sent(b"late")
    pair.records.release()
    del pair.tls
    assert (pair.records.decrypt(data), pair.records.encrypt(b"late")) == (b"", b"")


def test_compiled_class_checks_its_pointers(files, compiled):
    records = Pair(files, compiled, "1.3").records
    records.release()
    records.is_open = True
    results = records.decrypt(b"x"), records.read(1), records.encrypt(b"x"), records.pop_output()
    assert results == (b"",) * 4


def test_two_threads_converse_at_once(files, compiled):
    def run(seed):
        return [converse(files, compiled, "1.3", end, seed) for end in _ENDS]

    with ThreadPoolExecutor(2) as pool:
        assert [*pool.map(run, (1, 2))] == [run(1), run(2)]


def test_python_class_takes_over_if_a_library_has_changed(compiled, monkeypatch):
    monkeypatch.delattr(SSL.Connection, "_raise_ssl_error")
    layer = compiled_tls.record_layer.__wrapped__()
    assert (layer.create, "_raise_ssl_error" in layer.text) == (TlsRecords, True)
