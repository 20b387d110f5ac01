"""An operator whose users log in through a callout service."""

from __future__ import annotations

from typing import Any

from pubsub.auth.callout import CalloutAuthenticator
from pubsub.auth.callout_answer import Callout
from pubsub.auth.chain import AuthenticatorChain
from pubsub.auth.jwt.account import account_options
from pubsub.config.options import Options
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.jwt import decode_account
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import Identity
from pubsub.process.identity import ServerIdentity
from tests.auth.callout_service import Case, Others, Request, Service
from tests.support.credentials.tokens import encode
from tests.system.fakes import NOW


class Operator:
    """An operator with two accounts; the first has a callout service and a sentinel user."""

    def __init__(self, encrypted: bool = False, **authorization: Any) -> None:
        self.operator, self.account = KeyPair.generate("O"), KeyPair.generate("A")
        self.other, self.signing = KeyPair.generate("A"), KeyPair.generate("A")
        self.scoped = KeyPair.generate("A")
        self.auth_user = KeyPair.generate("U").public_key
        self.sentinel = KeyPair.generate("U").public_key
        self.case = Case()
        self.server = self.case.server
        keys = ServerIdentity() if encrypted else None
        self.authorization = {
            "auth_users": [self.auth_user],
            **({"xkey": keys.xkey} if keys is not None else {}), **authorization,
        }  # fmt: skip
        self.name, self.other_name = self.account.public_key, self.other.public_key
        self.add(self.account, authorization=self.authorization)
        self.add(self.other)
        self.service = self.case.service = Service(self.server, self.name, self.account, keys)
        self.service.decide = self.service.allowing(aud="")
        self.others = Others(sentinel=Identity(
            user=self.sentinel, nkey=self.sentinel, account=self.name, jwt="eyJ"
        ))  # fmt: skip
        self.others.known["auth"] = Identity(
            user=self.auth_user, nkey=self.auth_user, account=self.name, jwt="eyJ"
        )
        callout = CalloutAuthenticator(Options(trusted_keys=("O",)), lambda: NOW)
        callout.use_server(self.server)
        self.case.chain = AuthenticatorChain(
            [("callout", callout), ("others", self.others)], self.server.clock, 2.0
        )

    def add(self, account: KeyPair, **nats: Any) -> None:
        """Add an account of the operator."""
        template = {"pub": {"allow": ["scoped"]}, "subs": -1, "data": -1, "payload": -1}
        scope = {"kind": "user_scope", "key": self.scoped.public_key, "template": template}
        keys = [self.signing.public_key, scope] if account is self.account else []
        limits = dict.fromkeys(("subs", "data", "payload", "imports", "exports", "conn"), -1)
        claims = {
            "sub": account.public_key, "name": "x",
            "nats": {"type": "account", "limits": limits, "signing_keys": keys, **nats},
        }  # fmt: skip
        found = decode_account(encode(claims, self.operator, NOW))
        self.server.accounts.update(account_options(found))

    def authenticate(self, **connect: Any) -> Any:
        return self.case.authenticate(**{"user": "sentinel", "pass": "right", **connect})

    def refusal(self, **connect: Any) -> str:
        error = self.authenticate(**connect)
        assert isinstance(error, AuthenticationFailed)
        return str(error)

    def authenticate_once(self) -> Request:
        self.authenticate()
        return self.service.requests[-1]

    def callout(self) -> Callout:
        claims = self.server.accounts.options[self.name].claims
        assert isinstance(claims, AccountClaims)
        return Callout(self.name, self.name, claims=claims)
