"""Each set of permissions in the manual and the examples allows its use, and forbids the rest.

The sets are read from the files. A new one needs a row in ``ROWS``, unless it is a copy.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from pubsub.interfaces import Permissions
from tests.docs.howtos import ROOT
from tests.oracle.connection import Connection
from tests.oracle.servers import Server
from tests.support.patience import wait_for
from tests.support.ports import free_port

_START = re.compile(
    r"permissions:? *\{(?! import, export)|\bpublish:\s*\[|\bPermissions\((?=\w+=\(\")"
    r'|permissions = \{"pub"'
)
_LISTS = re.compile(r"publish:\s*\[.*?\](\s*subscribe:\s*\[.*?\])?", re.DOTALL)


def _end_of_brackets(text: str, start: int) -> int:
    depth = 0
    for found in re.finditer(r"[({]|([)}])", text[start:]):
        depth += -1 if found[1] else 1
        if not depth:
            return start + found.end()
    raise AssertionError(f"no end of {text[start : start + 80]!r}")


def sets_in(path: str) -> list[str]:
    """The sets of permissions in a file, each as the body of a ``permissions`` block."""
    text, at, sets = (ROOT / path).read_text(encoding="utf-8"), 0, []
    while found := _START.search(text, at):
        if lists := _LISTS.match(text, found.start()):
            at, body = lists.end(), lists[0]
        else:
            at = _end_of_brackets(text, found.start())
            body = text[found.end() : at - 1]
        if found[0] == "Permissions(":
            names = {"Permissions": Permissions, "user": SimpleNamespace(pk=1)}
            given = eval(text[found.start() : at], names)
            publish = {"deny": given.publish_deny} if given.publish_deny else given.publish_allow
            body = _body(publish, given.subscribe_allow)
        elif found[0].endswith('"pub"'):
            given = eval(f'{{"pub"{body}}}', {"subjects": ["staff.>"]})
            body = _body(given["pub"]["allow"], given["sub"]["allow"])
        sets.append("\n".join(line.strip() for line in body.strip().splitlines()))
    return sets


def _body(publish: Any, subscribe: Any) -> str:
    return f"publish: {json.dumps(publish)}, subscribe: {json.dumps(subscribe)}"


class Row(NamedTuple):
    """Actions are ``PUB subject`` and ``SUB subject [queue]``, separated by commas."""

    path: str
    #: the position of the set in the file
    number: int
    allowed: str
    forbidden: str

    @property
    def permissions(self) -> str:
        return sets_in(self.path)[self.number]


PERMISSIONS, ACCOUNTS = "docs/howto/security/permissions.rst", "docs/howto/security/accounts.rst"
AUTHENTICATION = "docs/howto/security/authentication.rst"
#: No set is meant to allow these, unless its row says so.
NEVER = (
    "PUB $JS.API.STREAM.DELETE.ORDERS, PUB $JS.API.STREAM.PURGE.ORDERS, PUB $KV.settings.key,"
    "PUB $JS.API.STREAM.UPDATE.ORDERS, PUB $JS.API.STREAM.CREATE.COPY,"
    "PUB $JS.API.STREAM.SNAPSHOT.ORDERS, PUB $JS.API.STREAM.MSG.DELETE.ORDERS,"
    "PUB $JS.API.CONSUMER.CREATE.ORDERS, PUB $JS.API.CONSUMER.DELETE.ORDERS.billing,"
    "PUB $JS.API.CONSUMER.MSG.NEXT.ORDERS.billing, PUB $JS.ACK.ORDERS.billing.1.1.1.1.0,"
    "PUB $JS.ACK._.hash.ORDERS.billing.1.1.1.1.0, PUB $SYS.REQ.ACCOUNT.PING.CONNZ"
)
ROWS = {
    "shop": Row(
        PERMISSIONS, 0, "PUB orders.new, SUB orders.status, SUB _INBOX.a",
        "PUB orders.status, SUB orders.new, SUB orders.*, SUB >",
    ),
    "office": Row(
        PERMISSIONS, 1, "PUB orders.new, SUB orders.>, SUB _INBOX.a",
        "PUB orders.secret.a, PUB orders.secret.a.b, SUB orders.secret.a, SUB orders.secret.a.b,"
        "SUB >",
    ),
    "worker": Row(
        PERMISSIONS, 2, "SUB orders.new workers",
        "SUB orders.new, SUB orders.new others, SUB _INBOX.>, PUB orders.new, PUB _INBOX.a",
    ),
    "eu": Row(
        PERMISSIONS, 3, "SUB _INBOX_eu.a, PUB $JS.API.CONSUMER.INFO.ORDERS.eu",
        "PUB orders.eu.a, SUB orders.us.a, SUB _INBOX.>, PUB $JS.API.STREAM.MSG.GET.ORDERS,"
        "PUB $JS.API.DIRECT.GET.ORDERS, PUB $JS.API.CONSUMER.CREATE.ORDERS.eu,"
        "PUB $JS.API.CONSUMER.CREATE.ORDERS.eu.orders.>, PUB $JS.API.CONSUMER.INFO.ORDERS.billing",
    ),
    "tickets": Row("docs/howto/security/oidc.rst", 1, "PUB tickets.tickets", "PUB tickets.ann"),
    "support": Row(
        "examples/ldap_authenticator/server.conf", 0,
        "PUB tickets.support.a, SUB tickets.>, SUB _INBOX.a", "PUB tickets.ann.a, SUB >",
    ),
    "till": Row(ACCOUNTS, 0, "PUB sales.a", "PUB news.a"),
    "visitor": Row(ACCOUNTS, 1, "SUB news.>", "PUB news.a, SUB sales.a, SUB >"),
    "display": Row(AUTHENTICATION, 0, "SUB temps.>", "PUB temps.a, SUB _INBOX.>, SUB >"),
    "sensor": Row(AUTHENTICATION, 1, "PUB temps.a", "PUB commands.a"),
    "guest": Row(
        "docs/howto/security/live.rst", 0, "PUB wishes.a, SUB news.>, SUB _INBOX.a",
        "PUB people.add, SUB people.add, PUB news.a, SUB wishes.>",
    ),
    "django": Row(
        "docs/howto/django.rst", 0, "SUB customers.1.>",
        "PUB jobs.pack, PUB customers.1.packed, SUB customers.2.>, SUB jobs.>, SUB _INBOX.>",
    ),
    "staff": Row(
        "docs/howto/auth-callout.rst", 0, "PUB staff.a, SUB _INBOX.a",
        "PUB other, SUB staff.a, SUB $SYS.REQ.USER.AUTH",
    ),
    "viewer": Row(
        "docs/topics/dashboard.rst", 0,
        "PUB $JS.API.STREAM.NAMES, PUB $JS.API.STREAM.INFO.ORDERS, SUB _INBOX.a,"
        "PUB $JS.API.STREAM.MSG.GET.ORDERS, PUB $JS.API.CONSUMER.LIST.ORDERS",
        "PUB orders.new, SUB orders.>, PUB $JS.API.CONSUMER.PAUSE.ORDERS.billing",
    ),
    "backup": Row(
        "docs/reference/command-line.rst", 0,
        "PUB $JS.API.STREAM.SNAPSHOT.ORDERS,PUB $JS.API.STREAM.MSG.GET.ORDERS, SUB _INBOX.a",
        "PUB orders.new, SUB orders.>, PUB $JS.API.STREAM.RESTORE.ORDERS",
    ),
    "device": Row(
        "examples/leafnode/hub.conf", 0, "PUB measurements.a, SUB commands.a, PUB _INBOX.a",
        "PUB commands.a, SUB measurements.>",
    ),
    "oslo": Row(
        "docs/howto/fleet.rst", 0, "PUB $JS.hub.API.CONSUMER.CREATE.COMMANDS",
        "PUB commands.all, PUB $JS.hub.API.CONSUMER.CREATE.READINGS, SUB $JS.S.a,"
        "PUB $JS.hub.API.CONSUMER.CREATE.READINGS.own, PUB $JS.hub.API.CONSUMER.LIST.READINGS,"
        "PUB $JS.hub.API.CONSUMER.MSG.NEXT.READINGS.billing, SUB $JS.FC.lima.a,"
        "PUB $JS.hub.API.CONSUMER.DELETE.READINGS.billing, PUB $JS.FC.READINGS.billing.a,"
        "PUB $JS.hub.API.CONSUMER.DELETE.COMMANDS.audit, PUB $JS.hub.API.STREAM.PURGE.COMMANDS,"
        "PUB $JS.lima.API.CONSUMER.CREATE.OUTBOX, SUB $JS.lima.API.CONSUMER.CREATE.OUTBOX",
    ),
}  # fmt: skip
#: The sets with grants. Their denials are responses, which need the streams.
GRANTS = {
    "ann": ("docs/howto/security/grants.rst", 0),
    "customer": ("examples/shop/server.conf", 0),
}
QUEUE_WORKER = "docs/howto/work-queue.rst", 0
#: ``test_public_sign_up.py`` runs this one.
PUBLIC_USER = "docs/howto/public-sign-up.rst", 0


class User(Connection):
    def __init__(self, server: Server, name: str, inbox: str = "") -> None:
        super().__init__(server.port, {"user": name, "pass": "p"})
        self.inbox = inbox or f"_INBOX.{self.info['client_id']}"
        self.sync()

    def may(self, action: str) -> bool:
        verb, *words = action.split()
        if verb == "PUB":
            self.publish(words[0])
        else:
            self.send(f"SUB {' '.join(words)} tried\r\nUNSUB tried")
        self.sync()
        errors, self.messages = [it for it in self.messages if it.sid == "errors"], []
        assert all(b"Permissions Violation" in each.payload for each in errors)
        return not errors

    def request(self, subject: str, body: Any = None) -> Any:
        self.send(f"SUB {self.inbox} inbox")
        self.publish(subject, b"" if body is None else json.dumps(body).encode(), self.inbox)
        return self.take("inbox")

    def ask(self, subject: str, body: Any = None) -> Any:
        return json.loads(self.request(subject, body).payload or "{}")


def _users(*names: str) -> str:
    blocks = [
        f"user: {it}, password: p, permissions {{\n{ROWS[it].permissions}\n}}" for it in names
    ]
    users = "\n".join(f"{{ {each} }}" for each in ["user: admin, password: p", *blocks])
    return f"authorization {{ users: [\n{users}\n] }}\n"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    started = Server(tmp_path_factory.mktemp("permissions"), _users(*ROWS), jetstream=True)
    with started:
        yield started


def test_each_set_has_a_row() -> None:
    paths = [ROOT / "README.md", *(ROOT / "docs").rglob("*.rst")]
    # its blocks show only the syntax
    paths.remove(ROOT / "docs/reference/options.rst")
    for suffix in "conf", "md", "py", "yaml":
        paths += [it for it in (ROOT / "examples").rglob(f"*.{suffix}") if "tests" not in it.parts]
    found = {each: path for path in paths for each in sets_in(str(path))}
    tested = {row.permissions for row in ROWS.values()}
    others = *GRANTS.values(), QUEUE_WORKER, PUBLIC_USER
    tested |= {sets_in(path)[number] for path, number in others}
    assert {path: each for each, path in found.items() if each not in tested} == {}


@pytest.mark.parametrize("name", ROWS)
def test_set_allows_its_use_and_forbids_the_rest(server: Server, name: str) -> None:
    row = ROWS[name]
    with closing(User(server, name)) as user:
        assert [each for each in row.allowed.split(",") if not user.may(each)] == []
        never = [each for each in NEVER.split(",") if each not in row.allowed.split(",")]
        assert [each for each in (*row.forbidden.split(","), *never) if user.may(each)] == []


def test_reader_gets_only_its_part_of_the_stream(server: Server) -> None:
    create = "$JS.API.CONSUMER.CREATE.ORDERS.eu.orders.eu.>"

    def consumer(**config: Any) -> Any:
        config = {"durable_name": "eu", "ack_policy": "explicit", **config}
        return user.ask(create, {"stream_name": "ORDERS", "config": config})

    with (
        closing(User(server, "admin")) as admin,
        closing(User(server, "eu", "_INBOX_eu.a")) as user,
    ):
        admin.ask("$JS.API.STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.*.*"]})
        for subject in "orders.us.a", "orders.eu.a":
            admin.ask(subject)
        assert "error" in consumer()
        assert "error" in consumer(filter_subject="orders.>")
        assert "error" in consumer(filter_subjects=["orders.eu.>", "orders.us.>"])
        assert "error" in consumer(filter_subject="orders.eu.>", durable_name="billing")
        assert consumer(filter_subject="orders.eu.>")["num_pending"] == 1
        message = user.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.eu")
        assert message.subject == "orders.eu.a"
        user.request(message.reply)
        assert user.ask("$JS.API.CONSUMER.INFO.ORDERS.eu")["num_ack_pending"] == 0

        admin.ask("$JS.API.STREAM.CREATE.KV_b", {"name": "KV_b", "subjects": ["$KV.b.>"]})
        user.publish("$JS.API.CONSUMER.INFO.ORDERS.eu", b"", "$KV.b.key")
        assert b"Publish with Reply" in user.take("errors").payload
        assert admin.ask("$JS.API.STREAM.INFO.KV_b")["state"]["messages"] == 0


@pytest.mark.parametrize("flags", ["", "feature_flags { js_ack_fc_v2: true }"])
def test_fleet_copies_both_ways_with_its_permissions(tmp_path: Path, flags: str) -> None:
    """There is enough data to need flow control, whose subjects depend on the hub's flags."""
    address, count = f"127.0.0.1:{free_port()}", 40
    hub, site = ((ROOT / f"examples/fleet/{it}.conf").read_text() for it in ("hub", "site"))
    hub = f"{hub.replace('127.0.0.1:7422', address)}\n{flags}\n{_users('oslo')}"
    site = f'SITE: oslo\nHUB: "nats://oslo:p@{address}"\n{site}'
    with ExitStack() as stack:
        users = []
        for name, config in ("hub", hub), ("site", site):
            started = Server(tmp_path / name, config, jetstream=True)
            stack.enter_context(started)
            users.append(stack.enter_context(closing(User(started, "admin"))))
        at_hub, at_site = users

        def messages(user: User, stream: str) -> int | None:
            state = user.ask(f"$JS.API.STREAM.INFO.{stream}").get("state")
            return state and state["messages"]

        wait_for(lambda: messages(at_hub, "COMMANDS") == messages(at_site, "OUTBOX") == 0, "both")
        for user, subject in [(at_hub, "commands.all"), (at_site, "readings.a")] * count:
            assert "seq" in user.ask(subject, "x" * 200_000)
        streams = (at_hub, "READINGS"), (at_site, "COMMANDS"), (at_site, "OUTBOX")
        wait_for(lambda: [messages(*each) for each in streams] == [count, count, 0], "the copies")
        assert "Violation" not in started.log


@pytest.mark.parametrize("name", GRANTS)
def test_grants_open_only_the_data_of_their_user(tmp_path: Path, name: str) -> None:
    path, number = GRANTS[name]
    config = f"""
    streams {{ ORDERS {{ subjects: ["orders.>"], consumers {{ billing {{}} }} }} }}
    buckets {{ carts {{}}, settings {{}} }}
    authorization {{
      users: [{{ user: {name}, password: p, permissions {{ {sets_in(path)[number]} }} }}]
    }}"""
    get = "$JS.API.STREAM.MSG.GET.ORDERS"
    with Server(tmp_path, config, jetstream=True) as server, closing(User(server, name)) as user:
        assert user.ask(f"orders.{name}.new")["seq"] == user.ask(f"$KV.carts.{name}.a")["seq"] == 1
        assert user.ask(get, {"last_by_subj": f"orders.{name}.new"})["message"]["seq"] == 1
        assert user.ask(get, {"last_by_subj": "orders.bob.new"})["error"]["code"] == 403
        assert not user.may("SUB orders.>")
        denied = {"orders.bob.new", "$KV.carts.bob.a", *re.findall(r"PUB ([^,]+)", NEVER)}
        for subject in sorted(denied - {"$JS.API.CONSUMER.CREATE.ORDERS"}):
            assert "permission denied" in repr(user.request(subject)), subject


def test_grant_of_a_queue_worker_opens_only_its_consumer(tmp_path: Path) -> None:
    path, number = QUEUE_WORKER
    config = f"""
    streams {{ JOBS {{ subjects: [jobs], consumers {{ workers {{}} }} }} }}
    authorization {{
      users: [{{ user: w, password: p, permissions {{ {sets_in(path)[number]} }} }}]
    }}"""
    with Server(tmp_path, config, jetstream=True) as server, closing(User(server, "w")) as user:
        assert user.ask("$JS.API.CONSUMER.INFO.JOBS.workers")["name"] == "workers"
        for subject in re.findall(r"PUB ([^,]+)", NEVER.replace("ORDERS", "JOBS")):
            answer = user.request(subject, {"stream_name": "JOBS"} if "CREATE" in subject else {})
            assert "permission denied" in repr(answer), subject
