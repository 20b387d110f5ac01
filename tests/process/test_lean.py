"""Importing Twisted without modules that the server does not use, in separate processes."""

from __future__ import annotations

import subprocess
import sys

LEAN = """
import sys
from pubsub.process.lean import import_twisted
import_twisted()
"""


def run(program: str) -> str:
    """Run a program, and return its output."""
    done = subprocess.run(
        [sys.executable, "-W", "ignore", "-c", LEAN + program],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()


def test_unused_modules_are_not_imported() -> None:
    heavy = ("OpenSSL", "cryptography", "http.client", "http.cookiejar", "twisted.internet.ssl")
    assert run(f"print([name for name in {heavy} if name in sys.modules])") == "[]"


def test_proxies_stay_in_three_modules_of_twisted() -> None:
    """A new Twisted may use a postponed module in a way that a proxy does not support."""
    program = """
print(*sorted(
    f"{name}.{attribute}"
    for name, module in list(sys.modules.items())
    for attribute, value in vars(module).items()
    if type(value).__module__ == "pubsub.process.lean"
))
"""
    assert run(program).split() == [
        "twisted.internet._newtls.TLSMemoryBIOFactory",
        "twisted.internet.posixbase._ssl",
        "twisted.internet.posixbase._tls",
        "twisted.internet.posixbase.ssl",
        "twisted.internet.posixbase.tls",
        "twisted.python.compat.cookielib",
    ]


def test_later_imports_get_the_real_modules() -> None:
    program = """
import http.cookiejar
from twisted.internet import ssl
from twisted.protocols import tls
print([each.__spec__.name for each in (http.cookiejar, ssl, tls)], type(tls.TLSMemoryBIOFactory))
"""
    assert run(program) == (
        "['http.cookiejar', 'twisted.internet.ssl', 'twisted.protocols.tls'] <class 'type'>"
    )


def test_modules_of_twisted_get_the_real_modules_when_they_use_them() -> None:
    program = """
from twisted.internet import _newtls, posixbase, task
from twisted.python import compat
options = posixbase.ssl.CertificateOptions()
factory = _newtls.TLSMemoryBIOFactory(options, False, None, task.Clock())
print(type(factory) is posixbase.tls.TLSMemoryBIOFactory, _newtls.TLSMemoryBIOFactory.noisy)
print(compat.cookielib.CookieJar.__name__)
"""
    assert run(program).split() == ["True", "False", "CookieJar"]
