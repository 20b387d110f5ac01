"""NATS JWTs: three base64 parts, signed with a key that the token names.

Decoding a token verifies it: the key in ``iss`` must have signed the claims, and be of a kind that
may sign them. :mod:`pubsub.auth.jwt` decides whether the server trusts that key, and whether the
token has expired or is revoked. The rules are those of ``nats-io/jwt`` 2.9 (``decoder.go``): the
layout, not the header, decides which bytes are signed, and the algorithms are Ed25519 and ML-DSA,
so ``none`` is refused.

A post-quantum key is too long for ``iss``, which contains its ID. The caller knows the key: the
operator's JWT has those that sign accounts, and the account's JWT those that sign users.
"""

from __future__ import annotations

import base64
import hashlib
import re
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple, TypeVar

from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.algorithms import JWT_NAMES, Algorithm, algorithm_of_jwt
from pubsub.credentials.allowed import ALL_ALGORITHMS, AllowedAlgorithms
from pubsub.credentials.bindings import check_bindings
from pubsub.credentials.claims import (
    ActivationClaims,
    AuthorizationRequestClaims,
    AuthorizationResponseClaims,
    Claims,
    GenericClaims,
    OperatorClaims,
    UserClaims,
    version_of,
)
from pubsub.credentials.nkeys import algorithm_of, is_key_id, key_id
from pubsub.credentials.signatures import is_signed_by
from pubsub.errors import CredentialsError, UnknownIssuer
from pubsub.wire.gojson import Fields, InvalidJson, JsonObject, decode_object, go_json

__all__ = [
    "MAX_TOKEN_SIZE",
    "KeyOf",
    "decode",
    "decode_account",
    "decode_activation",
    "decode_generic",
    "decode_operator",
    "decode_user",
    "encode",
    "find_jwt",
    "no_key",
    "read_user",
    "split_credentials",
    "written_algorithm",
    "written_claims",
]

#: Maximum bytes, as in the public library; an account with thousands of revocations is much
#: smaller.
MAX_TOKEN_SIZE = 1024 * 1024
#: Maximum nesting of arrays and objects, because Python's parser is recursive. Claims have seven
#: levels.
_MAX_DEPTH = 64

_KINDS: Mapping[str, type[Claims]] = {
    "operator": OperatorClaims,
    "account": AccountClaims,
    "user": UserClaims,
    "activation": ActivationClaims,
    "authorization_request": AuthorizationRequestClaims,
    "authorization_response": AuthorizationResponseClaims,
}
_NAMES = {cls: name for name, cls in _KINDS.items()}

#: the names in the headers of new tokens
_HEADERS = {JWT_NAMES[name]: name for name in JWT_NAMES if name != "ed25519"}

_BASE64URL = re.compile(r"[A-Za-z0-9_-]*\Z")

#: a token or a seed between two lines of dashes, as ``nsc`` writes them
_DECORATED = re.compile(rb"-{3,}[^\n]*-{3,}\r?\n([\w\-.=]+)\r?\n-{3,}[^\n]*-{3,}(?:\r?\n|\Z)")

_C = TypeVar("_C", bound=Claims)

#: ``key_of(identifier)``: the post-quantum public key with this ID, ``""`` if it is unknown
KeyOf = Callable[[str], str]


def no_key(identifier: str) -> str:
    """Return no key: a :data:`KeyOf` for tokens that contain the key of their issuer."""
    return ""


def decode(
    token: str | bytes, key_of: KeyOf = no_key, allowed: AllowedAlgorithms = ALL_ALGORITHMS
) -> Claims:
    """Verify a token, and return its claims.

    :param key_of: finds the post-quantum keys of issuers. A token has only the ID of such a key,
        unless its subject is the issuer.
    :param allowed: the algorithms that the token may use.
    :raises pubsub.errors.UnknownIssuer: ``key_of`` does not know the key.
    :raises pubsub.errors.CredentialsError: the signature is not valid. The error never contains the
        token.
    """
    return _verified(*_read(token), key_of, allowed)


def _read(token: str | bytes) -> tuple[_Parts, Claims]:
    """Parse a token, without checking who signed it."""
    try:
        parts = _parts(token)
        return parts, _claims(parts)
    except InvalidJson as error:
        raise CredentialsError(str(error)) from None


def _verified(parts: _Parts, claims: Claims, key_of: KeyOf, allowed: AllowedAlgorithms) -> Claims:
    """Return the claims after checking who signed them."""
    if not allowed.allows_jwt(parts.algorithm):
        raise CredentialsError(f'algorithm not allowed: "{parts.algorithm}"')
    _verify(parts, claims, claims.version <= 1 or isinstance(claims, GenericClaims), key_of)
    if claims.SIGNERS and not is_key_id(claims.issuer, *claims.SIGNERS):
        raise CredentialsError("unable to validate expected prefixes")
    check_bindings(claims)
    return claims


def read_user(token: str, allowed: AllowedAlgorithms = ALL_ALGORITHMS) -> UserClaims:
    """Return the claims of a user before its account is known.

    If a post-quantum key signed the token, only the account has that key. The claims are then
    marked as unverified, and not valid before :func:`decode_user` has verified the token.

    :raises pubsub.errors.CredentialsError: this is not the valid token of a user.
    """
    parts, claims = _read(token)
    user = _expected(claims, UserClaims)
    try:
        _verified(parts, claims, no_key, allowed)
    except UnknownIssuer:
        return replace(user, unverified=token)
    return user


def _claims(parts: _Parts) -> Claims:
    """Parse the claims, without checking who signed them."""
    kind, version = _kind_of(parts.payload)
    if version > 2:
        raise CredentialsError("JWT was generated by a newer version")
    if kind in ("cluster", "server"):
        raise CredentialsError(f"{kind.capitalize()}Claims are not supported")
    return _KINDS.get(kind, GenericClaims).read(parts.payload)


def _verify(parts: _Parts, claims: Claims, old: bool, key_of: KeyOf) -> None:
    """Check that the issuer signed the token.

    :param old: whether the header is not signed.
    """
    issuer = algorithm_of(claims.issuer)
    algorithm = algorithm_of_jwt(parts.algorithm)
    assert algorithm is not None, "_check_header has checked it"
    if issuer is not algorithm and (algorithm.post_quantum or (issuer and issuer.post_quantum)):
        raise CredentialsError("token algorithm does not match key")
    key = claims.issuer
    if algorithm.post_quantum:
        if claims.version < 2:
            raise CredentialsError("post-quantum JWT requires version 2")
        old = False
        key = key_of(claims.issuer) or _own_key(claims)
        if not key:
            raise UnknownIssuer("issuer public key required")
        if key_id(key) != claims.issuer:
            raise CredentialsError("token algorithm does not match key")
    if not is_signed_by(key, parts.unsigned_header if old else parts.signed, parts.signature):
        raise CredentialsError(f"claim failed V{1 if old else 2} signature verification")


def _own_key(claims: Claims) -> str:
    """Return the post-quantum key in a token that its own subject has signed, or in the request of
    a server."""
    if isinstance(claims, OperatorClaims) and claims.issuer == claims.subject:
        return claims.public_key
    if isinstance(claims, AccountClaims) and claims.issuer == claims.principal:
        return claims.public_key
    if isinstance(claims, AuthorizationRequestClaims):
        server = claims.request.get("server_id")
        if isinstance(server, dict) and server.get("id") == claims.issuer:
            key = server.get("public_key")
            return key if isinstance(key, str) else ""
    return ""


def decode_user(
    token: str | bytes, key_of: KeyOf = no_key, allowed: AllowedAlgorithms = ALL_ALGORITHMS
) -> UserClaims:
    """Verify the token of a user, and return its claims. The arguments and errors are those of
    :func:`decode`."""
    return _expected(decode(token, key_of, allowed), UserClaims)


def decode_account(
    token: str | bytes, key_of: KeyOf = no_key, allowed: AllowedAlgorithms = ALL_ALGORITHMS
) -> AccountClaims:
    """Verify the token of an account, and return its claims. The arguments and errors are those of
    :func:`decode`."""
    return _expected(decode(token, key_of, allowed), AccountClaims)


def decode_operator(
    token: str | bytes, allowed: AllowedAlgorithms = ALL_ALGORITHMS
) -> OperatorClaims:
    """Verify the token of an operator, and return its claims. The arguments and errors are those of
    :func:`decode`."""
    return _expected(decode(token, no_key, allowed), OperatorClaims)


def decode_activation(
    token: str | bytes, key_of: KeyOf = no_key, allowed: AllowedAlgorithms = ALL_ALGORITHMS
) -> ActivationClaims:
    """Verify the token of an activation, and return its claims. The arguments and errors are those
    of :func:`decode`."""
    return _expected(decode(token, key_of, allowed), ActivationClaims)


def decode_generic(token: str | bytes, key_of: KeyOf = no_key) -> GenericClaims:
    """Decode a JWT of any kind: its issuer, its subject, and the members of ``nats``.

    As in the public library, the header determines which bytes are signed.

    :raises pubsub.errors.CredentialsError: the issuer did not sign the token.
    """
    try:
        parts = _parts(token)
        claims = GenericClaims.read(parts.payload)
    except InvalidJson as error:
        raise CredentialsError(str(error)) from None
    _verify(parts, claims, parts.algorithm == "ed25519", key_of)
    return claims


def written_algorithm(token: str) -> str:
    """Return the name of the algorithm in a token that was verified before."""
    return _json(token.split(".")[0]).text("alg")


def written_claims(token: str) -> JsonObject:
    """Return the JSON in a token that was verified before."""
    return decode_object(_base64(token.split(".")[1]))


def _expected(claims: Claims, cls: type[_C]) -> _C:
    if not isinstance(claims, cls):
        raise CredentialsError(f"not {_NAMES[cls]} claim")
    return claims


class _Parts(NamedTuple):
    """A token, before its claims are parsed."""

    #: as the header names it
    algorithm: str
    payload: Fields
    signature: bytes
    #: the signed bytes, and those of layout 1
    signed: bytes
    unsigned_header: bytes


def _parts(token: str | bytes) -> _Parts:
    if len(token) > MAX_TOKEN_SIZE:
        raise CredentialsError(
            f"token size {len(token)} exceeds maximum of {MAX_TOKEN_SIZE} bytes: token too large"
        )
    if isinstance(token, bytes):
        token = token.decode("latin-1")
    chunks = token.split(".")
    if len(chunks) != 3:
        raise CredentialsError("expected 3 chunks")
    header, payload = _json(chunks[0]), _json(chunks[1])
    algorithm, signature = _check_header(header), _base64(chunks[2])
    if algorithm.startswith("ML-DSA") and any(map(_has_stray_bits, chunks)):
        raise CredentialsError("illegal base64 data")
    signed = f"{chunks[0]}.{chunks[1]}".encode("ascii")
    return _Parts(algorithm, payload, signature, signed, chunks[1].encode("ascii"))


def _has_stray_bits(part: str) -> bool:
    """Whether the last letter contains bits that belong to no byte, so that the same token could be
    written in several ways."""
    end = part[len(part) // 4 * 4 :]
    return base64.urlsafe_b64encode(_base64(end)).decode("ascii").rstrip("=") != end


def _check_header(header: Fields) -> str:
    """Return the algorithm."""
    kind, algorithm = header.text("typ"), header.text("alg")
    if kind.upper() != "JWT":
        raise CredentialsError(f'not supported type "{kind[:32]}"')
    if algorithm_of_jwt(algorithm) is None:
        raise CredentialsError(f'unexpected "{algorithm[:32]}" algorithm')
    if header.raw("crit") is not None or header.raw("b64") not in (None, True):
        raise CredentialsError('header parameters "crit" and "b64" are not supported')
    return algorithm


def _kind_of(payload: Fields) -> tuple[str, int]:
    kind = payload.text("type") or payload.struct("nats").text("type")
    return kind, version_of(payload)


def _base64(part: str) -> bytes:
    if not _BASE64URL.match(part) or len(part) % 4 == 1:
        raise CredentialsError("illegal base64 data")
    return base64.urlsafe_b64decode(part + "=" * (-len(part) % 4))


def _json(part: str) -> Fields:
    raw = _base64(part)
    if _depth(raw) > _MAX_DEPTH:
        raise CredentialsError("JSON is nested too deeply")
    return Fields(decode_object(raw))


def _depth(raw: bytes) -> int:
    """Return the nesting of arrays and objects. Brackets in strings are not counted."""
    depth = deepest = 0
    for found in re.finditer(rb'"(?:[^"\\]|\\.)*"|[\[\]{}]', raw, re.DOTALL):
        bracket = found[0]
        if bracket in (b"[", b"{"):
            depth += 1
            deepest = max(deepest, depth)
        elif bracket in (b"]", b"}"):
            depth -= 1
    return deepest


def encode(
    claims: Mapping[str, Any],
    issuer: str,
    sign: Callable[[bytes], bytes],
    issued_at: float | None = None,
) -> str:
    """Create a signed token (layout 2), such as the request to an auth callout service.

    :param claims: the payload: ``sub``, ``name``, ``exp``…, and ``nats`` with its ``type``.
        ``iss``, ``iat``, ``jti`` and the version are added.
    :param issuer: the public key that ``sign`` signs with, or its ID.
    :param issued_at: epoch seconds; now by default.
    """
    nats = {**claims.get("nats", {})}
    nats["version"] = 2
    when = int(time.time() if issued_at is None else issued_at)
    payload = {**claims, "iat": when, "iss": key_id(issuer), "nats": nats}
    payload.setdefault("jti", _identifier(payload))
    head = _part({"typ": "JWT", "alg": _HEADERS[algorithm_of(issuer) or Algorithm.ED25519]})
    signed = f"{head}.{_part(payload)}"
    signature = sign(signed.encode("ascii"))
    return f"{signed}.{base64.urlsafe_b64encode(signature).decode('ascii').rstrip('=')}"


def _part(value: Mapping[str, Any]) -> str:
    return base64.urlsafe_b64encode(go_json(value)).decode("ascii").rstrip("=")


def _identifier(payload: Mapping[str, Any]) -> str:
    """Return ``jti``: a hash of 52 characters, which receivers do not check."""
    digest = hashlib.sha256(go_json(payload)).digest()
    return base64.b32encode(digest).decode("ascii").rstrip("=")


def find_jwt(content: bytes) -> str:
    """Return the token in a file, which may have a line of dashes before and after it.

    :raises pubsub.errors.CredentialsError: the file is not text.
    """
    found = _DECORATED.search(content)
    try:
        return (found[1] if found else content).decode("ascii").strip()
    except UnicodeDecodeError:
        raise CredentialsError("expected 3 chunks") from None


def split_credentials(content: bytes) -> tuple[str, str]:
    """Return the JWT and the seed of a user from the content of a ``.creds`` file.

    :raises pubsub.errors.CredentialsError: one of them is missing.
    """
    found = [part.decode("ascii", "replace") for part in _DECORATED.findall(content)]
    if len(found) < 2:
        raise CredentialsError("Credentials file malformed")
    return found[0], found[1]
