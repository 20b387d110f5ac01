"""The ``accounts`` block."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.errors import ConfigError, ConfigErrors, InvalidOption
from pubsub.values.accounts import AccountLimits, AccountOptions, TraceOptions, UserOptions
from pubsub.values.identity import Permissions
from tests.support.credentials.minted import ACCOUNT, SEED, USER


def options(text: str) -> Options:
    return configure(text=text).options


def test_account_options_are_read() -> None:
    given = options(
        f"""
        accounts {{
            A {{
                nkey: {ACCOUNT}
                users: [ {{user: a, password: b}}, {{nkey: {USER}, permissions: {{}}}} ]
                default_permissions: {{ publish: x }}
                limits {{ max_conn: 1, MAX_SUBS: 2, max_pay: 1k, max_leafs: -1 }}
            }}
            B {{}}
        }}
        """
    )
    default = Permissions(("x",))
    assert given.accounts == (
        AccountOptions(
            "A", nkey=ACCOUNT, limits=AccountLimits(1, 2, 1000, -1), default_permissions=default
        ),
        AccountOptions("B"),
    )
    assert given.users == (
        UserOptions("a", "b", account="A", permissions=default),
        UserOptions(nkey=USER, account="A", permissions=Permissions()),
    )


def test_accounts_may_be_a_list_of_names() -> None:
    assert options('accounts: [ A, "$SYS" ]').accounts == (
        AccountOptions("A"),
        AccountOptions("$SYS"),
    )
    assert options("accounts: []").accounts == ()


def test_entry_used_as_a_variable_is_not_an_account() -> None:
    given = options("accounts { team = [ {user: a} ]\n A { users: $team } }")
    assert [account.name for account in given.accounts] == ["A"]
    assert [user.user for user in given.users] == ["a"]


def test_account_names_are_case_sensitive() -> None:
    assert [a.name for a in options("accounts { a {}, A {} }").accounts] == ["a", "A"]


def test_users_of_authorization_precede_users_of_accounts() -> None:
    given = options(
        """
        accounts { A { users: [ {user: a} ] } , B { users: [ {user: b} ] } }
        authorization { users: [ {user: c} ] }
        """
    )
    assert [(user.user, user.account) for user in given.users] == [
        *(("c", "$G"), ("a", "A"), ("b", "B"))
    ]


def test_all_errors_are_reported_together() -> None:
    text = f"""
        accounts {{
            "$G" {{}}
            A: 5
            B {{ nkey: {USER} }}
            C {{ nkey: {SEED} }}
            D {{ nonsense: 1, limits {{ max_conn: x, nonsense: 1, max_subs: 3g }} }}
            E {{ users: 5, mappings: 5, default_permissions: 5, limits: 5 }}
        }}
    """
    with pytest.raises(ConfigErrors) as caught:
        options(text)
    assert [error.message for error in caught.value.errors] == [
        '"$G" is a Reserved Account',
        "Expected map entries for accounts",
        f'Not a valid public nkey for an account: "{USER}"',
        'Not a valid public nkey for an account: "[REDACTED]"',
        'unknown field "nonsense"',
        'max_connections must be a whole number, without quotes, not the string "x"',
        'Unknown field "nonsense" parsing account limits',
        "max_subscriptions value is too big",
        "Expected users field to be an array",
        "mappings must be a map of subjects, { from: to }",
        "Expected permissions to be a map/struct",
        "Expected account limits to be a map/struct",
    ]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("[ A, A ]", "Duplicate Account Entry: A"),
        ('[ "$G" ]', '"$G" is a Reserved Account'),
        ("[ 5 ]", "accounts must be a block, { name: { … } }, or a list of names"),
        ("5", "accounts must be a block, { name: { … } }, or a list of names"),
    ],
)
def test_invalid_list_of_accounts_is_refused(text: str, complaint: str) -> None:
    with pytest.raises(InvalidOption) as caught:
        options(f"accounts: {text.replace(']', ' ]')}")
    assert caught.value.message == complaint


def test_unknown_cluster_traffic_is_refused() -> None:
    with pytest.raises(ConfigError, match="cluster_traffic"):
        options("accounts { A { jetstream { cluster_traffic: mine } } }")


def test_unsupported_features_may_be_disabled() -> None:
    assert options("accounts { A { jetstream: disabled } }").accounts[0].name == "A"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("msg_trace: t.x", TraceOptions("t.x")),
        ("trace_dest: t", TraceOptions("t", 100)),
        ("msg_trace { dest: t, sampling: 20 }", TraceOptions("t", 20)),
        ('msg_trace { dest: t, sampling: "5%" }', TraceOptions("t", 5)),
        ("msg_trace { }", None),
        ("limits { }", None),
    ],
)
def test_destination_of_traces(text: str, expected: TraceOptions | None) -> None:
    assert options(f"accounts {{ A {{ {text} }} }}").accounts[0].trace == expected


def test_sampling_without_a_destination_is_ignored_with_a_warning() -> None:
    loaded = configure(text="accounts { A { msg_trace { sampling: 50 } } }", path="f")
    assert loaded.options.accounts[0].trace is None
    text = "Trace destination sampling ignored since no destination was set"
    assert loaded.warnings == (f"f:1:16: {text}",)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("msg_trace: a.*", 'Trace destination "a.*" is not valid'),
        ("msg_trace: 5", 'Expected account message trace "msg_trace" to be a string'),
        ("msg_trace { dest: 5 }", 'Field "dest" should be a string'),
        ("msg_trace { dest: a..b }", 'Trace destination "a..b" is not valid'),
        ("msg_trace { sampling: 0 }", "Trace destination sampling value 0 is invalid"),
        ("msg_trace { sampling: 101 }", "Trace destination sampling value 101 is invalid"),
        ("msg_trace { sampling: x }", 'Invalid trace destination sampling value "x"'),
        ("msg_trace { sampling: true }", 'Trace destination sampling field "sampling" should be'),
        ("msg_trace { other: 1 }", 'Unknown field "other" parsing account message trace'),
    ],
)
def test_invalid_trace_options_are_refused(text: str, complaint: str) -> None:
    with pytest.raises(ConfigError) as caught:
        options(f"accounts {{ A {{ {text} }} }}")
    assert complaint in str(caught.value)
