"""Auth callout with the service in the configuration."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.defer import CancelledError
from zope.interface.verify import verifyObject

from pubsub.auth.callout import CalloutAuthenticator, CalloutPlugin
from pubsub.config.options import Options
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import (
    AuthenticationFailed,
    MaximumAccountConnectionsExceeded,
    NotConfigured,
    ProxyRequired,
)
from pubsub.interfaces import (
    IAuthenticatorPlugin,
    Identity,
    IServerAuthenticator,
    PeerKind,
    Permissions,
)
from pubsub.values.accounts import AccountLimits, AccountOptions, UserOptions
from pubsub.wire.headers import get_header
from tests.auth.callout_service import EXCLUDED, Case, attempt_of
from tests.conftest import LoggedFailures
from tests.system.fakes import NOW

DENIED = Permissions(publish_deny=("$SYS.REQ.USER.AUTH",))


@pytest.fixture(params=[False, True], ids=["plain", "encrypted"])
def case(request: pytest.FixtureRequest) -> Case:
    return Case(encrypted=request.param)


def test_callout_provides_its_interfaces(case: Case) -> None:
    assert verifyObject(IServerAuthenticator, case.callout)
    assert verifyObject(IAuthenticatorPlugin, CalloutPlugin())
    assert case.chain.required
    assert case.chain.needs_nonce


def test_identity_has_the_claims_of_the_answer(case: Case) -> None:
    case.service.decide = case.service.allowing(
        name="Eve", exp=int(NOW + 60), nats={"pub": {"allow": ["x"]}, "subs": 10, "tags": ["t"]}
    )
    assert case.authenticate() == Identity(
        user="Eve", account="A", permissions=Permissions(publish_allow=("x",)), expires=NOW + 60,
        limits={"max_subscriptions": 10}, issuer_key="A", name_tag="Eve", tags=("t",),
    )  # fmt: skip


def test_without_a_name_in_the_answer_the_user_is_the_one_of_connect(case: Case) -> None:
    assert case.authenticate().user == "eve"
    assert case.authenticate().is_user_unverified
    assert case.authenticate(user="", auth_token="t0ken").user == "[REDACTED]"
    assert case.authenticate(user="").user == case.service.requests[-1].claims.user_nkey


def test_request_contains_the_connect_options_of_the_client(case: Case) -> None:
    case.authenticate()
    (request,) = case.service.requests
    assert request.claims.issuer == case.server.server_id
    assert request.claims.subject == case.issuer.public_key
    assert request.claims.audience == "nats-authorization-request"
    assert request.claims.expires == int(NOW + 2)
    assert request.nats["connect_opts"]["pass"] == "secret"
    assert request.nats["client_info"]["host"] == "192.0.2.1"


def test_only_encrypted_requests_have_a_curve_key(case: Case) -> None:
    case.authenticate()
    (request,) = case.service.requests
    key = get_header(request.message.headers, b"Nats-Server-Xkey")
    if case.service.keys is None:
        assert (key, request.message.headers) == (None, b"")
        assert "xkey" not in request.nats["server_id"]
    else:
        assert key == case.server.identity.xkey.encode()
        assert request.nats["server_id"]["xkey"] == case.server.identity.xkey
        assert request.message.payload.startswith(b"xkv1")


def test_service_with_a_curve_key_may_answer_unencrypted() -> None:
    case = Case(encrypted=True)
    case.service.seal = False
    assert case.authenticate().account == "A"


def test_each_request_has_a_new_user_key(case: Case) -> None:
    case.authenticate()
    case.authenticate()
    first, second = (request.claims.user_nkey for request in case.service.requests)
    assert first != second


def test_answer_to_an_earlier_request_is_refused(case: Case) -> None:
    """It was given for another user key."""
    case.authenticate()
    old = case.service.allow(case.service.requests[0])
    case.service.decide = lambda request: old
    assert "not for expected user" in case.refusal()


def test_users_of_the_service_are_authenticated_without_it(case: Case) -> None:
    """They may not publish requests to the service."""
    identity = case.authenticate(user="auth", **{"pass": "right"})
    assert identity == Identity(user="auth", account="AUTH", denials=DENIED)
    assert case.service.requests == []


def test_permissions_of_the_service_users_are_kept(case: Case) -> None:
    own = Permissions(publish_allow=(">",), publish_deny=("x",))
    case.others.known["auth"] = Identity(user="auth", account="AUTH", permissions=own)
    identity = case.authenticate(user="auth", **{"pass": "right"})
    assert identity.permissions == Permissions(
        publish_allow=(">",), publish_deny=("x", "$SYS.REQ.USER.AUTH")
    )


def test_wrong_password_of_a_service_user_is_refused(case: Case) -> None:
    assert case.refusal(user="auth", **{"pass": "wrong"}) == "wrong password"
    del case.others.known["auth"]
    assert case.refusal(user="auth") == "the credentials are unknown"
    assert case.service.requests == []


def test_configured_users_are_delegated_to_the_service(case: Case) -> None:
    assert case.authenticate(user="ann", **{"pass": "right"}).account == "A"
    assert case.authenticate(user="ann", **{"pass": "wrong"}).account == "A"
    assert len(case.service.requests) == 2


def test_users_outside_the_delegated_accounts_are_authenticated_without_it() -> None:
    case = Case(allowed_accounts=("A",))
    assert case.authenticate(user="ann", **{"pass": "right"}) == Identity(user="ann", account="B")
    assert case.service.requests == []
    # a client that the others refuse has no account yet
    assert case.authenticate(user="ann", **{"pass": "wrong"}).account == "A"


def test_only_auth_users_may_read_the_requests() -> None:
    case = Case(allowed_accounts=("A",))
    case.others.known["bob"] = Identity(user="bob", account="AUTH")
    bob, auth = (case.authenticate(user=each, **{"pass": "right"}) for each in ("bob", "auth"))
    assert bob.denials == replace(DENIED, subscribe_deny=DENIED.publish_deny)
    assert (auth.denials, auth.permissions, case.service.requests) == (None, None, [])


def test_users_of_the_global_account_and_leaf_nodes_are_always_delegated() -> None:
    case = Case(allowed_accounts=("A",))
    case.others.known["bob"] = Identity(user="bob")
    assert case.authenticate(user="bob", **{"pass": "right"}).account == "A"
    leaf = attempt_of(user="ann", **{"pass": "right"})
    leaf = type(leaf)(**{**vars(leaf), "kind": PeerKind.LEAF})
    assert case.authenticate(leaf).account == "A"
    assert case.service.requests[-1].nats["client_info"]["kind"] == "Leafnode"


def test_service_may_only_assign_allowed_accounts() -> None:
    case = Case(allowed_accounts=("A",))
    case.service.decide = case.service.allowing(aud="B")
    assert case.refusal() == "auth callout: account 'B' is not allowed: add it to allowed_accounts"


def test_service_is_not_asked_about_a_user_whose_account_is_full() -> None:
    """nats-server: TestAuthCalloutNotInvokedOnAccountMaxConnections."""
    case, ann = Case(), attempt_of(user="ann", **{"pass": "right"})
    accounts = case.server.accounts
    accounts.update(AccountOptions("B", limits=AccountLimits(max_connections=2)))
    accounts.clients["B"] = 1
    assert isinstance(case.authenticate(ann), Identity)
    accounts.leafs["B"] = 1
    assert isinstance(case.authenticate(ann).fault, MaximumAccountConnectionsExceeded)
    assert len(case.service.requests) == 1
    # a connected client is one of those that fill the account
    assert isinstance(case.authenticate(replace(ann, connected=True)), Identity)


@pytest.mark.parametrize(
    ("allowed", "prefix"),
    [
        (None, b"_INBOX._AUTH."),
        (("_INBOX.>",), b"_INBOX._AUTH."),
        (("_INBOX.>", "$SYS.>"), b"_INBOX._AUTH."),
        (("$SYS._INBOX.>",), b"$SYS._INBOX."),
    ],
)
def test_reply_subject_is_one_that_the_service_may_use(
    allowed: tuple[str, ...] | None, prefix: bytes
) -> None:
    case = Case()
    user = UserOptions("auth", account="AUTH", permissions=Permissions(publish_allow=allowed))
    callout = CalloutAuthenticator(replace(case.options, users=(user,)), lambda: NOW)
    callout.use_server(case.server)
    callout.use_rest(lambda attempt: None)
    callout.authenticate(attempt_of())
    assert case.service.requests[0].message.reply.startswith(prefix)


def test_user_in_the_account_of_the_service_may_not_publish_requests(case: Case) -> None:
    case.service.decide = case.service.allowing(aud="AUTH")
    assert case.authenticate().permissions_in(None) == EXCLUDED


def test_assigned_account_must_exist(case: Case) -> None:
    for name in ("nowhere", ""):
        case.service.decide = case.service.allowing(aud=name)
        assert "no valid account" in case.refusal()


def test_without_a_subscriber_the_client_is_refused(case: Case) -> None:
    case.service.leave()
    assert case.refusal() == "auth callout: no subscribers on $SYS.REQ.USER.AUTH"


def test_service_that_does_not_answer_times_out_as_connect_does(case: Case) -> None:
    case.service.decide = lambda request: None
    waiting = case.authenticate()
    case.server.clock.advance(1.9)
    assert waiting.results == []
    case.server.clock.advance(0.2)
    assert isinstance(waiting.result, AuthenticationFailed)
    assert waiting.result.fault is None or waiting.result.fault.wire == "Authorization Violation"
    assert case.server.clock.getDelayedCalls() == []


def test_answer_after_the_client_disconnected_is_ignored(case: Case) -> None:
    case.service.decide = lambda request: None
    waiting = case.authenticate()
    waiting.deferred.cancel()
    assert isinstance(waiting.result, CancelledError)
    case.service.send(case.service.requests[0], case.service.allow(case.service.requests[0]))
    case.server.clock.advance(0)
    assert case.server.clock.getDelayedCalls() == []


def test_only_the_first_answer_counts(case: Case) -> None:

    def twice(request: Any) -> bytes:
        case.service.send(request, b"garbage")
        return case.service.allow(request)

    case.service.decide = twice
    case.refusal()


@pytest.mark.parametrize(
    "garbage",
    [b"eyJ", b"eyJ.eyJ.eyJ", b"nonsense", b"\x00\xff" * 50, b"xkv1" + b"x" * 60, b"{}", b"a.b.c",
     b"eyJ" + b"A" * 100_000],
)  # fmt: skip
def test_malformed_answer_is_a_refusal(case: Case, garbage: bytes) -> None:
    case.service.seal = False
    case.service.decide = lambda request: garbage
    assert case.refusal().startswith("auth callout: ")


def test_empty_answer_is_a_refusal_without_a_reason(case: Case) -> None:
    case.service.seal = False
    case.service.decide = lambda request: b""
    assert "no reason supplied" in case.refusal()


def test_answer_sealed_with_another_key_is_refused() -> None:
    case, other = Case(encrypted=True), Case(encrypted=True)
    assert other.service.keys is not None
    theirs = other.service.keys
    case.service.seal = False
    case.service.decide = lambda request: theirs.seal(
        case.service.allow(request), request.nats["server_id"]["xkey"]
    )
    assert "could not decrypt" in case.refusal()


def test_other_authenticators_may_answer_later(case: Case) -> None:
    case.others.later = []
    waiting = case.authenticate(user="auth", **{"pass": "right"})
    case.others.later.pop().callback(None)
    assert waiting.result == Identity(user="auth", account="AUTH", denials=DENIED)
    waiting = case.authenticate(user="ann", **{"pass": "wrong"})
    case.others.later.pop().callback(None)
    assert waiting.result.account == "A"


def test_cancelled_authentication_sends_no_request(case: Case) -> None:
    case.others.later = []
    waiting = case.authenticate()
    waiting.deferred.cancel()
    assert isinstance(waiting.result, CancelledError)
    assert case.service.requests == []


def test_exception_in_another_authenticator_counts_as_a_refusal(
    case: Case, logged_failures: LoggedFailures
) -> None:
    """The service decides about refused clients."""

    def broken(attempt: Any) -> Any:
        raise KeyError("x")

    case.others.authenticate = broken  # type: ignore[method-assign]
    assert case.authenticate().account == "A"


def test_answer_may_require_a_proxy(case: Case) -> None:
    case.service.decide = case.service.allowing(nats={"proxy_required": True})
    error = case.authenticate()
    assert isinstance(error, AuthenticationFailed)
    assert isinstance(error.fault, ProxyRequired)


def test_refusals_are_logged_at_a_limited_rate(case: Case, log: list[str]) -> None:
    case.service.decide = lambda request: case.service.respond(
        request, nats={"error": "no such\nuser"}
    )
    for _ in range(10):
        case.refusal()
    assert log == ["auth callout: auth callout service returned an error: 'no such\\nuser'"]
    case.server.clock.advance(1)
    case.refusal()
    assert len(log) == 2
    assert "secret" not in "".join(log)


def test_stopped_authenticator_sends_no_requests(case: Case) -> None:
    case.authenticate()
    case.chain.stop()
    assert "the server is stopping" in case.refusal()
    assert len(case.service.requests) == 1


def test_pending_requests_survive_a_reload(case: Case) -> None:
    case.service.decide = lambda request: None
    waiting = case.authenticate()
    case.chain.stop()
    case.service.send(case.service.requests[0], case.service.allow(case.service.requests[0]))
    assert waiting.result.account == "A"
    case.server.clock.advance(0)
    assert case.server.clock.getDelayedCalls() == []


def test_internal_error_is_logged_and_refuses_the_client(
    case: Case, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(case.server, "server_info", dict)
    assert case.refusal().startswith("callout failed: KeyError")


def test_plugin_is_skipped_unless_configured() -> None:
    with pytest.raises(NotConfigured):
        CalloutPlugin().create(Options())
    assert CalloutPlugin().create(Case().options).required
    assert CalloutPlugin().create(Options(trusted_keys=("OKEY",))).required
    assert (CalloutPlugin.name, CalloutPlugin.order) == ("callout", 5)


def test_answer_by_the_wrong_issuer_is_refused(case: Case) -> None:
    case.service.decide = case.service.allowing(signer=KeyPair.generate("A"))
    assert "wrong issuer" in case.refusal()
