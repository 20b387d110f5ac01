"""The configurations with which histories run, and the limits of their accounts.

Most steps use the account A. The account B has streams of the same names, and may copy those of A.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from pathlib import Path
from random import Random
from typing import Any

from pubsub.credentials.nkeys import KeyPair
from tests.oracle.ways import WAYS, add_guests
from tests.support.credentials.tokens import encode

#: The limits of an account by their names in JWTs, or ``None`` for no JetStream. In a JWT, those
#: with ``tiered`` are the tier of the streams' replicas.
Grant = Mapping[str, Any] | None

#: for each limit, its name in the configuration and some values
LIMITS = {
    "mem_storage": ("max_memory", (0, 600, 5000, 100_000)),
    "disk_storage": ("max_file", (0, 600, 5000, 100_000)),
    "streams": ("max_streams", (1, 2, 3)),
    "consumer": ("max_consumers", (1, 2, 3)),
    "max_ack_pending": ("max_ack_pending", (2, 10, 2000)),
    "mem_max_stream_bytes": ("mem_max_stream_bytes", (400, 2000)),
    "disk_max_stream_bytes": ("disk_max_stream_bytes", (400, 2000)),
    "max_bytes_required": ("max_bytes_required", (True,)),
}
#: how streams of B reach those of A
EXTERNAL = {"api": "from.A.API", "deliver": "to.B"}

_NO_LIMITS = {"subs": -1, "data": -1, "payload": -1}


@dataclass(frozen=True)
class Setup:
    """What does not change during a history. The defaults are the simplest case."""

    #: ``none``, ``configured``, or an operator with the resolver ``memory`` or ``full``
    accounts: str = "none"
    #: the store of our server for ``storage: file``
    backend: str = "file"
    #: whether our server uses its compiled modules
    compiled: bool = True
    domain: str = ""
    encrypted: bool = False
    #: whether acknowledgement subjects contain the domain and the account
    long_acks: bool = False
    #: whether ``jetstream { limits }`` has low values
    server_limits: bool = False
    strict: bool = True
    #: whether the client receives the audit advisories of its requests
    audited: bool = False
    #: the number of servers on each side, and of the replicas of each stream
    servers: int = 1
    #: see :data:`tests.oracle.ways.WAYS`
    way: str = "direct"

    @classmethod
    def choose(cls, chance: Random, servers: int = 1, way: str = "direct") -> Setup:
        servers = max(servers, WAYS[way].servers)
        backend = chance.choice(["file", "file", "sqlite" if servers == 1 else "file"])
        setup = cls(
            accounts=chance.choice(["none", "configured", "configured", "memory", "full"]),
            backend=backend,
            compiled=chance.random() < 0.6,
            domain="hub" if chance.random() < 0.15 else "",
            encrypted=backend == "file" and chance.random() < 0.15,
            long_acks=chance.random() < 0.15,
            server_limits=chance.random() < 0.1,
            strict=chance.random() < 0.9,
            # in a cluster, nats-server's advisories have no request
            audited=chance.random() < 0.1 and servers == 1,
            servers=servers,
        )
        if way == "direct":
            return setup
        # Links and guests need users. Audits are told apart by the client's name, which they hide.
        domain = "hub" if WAYS[way].has_domain else ""
        return replace(setup, way=way, accounts="configured", domain=domain, audited=False)

    @property
    def has_operator(self) -> bool:
        return self.accounts in ("memory", "full")

    @property
    def unusual(self) -> dict[str, Any]:
        """The fields that do not have their default."""
        values = ((field, getattr(self, field.name)) for field in fields(self))
        return {field.name: value for field, value in values if value != field.default}


class Site:
    """The configuration and the credentials of one run, which both servers share."""

    def __init__(self, setup: Setup) -> None:
        self.setup, self.way = setup, WAYS[setup.way]
        self.grants: dict[str, Grant] = {"A": {}, "B": {}}
        #: the current JWTs by account
        self.tokens: dict[str, str] = {}
        if setup.has_operator:
            self._operator = KeyPair.generate("O")
            self._keys = {name: KeyPair.generate("A") for name in ("A", "B", "SYS")}
            self._user = KeyPair.generate("U")
            # a resolver takes only a JWT that is at least a second newer than the one it has
            self._issued = time.time() - 10_000
            claims = self._claims(self._operator, "operator", system_account=self.name_of("SYS"))
            self._operator_token = encode(claims, self._operator)
            for name in self._keys:
                self.grant(name, self.grants.get(name))

    def name_of(self, account: str) -> str:
        if self.setup.has_operator:
            return self._keys[account].public_key
        return "$G" if self.setup.accounts == "none" else account

    def credentials(self, account: str) -> dict[str, str]:
        """The fields of CONNECT."""
        if self.setup.has_operator:
            claims = self._claims(self._user, "user", bearer_token=True, **_NO_LIMITS)
            return {"jwt": encode(claims, self._keys[account], self._issued)}
        return {} if self.setup.accounts == "none" else {"user": account, "pass": "p"}

    def grant(self, account: str, grant: Grant) -> None:
        """Change the limits of an account in the configuration, or issue a new JWT."""
        self.grants[account] = grant
        if not self.setup.has_operator:
            return
        limits = {**_NO_LIMITS, "conn": -1, "leaf": -1, "imports": -1, "exports": -1}
        if grant is not None:
            given = {"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1, **grant}
            tiers = {"tiered_limits": {f"R{self.setup.servers}": given}}
            limits |= tiers if given.pop("tiered", False) else given
        claims = self._claims(
            self._keys[account],
            "account",
            limits={**limits, "wildcards": True},
            **self._shared_in_token(account),
        )
        self._issued += 2
        self.tokens[account] = encode(claims, self._operator, self._issued)

    def config(self, directory: Path, *, ours: bool, name: str = "test") -> str:
        setup = self.setup
        # open batches must not time out
        limits = 'batch { timeout: "1h" }'
        if setup.server_limits:
            limits = """batch { timeout: "1h", max_msgs: 3, max_inflight_per_stream: 1 }
                max_ack_pending: 10, max_request_batch: 4, duplicate_window: "30m"
                default_max_consumers: 2"""
        lines = [
            f"server_name: {name}",
            f"feature_flags {{ js_ack_fc_v2: {setup.long_acks} }}",
            "jetstream {",
            f'store_dir: "{directory / "store"}", max_memory_store: 64MB, max_file_store: 1GB',
            f"strict: {setup.strict}, limits {{ {limits} }}",
            f"domain: {setup.domain}" if setup.domain else "",
            f'key: "{"0123456789abcdef" * 2}"' if setup.encrypted else "",
            f"backend: {setup.backend}" if ours else "",
            # leaders change only with a step, as those of nats-server do
            "balance_leaders: false" if ours else "",
            "}",
        ]
        if name in self.way.others:
            del lines[2:]
        elif ours and self.way.has_workers:
            lines.append("workers: 2")
        if setup.has_operator:
            full = f'{{ type: full, dir: "{directory / "accounts"}" }}'
            lines += [
                f'operator: "{self._operator_token}"',
                f"resolver: {full if setup.accounts == 'full' else 'MEMORY'}",
                "resolver_preload: "
                + json.dumps({self.name_of(name): token for name, token in self.tokens.items()}),
            ]
        elif setup.accounts == "configured":
            accounts = {name: self._configured(name) for name in ("A", "B", "SYS")}
            if self.way.imports:
                add_guests(accounts)
            lines += [f"accounts: {json.dumps(accounts, indent=1)}", "system_account: SYS"]
        return "\n".join([*lines, ""])

    def _configured(self, account: str) -> dict[str, Any]:
        block: dict[str, Any] = {"users": [{"user": account, "password": "p"}]}
        grant = self.grants.get(account)
        if grant is not None:
            limits = {LIMITS[name][0]: value for name, value in grant.items() if name in LIMITS}
            block["jetstream"] = limits or True
        if account == "A":
            block["exports"] = [
                {"service": "$JS.API.CONSUMER.>"}, {"service": "$JS.FC.>"}, {"stream": "to.B.>"},
            ]  # fmt: skip
        elif account == "B":
            consumers = {"account": "A", "subject": "$JS.API.CONSUMER.>"}
            block["imports"] = [
                {"service": consumers, "to": "from.A.API.CONSUMER.>"},
                {"service": {"account": "A", "subject": "$JS.FC.>"}},
                {"stream": {"account": "A", "subject": "to.B.>"}},
            ]
        return block

    def _shared_in_token(self, account: str) -> dict[str, Any]:
        consumers = {"subject": "$JS.API.CONSUMER.>", "type": "service"}
        others = [
            {"subject": "to.B.>", "type": "stream"},
            {"subject": "$JS.FC.>", "type": "service"},
        ]
        if account == "A":
            return {"exports": [consumers, *others]}
        if account == "B":
            origin = {"account": self.name_of("A")}
            renamed = {**consumers, **origin, "local_subject": "from.A.API.CONSUMER.>"}
            return {"imports": [renamed, *(other | origin for other in others)]}
        return {}

    @staticmethod
    def _claims(key: KeyPair, kind: str, **nats: Any) -> dict[str, Any]:
        return {"sub": key.public_key, "name": kind, "nats": {"type": kind, "version": 2, **nats}}
