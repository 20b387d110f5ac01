"""Importing Twisted without modules that the server does not use, in separate processes."""

from __future__ import annotations

import subprocess
import sys

LEAN = """
import sys
from pubsub.lean import lean_imports
with lean_imports():
    import twisted.internet.posixbase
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
    heavy = (
        "OpenSSL", "asyncio", "cryptography", "http.client", "inspect", "logging",
        "pickle", "twisted.internet.ssl",
    )  # fmt: skip
    assert run(f"print([name for name in {heavy} if name in sys.modules])") == "[]"


def test_plain_configuration_file_needs_no_unused_modules() -> None:
    program = """
with lean_imports():
    from pubsub.config.flags import parse_command_line
parse_command_line(["-c", "server.conf"], {}, lambda path: b"port: 4000")
print([name for name in ("decimal", "urllib.parse") if name in sys.modules])
"""
    assert run(program) == "[]"


def test_later_imports_get_the_real_modules() -> None:
    program = """
import asyncio, http.cookiejar
from twisted.internet import ssl
from twisted.protocols import tls
from OpenSSL import SSL
print(asyncio.Future.__module__, http.cookiejar.CookieJar.__name__, issubclass(
    ssl.CertificateOptions, object), tls.TLSMemoryBIOFactory.__module__)
"""
    assert run(program) == "_asyncio CookieJar True twisted.protocols.tls"


def test_modules_of_twisted_get_the_real_modules_when_they_use_them() -> None:
    program = """
from twisted.internet import _newtls, defer, posixbase
from twisted.python import compat
print(posixbase.tls.TLSMemoryBIOFactory.__module__, compat.cookielib.CookieJar.__name__)
class Derived(_newtls.TLSMemoryBIOFactory):
    pass
import asyncio
print(Derived.__mro__[1].__name__, isinstance(asyncio.Future(
    loop=asyncio.new_event_loop()), defer.Future), issubclass(asyncio.Future, defer.Future))
print(_newtls.TLSMemoryBIOFactory.noisy)
"""
    assert run(program).split("\n") == [
        "twisted.protocols.tls CookieJar",
        "TLSMemoryBIOFactory True True",
        "False",
    ]


def test_deferreds_support_coroutines_and_futures() -> None:
    program = """
from twisted.internet.defer import Deferred, ensureDeferred, inlineCallbacks, succeed
async def three():
    return await succeed(3)
@inlineCallbacks
def four():
    return 1 + (yield ensureDeferred(three()))
four().addCallback(print)
print("asyncio" in sys.modules)
import asyncio
async def main():
    print(await succeed(5).asFuture(asyncio.get_running_loop()))
    got = []
    future = asyncio.get_running_loop().create_future()
    Deferred.fromFuture(future).addCallback(got.append)
    future.set_result(6)
    await asyncio.sleep(0)
    print(got)
asyncio.run(main())
"""
    assert run(program).split() == ["4", "False", "5", "[6]"]


def test_names_used_during_the_import_equal_the_real_ones() -> None:
    program = """
from twisted.internet.address import IPv4Address, UNIXAddress
from twisted.logger import LogLevel, _stdlib
from twisted.python import compat, failure
early = [compat.currentframe().f_lineno, failure.Failure(KeyError()).parents]
print(UNIXAddress("a").name, "inspect" in sys.modules)
try:
    IPv4Address("SCTP", "127.0.0.1", 1)
except ValueError as error:
    print(str(error).partition(" (")[0])
import inspect, logging, typing
print(_stdlib.fromStdlibLogLevelMapping[logging.getLevelName(logging.WARNING)] is LogLevel.warn)
print("module" in inspect.signature(typing._type_check).parameters)
print(_stdlib.stdlibLogging.getLogger("x") is logging.getLogger("x"))
import dataclasses
print(dataclasses.make_dataclass("Later", ["x"]).__doc__.partition(":")[0])
"""
    assert run(program).splitlines() == [
        "b'a' False", "'type' must be in ['TCP', 'UDP']", "True", "True", "True",
        "Later(x",
    ]  # fmt: skip
