"""Claims of users and accounts, read from the fields that a test gives."""

from __future__ import annotations

from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.claims import UserClaims
from pubsub.credentials.nkeys import KeyPair
from tests.auth.jwt.world import UNLIMITED
from tests.support.credentials.tokens import read

USER = UserClaims(
    issuer="AKEY", subject="USUB", name="bob", issuer_account="ASUB",
    tags=("dept:sales", "dept:ops", "site:b", "plain"),
)  # fmt: skip
ACCOUNT = AccountClaims(issuer="O", subject="ASUB", name="acme", tags=("zone:eu", "zone:us"))
IMPORTER, EXPORTER = KeyPair.generate("A"), KeyPair.generate("A")


def user(**nats):
    return read(UserClaims, {"nats": {"version": 2, **nats}})


def account(**nats):
    return read(
        AccountClaims,
        {"sub": IMPORTER.public_key, "nats": {"version": 2, "limits": UNLIMITED, **nats}},
    )
