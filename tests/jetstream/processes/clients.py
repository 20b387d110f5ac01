"""Server processes with JetStream, and blocking clients of their API."""

from __future__ import annotations

import itertools
import json
from collections.abc import Sequence
from typing import Any

from tests.support.client import Client as BaseClient
from tests.support.client import Message, pub
from tests.support.credentials.nsc import ACCOUNT_LIMITS, Key, Operator, token, user_token
from tests.support.patience import wait_for
from tests.support.servers import Cluster

__all__ = ["NO_RESPONDERS", "Client", "Site", "account_jwt", "code"]

#: stands for the status 503, like the code of an error
NO_RESPONDERS = 503
_ISSUED = itertools.count(1_700_000_000)


def code(answer: Any) -> int:
    """The error code of an answer, 0 for a success."""
    return int(answer.get("error", {}).get("err_code", 0))


def account_jwt(operator: Operator, account: Key, expires: int = 0, **limits: Any) -> str:
    """The JWT of an account, issued later than all earlier ones."""
    nats = {"type": "account", "version": 2, "limits": {**ACCOUNT_LIMITS, **limits}}
    claims = {"sub": account.public, "name": "A", "iat": next(_ISSUED), "nats": nats}
    return token(claims | ({"exp": expires} if expires else {}), operator.key)


class Client(BaseClient):
    """A client of a user with the password ``p``, or of a new user of an account.

    :ivar replies: the reply subjects of all messages.
    """

    def __init__(self, port: int, user: str | Key = "") -> None:
        super().__init__(port)
        self.replies: list[str] = []
        self._is_nats_server = self.info.get("go", "").startswith("go")
        if isinstance(user, Key):
            key = Key("U")
            self.connect(jwt=user_token(key, user), sig=key.sign_nonce(self.info["nonce"]))
        else:
            self.connect(**({"user": user, "pass": "p"} if user else {}))

    def read_message(self, line: bytes) -> Message:
        """A status becomes an error with that code."""
        message = super().read_message(line)
        self.replies += filter(None, [message.reply])
        if message.headers.startswith(b"NATS/1.0 ") and not message.payload:
            return message._replace(payload=b'{"error":{"err_code":%b}}' % message.headers[9:12])
        return message

    def request(self, subject: str, payload: str | bytes = "", headers: Sequence[str] = ()) -> Any:
        """Return the JSON of the first answer; later ones stay in ``messages``."""
        return json.loads(self.answer_to(subject, payload, headers).payload or b"{}")

    def store(self, subject: str, payload: str = "") -> Any:
        """Publish to a new stream, and return the answer. A cluster of nats-server can confirm the
        creation before the client's server knows the subject, so this retries there."""
        answers = []

        def is_answered() -> bool:
            answers.append(self.request(subject, payload))
            return code(answers[-1]) != NO_RESPONDERS or not self._is_nats_server

        wait_for(is_answered, f"a responder on {subject}")
        return answers[-1]

    def api(self, subject: str, body: Any = None) -> Any:
        return self.request(f"$JS.API.{subject}", "" if body is None else json.dumps(body))

    def insist(self, subject: str, body: Any = None, prefix: str = "$JS.API") -> Any:
        """Repeat a request to the API until it succeeds: while a shard moves, or the route to a
        leader is new, it may get an error, or no answer."""
        inbox, payload = self.new_inbox(), "" if body is None else json.dumps(body)
        self.sync(f"SUB {inbox} {inbox}")

        def successes() -> list[Any]:
            answers = (json.loads(each.payload) for each in self.messages if each.sid == inbox)
            return [answer for answer in answers if not code(answer)]

        request = pub(f"{prefix}.{subject}", payload, inbox)
        wait_for(lambda: self.sync(request) or successes(), f"an answer to {subject}")
        return successes()[0]

    def create(self, name: str = "S", **config: Any) -> int:
        """Create a stream for the subject of its name; return the error code."""
        return code(self.api(f"STREAM.CREATE.{name}", {"name": name, **config}))

    def consumer(self, name: str = "c", stream: str = "S", **config: Any) -> int:
        """Create a consumer; return the error code."""
        fields = {"durable_name": name, "ack_policy": "explicit", **config}
        body = {"stream_name": stream, "config": fields}
        return code(self.api(f"CONSUMER.CREATE.{stream}.{name}", body))

    def stored(self, stream: str = "S") -> int:
        """The number of messages in a stream; minus the error code if there is none."""
        answer = self.api(f"STREAM.INFO.{stream}")
        return -code(answer) or int(answer["state"]["messages"])


class Site(Cluster):
    """Servers, which may be members of a cluster, and their clients."""

    def jetstream(self, name: str = "a", more: str = "") -> str:
        """The block that enables JetStream in a server."""
        return f'jetstream {{ store_dir: "{self.directory}/{name}-store"\n{more}\n}}\n'

    def client(self, user: str | Key = "", name: str = "a") -> Client:
        client = Client(self.servers[name].port, user)
        self.callback(client.close)
        return client

    def health(self, name: str = "a") -> str:
        return super().health(name)
