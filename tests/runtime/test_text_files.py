"""Files as editors and shells save them work, or the error names the cause."""

from __future__ import annotations

import io
import re
import subprocess
import sys
from pathlib import Path

import pytest

from pubsub.auth.jwt.resolvers.choose import create_resolver
from pubsub.config import parser
from pubsub.config.blocks.operator.options import ResolverOptions
from pubsub.config.options import Options, TlsOptions
from pubsub.config.parser import parse, parse_file
from pubsub.config.tokens import plain
from pubsub.errors import ConfigError, CredentialsError, InvalidOption
from pubsub.jetstream.store.key_file import KeyFilePlugin
from pubsub.passwd import _first_line
from pubsub.runtime.text_files import as_utf8, read_file
from pubsub.store_interfaces import EncryptionKeys
from pubsub.transport.tls import ClientTls
from tests.support.certs import Authority

ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-be"]


def save(path: Path, text: str, encoding: str) -> str:
    path.write_text(text, encoding=encoding, newline="\r\n")
    return str(path)


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_configuration_and_its_includes_have_the_same_values(tmp_path, encoding) -> None:
    save(tmp_path / "more.conf", 'server_name: "grün"\n', encoding)
    path = save(tmp_path / "a.conf", "port: 4333\ninclude more.conf\n", encoding)
    for read in (read_file, lambda name: Path(name).read_bytes()):
        assert plain(parse_file(path, read)) == {"port": 4333, "server_name": "grün"}


def test_command_reads_utf_16(tmp_path) -> None:
    path = save(tmp_path / "a.conf", "port: 4333\n", "utf-16")
    done = subprocess.run([sys.executable, "-m", "pubsub", "-t", "-c", path], capture_output=True)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(
    ("raw", "text"),
    [
        (b"", b""),
        (b"\xe9", b"\xe9"),
        ("# grün €".encode("cp1252"), b"# gr\xfcn \x80"),
        ("\ufeffa key".encode("utf-16"), b"a key"),
    ],
)
def test_short_files_other_code_pages_and_two_marks(raw, text) -> None:
    assert as_utf8(raw) == text


@pytest.mark.parametrize("end", [b"\n", b"\xe9", b"\x80\xdc"])
def test_broken_utf_16_is_named(tmp_path, end) -> None:
    (tmp_path / "a.conf").write_bytes("port: 1".encode("utf-16") + end)
    with pytest.raises(ConfigError, match="begins in the encoding utf-16, but byte 16 is invalid"):
        parse_file(str(tmp_path / "a.conf"), read_file)


def test_file_without_an_end_is_refused() -> None:
    with pytest.raises(OSError, match="the file has more than 5000000 bytes"):
        read_file("/dev/zero", 5_000_000)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_key_file_has_the_key(tmp_path, encoding) -> None:
    key, _ = KeyFilePlugin().keys({"path": save(tmp_path / "key", "the key\n", encoding)})
    assert {*EncryptionKeys.spellings(key)} == {"the key", "\ufeffthe key"}


def test_password_from_a_file_has_no_mark() -> None:
    assert _first_line(io.StringIO("\ufeffsecret\r\n")) == "secret"
    with pytest.raises(CredentialsError, match="like UTF-16"):
        _first_line(io.StringIO("secret\n".encode("utf-16-le").decode()))


@pytest.mark.parametrize("option", ["cert_file", "key_file", "ca_file"])
def test_certificates_may_have_a_mark_but_not_be_in_utf_16(tmp_path, option) -> None:
    authority = Authority(tmp_path)
    options = authority.issue("server").options(ca_file=authority.cert_file)
    path = Path(getattr(options, option))
    text = path.read_text()
    save(path, text, "utf-8-sig")
    ClientTls(options, "localhost")
    save(path, text, "utf-16")
    with pytest.raises(InvalidOption, match=f"{option} .* has the encoding UTF-16: save it as"):
        ClientTls(options, "localhost")


def test_resolver_refuses_authorities_in_utf_16_at_the_start(tmp_path) -> None:
    text = Path(Authority(tmp_path).cert_file).read_text()
    tls = TlsOptions(ca_file=save(tmp_path / "wide.pem", text, "utf-16"))
    resolver = ResolverOptions("url", url="https://localhost/", tls=tls)
    with pytest.raises(InvalidOption, match=r"ca_file .* has the encoding UTF-16: save it as"):
        create_resolver(Options(resolver=resolver), None)


def test_no_other_module_reads_a_whole_text_file() -> None:
    """Those listed read the server's own files, the kernel's, or binary ones."""
    root = Path(__file__).parents[2] / "pubsub"
    own = (
        "http_gateway/routing.py",
        "jetstream/natsfiles/",
        "jetstream/store/postgresql/",
        "monitor/dashboard/",
        "ocsp/staples.py",
        "runtime/container.py",
        "testing/",
    )
    readers = [
        name
        for path in root.rglob("*.py")
        if not (name := path.relative_to(root).as_posix()).startswith(own)
        and re.search(r"\.read_(bytes|text)\(\s*(\)|encoding)", path.read_text(encoding="utf-8"))
    ]
    assert readers == []


def doubling(level: str, levels: int = 30) -> dict[str, bytes]:
    files = {str(n): level.replace("NEXT", f'"{n + 1}"').encode() for n in range(levels)}
    return files | {str(levels): b"port: 1"}


def test_file_that_is_included_often_is_read_once() -> None:
    files = doubling("include NEXT\ninclude NEXT\n")
    assert plain(parse_file("0", files.pop)) == {"port": 1}


@pytest.fixture
def small_limit(monkeypatch) -> None:
    monkeypatch.setattr(parser, "MAX_REPEATED", 1 << 20)


@pytest.mark.usefixtures("small_limit")
class TestExpansion:
    def test_includes_cannot_double_without_end(self) -> None:
        files = doubling("a { include NEXT }\nb { include NEXT }\n")
        with pytest.raises(ConfigError, match="variables and includes repeat more than 1 MiB"):
            parse_file("0", files.__getitem__)

    def test_variables_cannot_double_without_end(self) -> None:
        text = "v0: 1\n" + "".join(f"v{n + 1}: [$v{n}, $v{n}]\n" for n in range(60))
        with pytest.raises(ConfigError, match="variables and includes repeat more than 1 MiB"):
            parse(text)

    def test_environment_cannot_double_without_end(self) -> None:
        environ = {f"V{n + 1}": f"[$V{n}, $V{n}]" for n in range(60)} | {"V0": "1"}
        with pytest.raises(ConfigError, match="variables and includes repeat more than 1 MiB"):
            parse("a: $V60", environ=environ)


def test_variables_and_includes_cannot_nest_deeper_than_one_file() -> None:
    with pytest.raises(ConfigError, match="more than 100 levels of nesting"):
        parse("v0: 1\n" + "".join(f"v{n + 1}: [$v{n}]\n" for n in range(200)))
    files = doubling("a {" * 50 + "include NEXT\n" + "}" * 50)
    with pytest.raises(ConfigError, match="more than 100 levels of nesting"):
        parse_file("0", files.__getitem__)


def test_links_cannot_give_a_file_names_without_end(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(parser, "MAX_FILES", 100)
    for name in "ab":
        (tmp_path / name).symlink_to(".")
    for n in range(30):
        (tmp_path / f"f{n}").write_text(f"include a/f{n + 1}\ninclude b/f{n + 1}\n")
    (tmp_path / "f30").write_text("")
    with pytest.raises(ConfigError, match="more than 100 different files are included"):
        parse_file(str(tmp_path / "f0"), read_file)
