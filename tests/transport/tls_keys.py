"""The keys of a TLS 1.3 connection, to write records that ``ssl`` cannot."""

from __future__ import annotations

from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand


class Keys:
    """The keys of one direction (RFC 8446, 7), since ``ssl`` cannot begin a key update."""

    def __init__(self, log: Path, side: str, cipher: str, number: int) -> None:
        lines = (line.split() for line in log.read_text(encoding="ascii").splitlines())
        (secret,) = (line[2] for line in lines if line[0] == f"{side}_TRAFFIC_SECRET_0")
        self.secret, self.number = bytes.fromhex(secret), number
        _, _, bits, _, self.digest = cipher.split("_")
        self.size = int(bits) // 8

    def expand(self, label: bytes, size: int) -> bytes:
        info = bytes([0, size, 6 + len(label)]) + b"tls13 " + label + b"\0"
        return HKDFExpand(getattr(hashes, self.digest)(), size, info).derive(self.secret)

    def update(self) -> None:
        self.secret, self.number = self.expand(b"traffic upd", len(self.secret)), 0

    def record(self, content: bytes, kind: bytes = b"\x17") -> bytes:
        nonce = (int.from_bytes(self.expand(b"iv", 12), "big") ^ self.number).to_bytes(12, "big")
        self.number += 1
        header = b"\x17\x03\x03" + (len(content) + 17).to_bytes(2, "big")
        key = AESGCM(self.expand(b"key", self.size))
        return header + key.encrypt(nonce, content + kind, header)
