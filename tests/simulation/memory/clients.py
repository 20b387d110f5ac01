"""The rows for logins, and for what core clients do. Each starts the servers with its own
configuration, and closes all connections of a round."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from tempfile import TemporaryDirectory
from typing import Any

import bcrypt
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol

from pubsub.auth import discovery
from pubsub.config.build import configure
from pubsub.credentials.jwt import decode
from pubsub.credentials.nkeys import KeyPair
from pubsub.interfaces import Identity
from tests.auth.jwt.world import World, signature
from tests.simulation.client import Connection
from tests.simulation.memory.app import App
from tests.support.credentials.tokens import encode

_DAY = 86400
#: returns the fields of CONNECT for a number and a nonce
Login = Callable[[int, bytes], dict[str, Any]]


class _Visitor(Protocol):
    """:ivar lines: those that it has received."""

    transport: Any

    def __init__(self, app: App, number: int) -> None:
        self.lines: list[bytes] = []
        self._app = app
        machine = app.cluster.machines[number % len(app.cluster.machines)]
        with machine.process.entered():
            machine.server.connect_in_process(self)

    def dataReceived(self, data: bytes) -> None:
        self.lines += data.splitlines()

    def take(self, *starts: bytes) -> bytes:
        """Wait for a line that begins so, and drop those before it."""
        while not (line := self._app.take(self.lines, 1)[0]).startswith(starts):
            pass
        return line


def _connect(
    app: App, numbers: Iterable[int], login: Login, answer: bytes = b"PONG"
) -> list[_Visitor]:
    """Log in together; each subscribes to its own inbox."""
    visitors = {number: _Visitor(app, number) for number in numbers}
    for number, each in visitors.items():
        nonce = json.loads(each.take(b"INFO")[5:]).get("nonce", "").encode()
        fields = json.dumps({"verbose": False, "name": f"{number}", **login(number, nonce)})
        each.transport.write(f"CONNECT {fields}\r\nSUB in.{number}.* 1\r\nPING\r\n".encode())
    for each in visitors.values():
        assert each.take(b"PONG", b"-ERR").startswith(answer)
    return [*visitors.values()]


def _visit(app: App, numbers: Iterable[int], login: Login, answer: bytes = b"PONG") -> None:
    for each in _connect(app, numbers, login, answer):
        each.transport.loseConnection()


def _as(user: str, password: str = "secret") -> Login:
    return lambda number, nonce: {"user": user.format(number), "pass": password.format(number)}


def _options(app: App, machine: Any, text: str) -> Any:
    return configure(text=app.core_config(machine) + text, flags={"dont_listen": True}).options


def _reload(app: App, text: str) -> None:
    for machine in app.cluster:
        with machine.process.entered():
            server = machine.server
            server.apply_reload(server.prepare_reload(_options(app, machine, text)))


def passwords(app: App) -> None:
    hashed = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()
    users = f'{{user: plain, password: secret}}, {{user: hashed, password: "{hashed}"}}'
    app.start(f"authorization {{ timeout: {_DAY}, users: [{users}] }}")
    for numbers in app.rounds():
        _visit(app, numbers[:5], _as("plain"))
        _visit(app, numbers[5:], _as("hashed"))
        _visit(app, numbers[:5], _as("hashed", "{}"), b"-ERR")
        _visit(app, numbers[5:], _as("unknown {}"), b"-ERR")


def tokens_and_clients_that_never_log_in(app: App) -> None:
    app.start(f"authorization {{ timeout: {_DAY}, token: secret }}")
    for numbers in app.rounds():
        _visit(app, numbers, lambda number, nonce: {"auth_token": "secret"})
        _visit(app, numbers, lambda number, nonce: {"auth_token": f"{number}"}, b"-ERR")
        for number in numbers:
            _Visitor(app, number).transport.loseConnection()


def nkeys(app: App) -> None:
    known = KeyPair.generate("U")
    app.start(f"authorization {{ users: [{{nkey: {known.public_key}}}] }}")

    def login(key: KeyPair, nonce: bytes) -> dict[str, Any]:
        return {"nkey": key.public_key, "sig": signature(key.sign(nonce))}

    for numbers in app.rounds():
        _visit(app, numbers, lambda number, nonce: login(known, nonce))
        _visit(app, numbers, lambda number, nonce: login(KeyPair.generate("U"), nonce), b"-ERR")


def _new_users(world: World) -> Login:
    """Each has its own key and permissions, and expires."""

    def login(number: int, nonce: bytes) -> dict[str, Any]:
        key, claims = KeyPair.generate("U"), {"exp": int(world.now) + _DAY}
        token = world.user_jwt(key, claims=claims, sub={"allow": [f"in.{number}.*"]})
        return world.connect(token, key, nonce)

    return login


def _operator(app: App, resolver: str) -> World:
    world = World(now=app.cluster["n1"].wall() // 10**9)
    tokens = {world.account: world.account_jwt(), world.system: world.account_jwt(world.system)}
    preload = ", ".join(f"{key.public_key}: {token}" for key, token in tokens.items())
    app.start(f"operator: {world.operator_jwt()}\n{resolver}\nresolver_preload {{ {preload} }}")
    return world


def jwt_users_that_expire(app: App) -> None:
    world = _operator(app, "resolver: MEMORY")
    for numbers in app.rounds():
        _visit(app, numbers, _new_users(world))
        _visit(app, numbers, lambda n, nonce: _new_users(World(of=world))(n, nonce), b"-ERR")


def pushed_account_jwts(app: App) -> None:
    with TemporaryDirectory() as directory:
        world = _operator(app, f'resolver {{ type: full, dir: "{directory}/{{name}}" }}')
        system = World(of=world)
        system.account = world.system
        (admin,) = _connect(app, [0], _new_users(system))
        for numbers in app.rounds(4):
            visitors = _connect(app, numbers, _new_users(world))
            for number in numbers:
                claims = {"exp": int(world.now) + _DAY + number}
                token = world.account_jwt(issued=world.now - 400 + number % 1000, claims=claims)
                subject = "$SYS.REQ.CLAIMS.UPDATE"
                admin.transport.write(f"PUB {subject} in.0.a {len(token)}\r\n{token}\r\n".encode())
                for _ in app.cluster:
                    assert b"jwt updated" in admin.take(b"{")
            for each in visitors:
                each.transport.loseConnection()


def callouts(app: App) -> None:
    issuer = KeyPair.generate("A")
    app.start(f"""
        accounts {{ AUTH {{ users: [{{user: AUTH, password: secret}}] }}, A {{}} }}
        authorization {{
          timeout: {_DAY}
          auth_callout {{ issuer: {issuer.public_key}, account: AUTH, auth_users: [AUTH] }}
        }}""")
    service: Connection = app.cluster.client("n1", "AUTH").connection
    now = app.cluster["n1"].wall() // 10**9

    def decide(message: Any) -> None:
        claims: Any = decode(message.payload)
        name, key = claims.request["connect_opts"]["user"], claims.user_nkey
        nats = {"type": "user", "pub": {"allow": [name]}}
        user = {"sub": key, "name": name, "aud": "A", "exp": now + _DAY, "nats": nats}
        verdict = {"jwt": encode(user, issuer, now)} if name[0] == "u" else {"error": "no"}
        answer = {"sub": key, "aud": claims.request["server_id"]["id"]}
        answer["nats"] = {"type": "authorization_response", **verdict}
        if name != "ignored":
            service.publish(message.reply, encode(answer, issuer, now).encode())

    service.subscribe("$SYS.REQ.USER.AUTH", decide)
    app.cluster.advance(0.02)
    for numbers in app.rounds():
        _visit(app, numbers[:5], _as("u{}"))
        _visit(app, numbers[5:], _as("x{}"), b"-ERR")
        leaving = [_Visitor(app, number) for number in numbers[:2]]
        for each in leaving:
            each.transport.write(b'CONNECT {"user": "ignored"}\r\n')
        app.cluster.advance(0.02)
        for each in leaving:
            each.transport.loseConnection()


class _Plugin:
    """Accepts each name as a new user, later."""

    name, order, required = "any", 50, True

    def __init__(self, app: App) -> None:
        self._cluster = app.cluster

    def create(self, options: Any) -> _Plugin:
        return self

    def authenticate(self, attempt: Any) -> Deferred[Identity]:
        done: Deferred[Identity] = Deferred()
        expires = self._cluster["n1"].wall() / 1e9 + _DAY
        identity = Identity(user=attempt.connect["user"], expires=expires)
        self._cluster.scheduler.running.callLater(0.001, done.callback, identity)
        return done


def plugins_and_rate_limits(app: App) -> None:
    found = discovery._by_name(None) | {"any": _Plugin(app)}
    app.patch.setattr(discovery, "_by_name", lambda plugins: found)
    app.start("""
        authorization { plugin: any }
        hooks: [{ plugin: rate_limit, options { user { messages: 100, connections: 100 } } }]""")
    for numbers in app.rounds():
        for each in _connect(app, numbers, _as("u{}")):
            each.transport.write(b"PUB a 0\r\n\r\n" * 120)
            each.transport.loseConnection()
        app.cluster.advance(2)


def reloads_that_replace_users_and_accounts(app: App) -> None:
    # Names of accounts return, since a router keeps the counters of each that it has served.
    def config(numbers: Iterable[int]) -> str:
        accounts = "".join(
            f"""A{n % 8} {{
              users: [{{user: u{n}, password: secret, permissions {{ publish: a.{n} }} }}]
              imports: [{{service {{ account: A, subject: help }} }}]
              mappings {{ a.{n}: b.{n} }}
            }}\n"""
            for n in numbers
        )
        steady = "users: [{user: A, password: secret}], exports: [{service: help}]"
        return f"accounts {{ A {{ {steady} }}\n{accounts} }}"

    app.start(config([]))
    _connect(app, range(2), _as("A"))
    for numbers in app.rounds(4):
        _reload(app, config(numbers))
        _connect(app, numbers, _as("u{}"))


def requests_to_other_accounts(app: App) -> None:
    app.start("""accounts {
      A {
        users: [{user: A, password: secret}]
        imports: [{service { account: B, subject: "help.>" }}]
      }
      B {
        users: [{user: B, password: secret, permissions { allow_responses { expires: 24h } }}]
        exports: [{service: "help.>", response_threshold: 24h}]
      }
    }""")
    service = app.cluster.client(app.cluster.machines[-1], "B").connection
    service.subscribe("help.answered.*", lambda request: service.publish(request.reply))
    for numbers in app.rounds():
        app.ask((f"help.answered.{n}", b"") for n in numbers)
        app.ask((f"help.unknown.{n}", b"") for n in numbers)
