"""The private names of Twisted, pyOpenSSL and cryptography that the server uses or overrides.

They are the reason for the upper bounds in ``setup.py``. Before raising one, run this test with the
new version, and read what has changed around these names.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterable
from pathlib import Path
from pkgutil import resolve_name

import pytest
from OpenSSL import SSL
from twisted.internet.posixbase import PosixReactorBase
from twisted.internet.tcp import Server

PACKAGE = Path(__file__).parents[2] / "pubsub"

#: classes and modules, with their private attributes
USED = {
    "cryptography.hazmat.bindings": "_rust",
    "OpenSSL.SSL": "_ffi _lib",
    "OpenSSL.SSL:Connection": "_from_ssl _into_ssl _raise_ssl_error _ssl",
    "OpenSSL.SSL:Context": "_context _verify_callback",
    "twisted.internet.epollreactor:EPollReactor": (
        "_add _disconnectSelectable _doReadOrWrite _poller _reads _remove _selectables _writes"
        " _justStopped _newTimedCalls _pendingTimedCalls _registerAsIOThread"
    ),
    "twisted.internet.kqreactor:KQueueReactor": "_doWriteOrRead _reads",
    "twisted.internet.tcp:Connector": "_makeTransport",
    "twisted.internet.tcp:Port": "_buildAddr _preexistingSocket _realPortNumber",
    "twisted.internet.tcp:Server": (
        "_aborting _addressType _closeSocket _closeWriteConnection _postLoseConnection"
        " _tempDataBuffer _tempDataLen _writeDisconnected _writeDisconnecting"
    ),
    "twisted.protocols.tls:TLSMemoryBIOProtocol": (
        "_appSendBuffer _flushReceiveBIO _flushSendBIO _handshakeDone _lostTLSConnection"
        " _tlsConnection _tlsShutdownFinished"
    ),
}
LISTED = set(" ".join(USED.values()).split())

#: the files that build on the inside of these libraries
BORDER = [*sorted(PACKAGE.glob("transport/*.py")), PACKAGE / "router/native/poller.pyx"]


def has(owner: object, name: str) -> bool:
    """Whether a module or class has the attribute, or its methods use it on instances."""
    if hasattr(owner, name):
        return True
    classes = inspect.getmro(owner) if isinstance(owner, type) else ()
    sources = (
        inspect.getsource(each) for each in classes if each.__module__ not in ("builtins", "typing")
    )
    return any(re.search(rf"self\.{name}\b", source) for source in sources)


def names(pattern: str, paths: Iterable[Path]) -> set[str]:
    """Return what a pattern finds in these files."""
    texts = (path.read_text(encoding="utf-8") for path in paths)
    return {name for text in texts for name in re.findall(pattern, text, re.MULTILINE)}


@pytest.mark.parametrize("path", USED)
def test_libraries_have_the_private_names(path: str) -> None:
    try:
        owner = resolve_name(path)
    except ImportError:
        if "reactor" not in path:
            raise
        pytest.skip("this reactor is for another system")
    missing = [name for name in USED[path].split() if not has(owner, name)]
    assert not missing, (
        f"{path} no longer has {', '.join(missing)}: adapt pubsub/transport/ and poller.pyx,"
        " or lower the bound of the library in setup.py"
    )


def test_missing_name_is_noticed() -> None:
    assert has(SSL.Context, "_verify_callback")
    assert not has(SSL.Context, "_verify")


def test_pyopenssl_has_the_functions_of_openssl_that_we_call() -> None:
    called = names(r"\b_lib\.(\w+)", BORDER)
    assert "SSL_CTX_set_verify" in called
    missing = sorted(name for name in called if not hasattr(SSL._lib, name))
    assert not missing, f"cryptography's binding of OpenSSL no longer has {', '.join(missing)}"


def test_source_uses_no_other_private_names() -> None:
    """Ours are in snake case, and those at the border are defined there."""
    used = names(r"(?<!\w)_[a-z]+[A-Z]\w*", [*PACKAGE.rglob("*.py"), *PACKAGE.rglob("*.pyx")])
    methods = names(r"def (_[a-z]\w*)\(", BORDER)
    fields = names(r"(?:self\.|^ +)(_[a-z]\w*)(?:[:,].*)? = ", BORDER)
    # a field of the router's links
    fields.add("_transport")
    used |= names(r"\.(_[a-z]\w*)", BORDER) - methods - fields
    used |= {name for name in methods if hasattr(PosixReactorBase, name) or hasattr(Server, name)}
    assert used - LISTED == set(), "list these private names of a library in USED"


def test_all_listed_names_are_used() -> None:
    assert LISTED - names(r"\b_\w+", BORDER) == set()
