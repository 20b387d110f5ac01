"""The credentials that a leaf node sends to its hub: user and password, a signature, a user JWT.

nats-server: sendLeafConnect. Files are read again for each connection, so that they can be replaced
while the server runs.
"""

from __future__ import annotations

import base64
from collections.abc import Callable

from pubsub.config.options import LeafRemoteOptions, LeafUrl
from pubsub.credentials.jwt import split_credentials
from pubsub.credentials.nkeys import KeyPair
from pubsub.credentials.signatures import LEAF_NONCE
from pubsub.errors import CredentialsError
from pubsub.runtime.text_files import read_file

__all__ = ["credentials"]


def credentials(
    remote: LeafRemoteOptions,
    url: LeafUrl,
    nonce: str,
    read: Callable[[str], bytes] = read_file,
) -> dict[str, str]:
    """Return the credentials as attributes of :class:`pubsub.wire.server_lines.LeafConnect`.

    :param url: the address of the hub. An announced address has no user; in that case, the
        credentials of the first configured URL are used.
    :param nonce: the nonce from INFO, which has to be signed.
    :raises CredentialsError: the file or the seed is invalid; the text contains no secret.
    """
    fields: dict[str, str] = {}
    if remote.credentials:
        try:
            content = read(remote.credentials)
        except OSError as error:
            reason = error.strerror or str(error)
            raise CredentialsError(f"open {remote.credentials}: {reason.lower()}") from error
        fields["jwt"], seed = split_credentials(content)
        try:
            fields["sig"] = _signed(seed, nonce)[1]
        except CredentialsError:
            raise CredentialsError("Credentials file has malformed seed") from None
    elif remote.nkey:
        try:
            fields["nkey"], fields["sig"] = _signed(remote.nkey, nonce)
        except CredentialsError:
            raise CredentialsError("Remote nkey has malformed seed") from None
    known = url if url.user else next((other for other in remote.urls if other.user), url)
    if known.user:
        fields["user"] = known.user
        if known.password is None:
            fields["auth_token"] = known.user
        elif known.password:
            fields["password"] = known.password
    return fields


def _signed(seed: str, nonce: str) -> tuple[str, str]:
    """Return the public key, and the signature of the nonce in URL-safe base64."""
    pair = KeyPair(seed)
    signature = pair.sign(nonce.encode("utf-8", "surrogateescape"), LEAF_NONCE)
    return pair.public_key, base64.urlsafe_b64encode(signature).rstrip(b"=").decode("ascii")
