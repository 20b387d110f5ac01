"""nats-server accepts and refuses the same clients with post-quantum keys as this server.

This needs nats-server 2.15.4 or later in the environment variable NATS_SERVER or on PATH.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from pathlib import Path

import pytest

from pubsub.credentials.signatures import CLIENT_NONCE
from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.client import Client, connect_line
from tests.support.credentials.post_quantum import key_pair, made_id, token
from tests.support.needs.programs import program, version_of

pytestmark = pytest.mark.interop

#: the first version with these keys
_SINCE = (2, 15, 4)
#: JWT and key of each client
_CLIENTS = {
    "user": "user",
    "short_user": "short_user",
    "user_by_short_signer": "short_user",
    "scoped_user": "user",
    "bearer": "",
    "migrated_user": "user",
}


@pytest.fixture(scope="module")
def commands() -> list[Sequence[str]]:
    command = program("NATS_SERVER", "nats-server")
    if version_of(command) < _SINCE:
        pytest.skip(f"{command} is too old: set NATS_SERVER to the path of a 2.15.4 or newer")
    return [OWN_COMMAND, (command,)]


def answer(server: ChildServer, jwt: str, user: str) -> str:
    """Return the answer to the CONNECT of a client with this JWT and key."""
    with Client(server.port) as client:
        fields = {"verbose": True, "jwt": token(jwt)}
        nonce = client.info["nonce"].encode("ascii")
        if user:
            signature = key_pair(user).sign(nonce, CLIENT_NONCE)
            fields["sig"] = base64.urlsafe_b64encode(signature).decode("ascii").rstrip("=")
        client.send(connect_line(**fields))
        return client.line().decode("ascii").strip()


@pytest.mark.parametrize("migrated", [False, True])
@pytest.mark.parametrize(
    "allowed", ["", "ML-DSA-44, ML-DSA-65", "ML-DSA-44, ML-DSA-65, ed25519-nkey"]
)
def test_verdicts_are_those_of_nats_server(
    commands: list[Sequence[str]], tmp_path: Path, allowed: str, migrated: bool
) -> None:
    accounts = {
        "account": "account",
        "other_account": "migrated_account" if migrated else "other_account",
        "system_account": "system_account",
    }
    preload = "\n".join(f"{made_id(name)}: {token(jwt)}" for name, jwt in accounts.items())
    config = (
        f"operator: {token('operator')}\nresolver: MEMORY\nresolver_preload {{\n{preload}\n}}\n"
    )
    if allowed:
        config += f"allowed_algorithms: [{allowed}]\n"
    found = []
    for number, command in enumerate(commands):
        directory = tmp_path / str(number)
        directory.mkdir()
        with ChildServer(directory, config, command=command) as server:
            found.append({jwt: answer(server, jwt, user) for jwt, user in _CLIENTS.items()})
    assert found[0] == found[1]
    assert set(found[0].values()) <= {"+OK", "-ERR 'Authorization Violation'"}
    assert found[0]["user"] == "+OK"
