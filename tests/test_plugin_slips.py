"""What a plugin hands to the server works as it is meant, or is refused with the reason."""

from __future__ import annotations

import dataclasses
import math
import re
import socket
from concurrent.futures import Future
from decimal import Decimal
from functools import partial
from types import SimpleNamespace

import pytest
from twisted.internet.defer import maybeDeferred, succeed
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.accounts.plugin_values import checked
from pubsub.accounts.users import Users
from pubsub.auth.chain import create_chain
from pubsub.config.options import AuthorizationOptions, JetStreamOptions, Options, PluginOptions
from pubsub.embed import serve
from pubsub.errors import (
    AuthenticationFailed,
    AuthorizationViolation,
    ClientFault,
    LoginNotChecked,
    MessageNotStored,
    UnfitPlugin,
)
from pubsub.hooks.discovery import make_hooks
from pubsub.interfaces import (
    ConnectionAttempt,
    Identity,
    IStreamHook,
    Permissions,
    ResponsePermission,
)
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.parts import stores
from pubsub.parts.part import ServerPart
from pubsub.parts.plugins import make_parts
from pubsub.plugin_support.objects import check_stored
from pubsub.store_interfaces import IStreamStore, StoreFailed
from pubsub.values.accounts import AccountLimits, AccountOptions, StreamExport, UserOptions
from tests.launch.embedding.clients import PONG, REFUSED, connected
from tests.support.patience import PATIENCE

SERVER = SimpleNamespace(clock=Clock(), client_of=lambda link: None, users=Users())
LINK = SimpleNamespace(write=lambda data: None)
ENTRIES = [PluginOptions("mine")]


def having(*bases, **members):
    return type("Mine", bases, members)()


def plugins(made):
    return [SimpleNamespace(name="mine", create=lambda *_: made)]


def hooks(made):
    return make_hooks(ENTRIES, SERVER, plugins(made))


def authenticators(made):
    options = Options(authorization=AuthorizationOptions(plugin="mine"))
    return create_chain(options, Clock(), maybeDeferred, plugins(made), SERVER)


def outcome(made):
    results = []
    answer = maybeDeferred(authenticators(made).authenticate, ConnectionAttempt({}, "peer"))
    answer.addErrback(lambda failure: failure.value).addCallback(results.append)
    return results[0]


def accept(*arguments):
    return True


async def later(first=None, *arguments):
    return False


def yielding(first=None, *arguments):
    yield False


@pytest.mark.parametrize(
    ("hook", "reason"),
    [
        (having(publishing=later), "publishing cannot be async"),
        (having(storing=partial(later)), "storing cannot be async"),
        (having(__call__=later), "cannot be async"),
        (having(publishing=accept, stop=later), "stop cannot be async"),
        (having(connecting=yielding), "connecting cannot yield"),
        (having(publishing=True), "must be a method"),
        (having(connecting=lambda link, identity: None), "callable with .link, identity"),
        (having(publishing=accept, conecting=accept), "name it connecting"),
        (having(publishing=accept, on_connect=lambda _, link, identity: 0), "name it connecting"),
        (implementer(IStreamHook)(type(having(publishing=accept)))(), "lacks storing"),
        (type(having(publishing=accept)), "is a class"),
        (None, "not NoneType"),
    ],
)
def test_unfit_hook_is_refused_as_a_plugin_and_by_serve(hook, reason):
    with pytest.raises(UnfitPlugin, match=reason):
        hooks(hook)
    with pytest.raises(UnfitPlugin, match=reason):
        serve(hooks=[hook]).start()


def test_annotations_may_name_what_is_imported_only_for_a_type_checker():
    source = """
class Hook:
    def publishing(self, link: Unknown, subject, reply, headers, payload) -> Unknown: return True
    def report(self, link: Unknown, identity: unknown.Identity): pass
"""
    # The future import of this file would turn them into strings.
    exec(compile(source, "hook.py", "exec", dont_inherit=True), names := {})
    assert hooks(names["Hook"]()).publishing(None, b"a", b"", b"", b"")


def test_other_methods_of_a_hook_are_no_slips():
    hook = having(
        publishing=lambda self, *message: self.scoring(*message),
        scoring=accept,
        store=accept,
        connect=lambda self, host, port: None,
    )
    assert hooks(hook).publishing(None, b"a", b"", b"", b"")


@pytest.mark.parametrize("result", [True, 1, re.match("a", "a"), False, 0, None, b""])
def test_truth_value_decides_about_a_message(result):
    assert hooks(lambda *_: result).publishing(None, b"a", b"", b"", b"") is bool(result)


@pytest.mark.parametrize(
    "result",
    [
        later, yielding, Future, ClientFault, lambda: succeed(False), lambda: "no",
        lambda: (False, "why"), lambda: (b"payload", b""), lambda: (b"", "text"),
        lambda: MessageNotStored("no"), lambda: AuthorizationViolation,
    ],
)  # fmt: skip
def test_any_other_result_of_an_undeclared_method_refuses(result, logged_failures):
    hook = having(**dict.fromkeys(["publishing", "connecting", "storing"], lambda *_: result()))
    assert not hooks(hook).publishing(LINK, b"a", b"", b"", b"")
    assert isinstance(hooks(hook).connecting(None, Identity()), LoginNotChecked)
    with pytest.raises(MessageNotStored):
        hooks(hook).storing("A", "S", b"a", b"", b"")
    assert len(logged_failures.flush(UnfitPlugin)) == 3


@pytest.mark.parametrize(("fault", "answer"), [(None, PONG), (AuthorizationViolation(), REFUSED)])
def test_client_without_connect_is_checked_by_the_hooks(fault, answer):
    with (
        serve(hooks=[having(connecting=lambda *_: fault)]) as server,
        socket.create_connection((server.host, server.port), PATIENCE) as client,
        client.makefile("rb") as lines,
    ):
        lines.readline()
        client.sendall(b"PING\r\n")
        assert lines.readline() == answer


@pytest.mark.parametrize("form", [str, lambda s: [s], lambda s: {s}, lambda s: iter([s])])
def test_one_name_or_any_iterable_is_understood(form):
    assert Permissions(*(form("a.>") for _ in range(4))) == Permissions(*[("a.>",)] * 4)
    assert StreamExport("a", form("SHOP")).accounts == ("SHOP",)
    assert UserOptions(connection_types=form("MQTT_WS")).connection_types == {"MQTT_WS"}


@pytest.mark.parametrize("kind", [Identity, Permissions, ResponsePermission, AccountLimits])
def test_each_field_is_checked(kind):
    for field in dataclasses.fields(kind):
        with pytest.raises(UnfitPlugin, match=f"{field.name} must be"):
            checked(kind(**{field.name: object()}), kind)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"account": None}, "account must be of type str"),
        ({"permissions": {"publish": "a"}}, "type Permissions, not dict"),
        ({"permissions": Permissions(publish_allow=b"a.>")}, "not bytes"),
        ({"permissions": Permissions(publish_deny="a b")}, "not one valid subject"),
        ({"permissions": Permissions(subscribe_deny="a, b")}, "not one valid subject"),
        ({"permissions": Permissions(subscribe_deny="a.")}, "not one valid subject"),
        ({"permissions": Permissions(responses=False)}, "not bool"),
        ({"limits": {"max_subs": 1}}, "not 'max_subs'"),
        ({"limits": {"max_payload": "1KB"}}, "not str"),
        ({"expires": math.nan}, "finite"),
        ({"expires": 1.8e12}, "milliseconds"),
    ],
)
def test_invalid_identity_refuses_the_client(fields, reason):
    identity = Identity(**fields)
    for refusal in outcome(lambda _: identity), outcome(lambda _: succeed(identity)):
        assert isinstance(refusal, AuthenticationFailed)
        assert reason in str(refusal)
    common = having(authenticate=accept, common_identity=identity)
    assert authenticators(common).policy().common_identity is None


def test_deferred_authenticator_returns_an_identity_from_a_database_row():
    def find(attempt):
        return succeed(Identity(7, expires=Decimal(5), limits=None, tags="staff"))

    assert outcome(find) == Identity("7", expires=5.0, tags=("staff",))


def test_refusal_cannot_leave_the_client_connected():
    def refuse(attempt):
        raise AuthenticationFailed("no", ClientFault())

    for refusal in outcome(refuse), outcome(partial(maybeDeferred, refuse)):
        assert isinstance(refusal.fault, LoginNotChecked)
        assert "must close the client" in str(refusal)


def test_authenticator_needs_no_declarations():
    calls = []
    made = having(authenticate=accept, use_server=calls.append, auth_methods="SCRAM", required=None)
    chain = authenticators(made)
    assert (calls, chain.required, chain.auth_methods) == ([SERVER], True, ["SCRAM"])


@pytest.mark.parametrize("still_valid", [later, lambda account: False, lambda: None])
def test_slip_in_still_valid_closes_the_client(still_valid, logged_failures):
    identity = Identity("ann", "A", still_valid=still_valid)
    with (
        serve(authenticators=[lambda _: identity], accounts={"A": {}}) as server,
        connected(server) as client,
    ):
        assert PONG in client
        server.submit(lambda it: it.live.set_account(AccountOptions("A", name_tag="a"))).result()
        assert REFUSED in client
    assert logged_failures.flush(TypeError)


def test_user_whose_password_is_none_is_not_added():
    with serve() as server, pytest.raises(UnfitPlugin, match="password must be"):
        server.submit(lambda it: it.live.add_user(UserOptions("ann", None))).result()


@pytest.mark.parametrize("members", [{"prepare": later}, {"open": yielding}, {"aply": accept}])
def test_part_whose_method_would_not_run_is_refused(members):
    assert make_parts(ENTRIES, SERVER, plugins(having(ServerPart, open=later)))
    with pytest.raises(UnfitPlugin, match=next(iter(members))):
        make_parts(ENTRIES, SERVER, plugins(having(ServerPart, **members)))


@pytest.mark.parametrize("keys", [{"key": "k", "old": ""}, {"k", "o"}, "ko", (b"k", b""), ("k",)])
def test_key_source_must_return_two_strings(keys, monkeypatch):
    monkeypatch.setattr(stores, "installed", lambda _: [having(name="x", keys=lambda *_: keys)])
    with pytest.raises(UnfitPlugin, match="the result of 'x'"):
        stores.encryption_keys(JetStreamOptions(key_source=having(plugin="x", options={})))


def test_store_with_an_async_method_is_refused(monkeypatch, tmp_path):
    store = MemoryStore(Clock())
    store.create = later
    monkeypatch.setattr(stores, "find_store", lambda _: having(name="x", open=lambda *_: store))
    with pytest.raises(UnfitPlugin, match="create cannot be async"):
        stores.open_store(JetStreamOptions(), Clock(), maybeDeferred, tmp_path)
    with pytest.raises(StoreFailed, match="remove_all cannot be async"):
        check_stored(having(subjects=yielding, remove_all=later), IStreamStore)


@pytest.mark.parametrize("router", ["auto", "python"])
def test_async_hook_that_is_set_on_the_router_accepts_nothing(router, logged_failures):
    with serve(router=router) as server, connected(server) as client:
        server.submit(lambda it: it.router.set_hook(having(publishing=later))).result()
        client.send(b"SUB a 1\r\nPUB a 0\r\n\r\n")
        assert b"MSG a 1 0\r\n" not in client
    assert "True or False, not coroutine" in str(logged_failures.flush())
