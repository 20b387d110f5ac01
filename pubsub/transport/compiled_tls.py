"""Chooses between :class:`~pubsub.transport.tls_records.TlsRecords` and its compiled twin.

The twin depends on private attributes of pyOpenSSL and ``cryptography``. They are checked once,
and a release of those libraries that lacks one only makes TLS slower.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, NamedTuple

from OpenSSL import SSL

from pubsub.runtime.extensions import are_enabled
from pubsub.transport.tls_records import TlsRecords, note_failure

__all__ = ["RecordLayer", "record_layer"]


class RecordLayer(NamedTuple):
    """An implementation of the records, and its description for the log."""

    create: Callable[[SSL.Connection], TlsRecords]
    text: str


@cache
def record_layer() -> RecordLayer:
    """Return the compiled twin if it can be used, and otherwise the Python class."""
    if not are_enabled():
        return RecordLayer(TlsRecords, "Python, because PUBSUB_NO_EXTENSIONS is set")
    try:
        return RecordLayer(_compiled(), "compiled")
    except Exception as error:  # noqa: BLE001  another release may differ in any way
        return RecordLayer(TlsRecords, f"Python, because the compiled code is unusable: {error}")


def _compiled() -> Any:
    from cryptography.hazmat.bindings._rust import _openssl
    from OpenSSL import _util

    from pubsub.router.native.tls_records import NativeTlsRecords, use_library

    ffi, lib = _openssl.ffi, _openssl.lib
    if _util.lib.SSL_read is not lib.SSL_read:
        raise ValueError("pyOpenSSL does not use the OpenSSL of cryptography")

    def address(pointer: object, kind: str) -> int:
        if ffi.typeof(pointer) is not ffi.typeof(kind):
            raise TypeError(f"pyOpenSSL has {ffi.typeof(pointer).cname} in place of {kind}")
        return int(ffi.cast("uintptr_t", pointer))

    class CompiledTlsRecords(NativeTlsRecords):  # type: ignore[misc]
        __slots__ = ()

        def __init__(self, tls: Any) -> None:
            buffers = address(tls._into_ssl, "BIO*"), address(tls._from_ssl, "BIO*")
            super().__init__(tls, address(tls._ssl, "SSL*"), *buffers)

        def failed(self, tls: Any, result: int, is_reading: bool) -> None:
            try:
                tls._raise_ssl_error(tls._ssl, result)
                raise SSL.Error("OpenSSL has failed without a reason")
            except SSL.Error:
                note_failure(self, is_reading=is_reading)
            finally:
                lib.ERR_clear_error()

    use_library(lambda name, kind: address(ffi.addressof(lib, name), kind))
    # Any input makes a connection without a handshake fail.
    trial = CompiledTlsRecords(SSL.Connection(SSL.Context(SSL.TLS_METHOD)))
    if trial.decrypt(b"\0") or trial.ended is None:
        raise ValueError("pyOpenSSL reports no errors")
    trial.release()
    return CompiledTlsRecords
