"""Operators, accounts and users like those from ``nsc``, and a fake server for them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.accounts.registry import Accounts
from pubsub.accounts.users import Users
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import ClientFault
from pubsub.interfaces import ConnectionAttempt, Identity, IServerAccess, RouterSettings
from pubsub.router.internal import InternalClient
from pubsub.router.python.backend import PythonBackend
from tests.support.credentials.tokens import encode

#: epoch seconds: the current time in these tests
NOW = 1_800_000_000.0
NONCE = b"AAECAwQFBgcICQo"

UNLIMITED = {
    "subs": -1,
    "data": -1,
    "payload": -1,
    "imports": -1,
    "exports": -1,
    "wildcards": True,
    "conn": -1,
    "leaf": -1,
}


class World:
    """An operator, its system account, and the objects that a test adds.

    :param strict: the operator requires signing keys.
    :param now: epoch seconds.
    :param of: another world with the same operator.
    """

    def __init__(self, strict: bool = False, now: float = NOW, of: World | None = None) -> None:
        self.operator = of.operator if of else KeyPair.generate("O")
        self.operator_key = of.operator_key if of else KeyPair.generate("O")
        self.system = of.system if of else KeyPair.generate("A")
        self.strict = of.strict if of else strict
        self.now = of.now if of else now
        self.account = KeyPair.generate("A")
        self.user = KeyPair.generate("U")

    def operator_jwt(self, claims: Mapping[str, Any] | None = None, **nats: Any) -> str:
        """Return the operator's JWT, signed by itself."""
        return encode(
            {
                "sub": self.operator.public_key,
                "name": "O",
                **(claims or {}),
                "nats": {
                    "type": "operator",
                    "signing_keys": [self.operator_key.public_key],
                    "system_account": self.system.public_key,
                    "strict_signing_key_usage": self.strict,
                    **nats,
                },
            },
            self.operator,
            self.now - 1000,
        )

    def deletion(
        self,
        *accounts: str,
        signer: KeyPair | None = None,
        issued: float | None = None,
        claims: Mapping[str, Any] | None = None,
    ) -> str:
        """Return the operator's request to delete accounts."""
        key = signer or self.operator
        fields = {"sub": key.public_key, **(claims or {}), "nats": {"accounts": list(accounts)}}
        return encode(fields, key, self.now if issued is None else issued)

    def account_jwt(
        self,
        account: KeyPair | None = None,
        signer: KeyPair | None = None,
        name: str = "A",
        issued: float | None = None,
        limits: Mapping[str, Any] = UNLIMITED,
        claims: Mapping[str, Any] | None = None,
        **nats: Any,
    ) -> str:
        """Return the JWT of an account, signed by the operator, with its signing key if these are
        required."""
        key = account or self.account
        return encode(
            {
                "sub": key.public_key,
                "name": name,
                **(claims or {}),
                "nats": {"type": "account", "limits": {**limits}, **nats},
            },
            signer or (self.operator_key if self.strict else self.operator),
            self.now - 500 if issued is None else issued,
        )

    def user_jwt(
        self,
        user: KeyPair | None = None,
        signer: KeyPair | None = None,
        name: str = "U",
        issued: float | None = None,
        scoped: bool = False,
        claims: Mapping[str, Any] | None = None,
        **nats: Any,
    ) -> str:
        """Return the JWT of a user, signed by the account or by one of its signing keys."""
        if signer is not None:
            nats.setdefault("issuer_account", self.account.public_key)
        limits = {} if scoped else {"subs": -1, "data": -1, "payload": -1}
        return encode(
            {
                "sub": (user or self.user).public_key,
                "name": name,
                **(claims or {}),
                "nats": {"type": "user", **limits, **nats},
            },
            signer or self.account,
            self.now - 100 if issued is None else issued,
        )

    def connect(
        self, token: str, user: KeyPair | None = None, nonce: bytes = NONCE
    ) -> dict[str, Any]:
        """Return the CONNECT fields of a client: the token, and the signed nonce."""
        return {"jwt": token, "sig": signature((user or self.user).sign(nonce))}

    def attempt(self, token: str, **values: Any) -> ConnectionAttempt:
        """Return the attempt of a client that sends ``token``."""
        connect = {**self.connect(token), **values.pop("connect", {})}
        return ConnectionAttempt(
            connect, "192.0.2.1:5", **{"nonce": NONCE, "host": "192.0.2.1", **values}
        )


def signature(raw: bytes) -> str:
    """Encode a signature as clients do in CONNECT."""
    import base64

    return base64.urlsafe_b64encode(raw).decode("ascii").rstrip("=")


@implementer(IServerAccess)
class FakeServer:
    """A server with real accounts, a real router, and synchronous threads."""

    def __init__(self, system_account: str = "", router: Any = None) -> None:
        self.clock = Clock()
        self.clock.advance(NOW)
        self.server_id = "N" * 56
        self.server_name = "test"
        self.identity = None
        self.system_account = system_account
        self.router = router or PythonBackend().create(RouterSettings())
        self.router.system_account = system_account or "$SYS"
        self.accounts = Accounts(
            self.router, self.clock, system_account=system_account, wall=self.clock.seconds
        )
        self.users = Users()
        self.clients: list[InternalClient] = []
        self.linked = False
        #: the messages to other clusters; None without them
        self.distant: list[tuple[Any, ...]] | None = None
        self.held: list[tuple[Deferred[None], Any, tuple[Any, ...]]] | None = None

    def defer_to_thread(self, function: Any, *arguments: Any) -> Deferred[Any]:
        if self.held is None:
            return maybeDeferred(function, *arguments)
        waiting: Deferred[None] = Deferred()
        self.held.append((waiting, function, arguments))
        return waiting.addCallback(lambda _: function(*arguments))

    def go(self) -> None:
        """Run the first function that waits for a thread."""
        assert self.held is not None
        while self.held:
            self.held.pop(0)[0].callback(None)

    def may_be_linked(self) -> bool:
        return self.linked

    def send_to_cluster(self, *message: Any) -> bool:
        if self.distant is not None:
            self.distant.append(message)
        return self.distant is not None

    def internal_client(self, account: str) -> InternalClient:
        client = InternalClient(self.router, account, self.clock)
        self.clients.append(client)
        return client

    def server_info(self) -> Mapping[str, Any]:
        return {"name": "test", "host": "127.0.0.1", "id": self.server_id, "ver": "2.15.3"}

    def request(self, subject: str, payload: bytes = b"") -> list[bytes]:
        """Return the server's answers to a request in its system account, from this turn."""
        requester = InternalClient(self.router, self.system_account, self.clock)
        answers: list[bytes] = []
        requester.subscribe(b"_INBOX.test", lambda message: answers.append(message.payload))
        requester.publish(subject.encode(), payload, b"_INBOX.test")
        self.clock.advance(0)
        self.clock.advance(0)
        requester.close()
        return answers


class FakeClient:
    """A client with the methods that its account calls."""

    def __init__(self, identity: Identity) -> None:
        self.identity = identity
        self.faults: list[ClientFault] = []
        self.changes = 0

    def fault(self, fault: ClientFault) -> None:
        self.faults.append(fault)

    def close(self, state: Any) -> None:
        self.faults.append(state)

    def account_changed(self, account: Any) -> None:
        self.changes += 1


def result(outcome: Any) -> Any:
    """Return the result of an authenticator or Deferred; failures are raised."""
    if not isinstance(outcome, Deferred):
        return outcome
    results: list[Any] = []
    outcome.addBoth(results.append)
    assert results, "nothing yet"
    if hasattr(results[0], "raiseException"):
        results[0].raiseException()
    return results[0]
