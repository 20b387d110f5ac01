"""Server processes with JetStream, and blocking clients of their API."""

from __future__ import annotations

import itertools
import json
import socket
from collections.abc import Sequence
from typing import Any

from tests.support.credentials.nsc import ACCOUNT_LIMITS, Key, Operator, token, user_token
from tests.support.patience import PATIENCE, wait_for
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


class Client:
    """A client of a user with the password ``p``, or of a new user of an account.

    :ivar messages: subjects and payloads that were not asked for yet.
    :ivar replies: the reply subjects of all messages.
    """

    def __init__(self, port: int, user: str | Key = "") -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self._file = self._socket.makefile("rb")
        self._inboxes = (f"_INBOX.{self._socket.getsockname()[1]}.{n}" for n in itertools.count())
        self.messages: list[tuple[str, bytes]] = []
        self.replies: list[str] = []
        info = json.loads(self._file.readline()[5:])
        self._is_nats_server = info.get("go", "").startswith("go")
        connect: dict[str, Any] = {"verbose": False, "headers": True, "no_responders": True}
        if isinstance(user, Key):
            key = Key("U")
            connect |= {"jwt": user_token(key, user), "sig": key.sign_nonce(info["nonce"])}
        elif user:
            connect |= {"user": user, "pass": "p"}
        self.send(f"CONNECT {json.dumps(connect)}")

    def close(self) -> None:
        self._file.close()
        self._socket.close()

    def send(self, *lines: str) -> None:
        """Send lines, and wait until the server has processed them."""
        self._socket.sendall("".join(f"{line}\r\n" for line in (*lines, "PING")).encode("latin-1"))
        while self.read() != "PONG":
            pass

    def read(self) -> str:
        """Process one operation, and return its verb."""
        line = self._file.readline().decode()
        assert line, "the server has closed the connection"
        verb, *words = line.split()
        assert verb != "-ERR", line
        if verb == "PING":
            self._socket.sendall(b"PONG\r\n")
        elif verb in ("MSG", "HMSG"):
            data = self._file.read(int(words[-1]) + 2)[:-2]
            payload = data[int(words[-2]) :] if verb == "HMSG" else data
            if data.startswith(b"NATS/1.0 ") and not payload:
                payload = b'{"error":{"err_code":%b}}' % data[9:12]
            # a message of a stream answers a request, but keeps its subject
            self.messages.append((words[words[1].startswith("_INBOX")], payload))
            self.replies += words[2 : -2 if verb == "HMSG" else -1]
        return verb

    def request(self, subject: str, payload: str = "", headers: Sequence[str] = ()) -> Any:
        """Return the first answer; later ones stay in ``messages``. A status is an error code."""
        inbox = next(self._inboxes)
        head = "".join(f"{line}\r\n" for line in ("NATS/1.0", *headers, ""))
        line = f"PUB {subject} {inbox} {len(payload)}\r\n{payload}"
        if headers:
            line = f"HPUB {subject} {inbox} {len(head)} {len(head + payload)}\r\n{head}{payload}"
        self.send(f"SUB {inbox} {inbox}", line)
        while not (found := [each for each in self.messages if each[0] == inbox]):
            self.read()
        self.messages.remove(found[0])
        return json.loads(found[0][1] or b"{}")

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
        inbox, payload = next(self._inboxes), "" if body is None else json.dumps(body)
        self.send(f"SUB {inbox} {inbox}")

        def successes() -> list[Any]:
            answers = (json.loads(text) for to, text in self.messages if to == inbox)
            return [answer for answer in answers if not code(answer)]

        request = f"PUB {prefix}.{subject} {inbox} {len(payload)}\r\n{payload}"
        wait_for(lambda: self.send(request) or successes(), f"an answer to {subject}")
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
