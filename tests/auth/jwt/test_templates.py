from __future__ import annotations

import pytest

from pubsub.auth.jwt.templates import MAX_EXPANSIONS, expand
from pubsub.credentials.claims import PermissionClaims, UserClaims
from pubsub.errors import AuthenticationFailed
from tests.auth.jwt.claims import ACCOUNT, USER


def filled(**lists):
    return expand(PermissionClaims(**{name: tuple(v) for name, v in lists.items()}), USER, ACCOUNT)


@pytest.mark.parametrize(
    ("entry", "subjects"),
    [
        ("a.b", ["a.b"]),
        ("a.{{name()}}", ["a.bob"]),
        ("a.{{ NAME() }}.>", ["a.bob.>"]),
        ("{{subject()}}.{{account-name()}}.{{account-subject()}}", ["USUB.acme.ASUB"]),
        ("{{name()}}.{{name()}}", ["bob.bob"]),
        ("x{{name()}}y", ["xboby"]),
        ("a.{{tag(dept)}}", ["a.sales", "a.ops"]),
        ("a.{{tag(DEPT)}}", ["a.sales", "a.ops"]),
        ("{{tag(dept)}}.{{tag(site)}}", ["sales.b", "ops.b"]),
        ("{{account-tag(zone)}}.{{name()}}", ["eu.bob", "us.bob"]),
        ("{{tag(site)}}.{{account-tag(zone)}}", ["b.eu", "b.us"]),
    ],
)
def test_templates_are_expanded(entry, subjects):
    for name in ("publish_allow", "publish_deny", "subscribe_allow", "subscribe_deny"):
        assert getattr(filled(**{name: [entry]}), name) == tuple(subjects)


def test_lists_without_templates_are_not_checked():
    assert filled(subscribe_allow=["a q", "b..c"]).subscribe_allow == ("a q", "b..c")


def test_invalid_allowed_subject_is_left_out():
    entries = ["a.{{tag(none)}}", "b.{{name()}}"]
    assert filled(publish_allow=entries).publish_allow == ("b.bob",)


def test_tag_names_must_be_lower_case():
    """nats-server recognizes other spellings, too, but never finds a tag for them."""
    entries = ["a.{{TAG(dept)}}", "a.{{Account-Tag(zone)}}", "b.{{name()}}"]
    assert filled(publish_allow=entries).publish_allow == ("b.bob",)


def test_in_a_list_with_a_template_entries_with_a_queue_are_left_out():
    """As in nats-server: each entry must then be a subject."""
    assert filled(subscribe_allow=["a.{{name()}}", "b q"]).subscribe_allow == ("a.bob",)


@pytest.mark.parametrize("name", ["publish", "subscribe"])
def test_empty_allow_list_denies_everything(name):
    permissions = filled(**{f"{name}_allow": ["a.{{tag(none)}}"]})
    assert getattr(permissions, f"{name}_allow") == ()
    assert getattr(permissions, f"{name}_deny") == (">",)


@pytest.mark.parametrize("name", ["publish_deny", "subscribe_deny"])
@pytest.mark.parametrize("entry", ["a.{{tag(none)}}", "a.{{account-tag(none)}}", "{{name()}} q"])
def test_invalid_denied_subject_refuses_the_user(name, entry):
    with pytest.raises(AuthenticationFailed):
        filled(**{name: [entry]})


@pytest.mark.parametrize("operation", ["colour()", "name", "tag", "tag(x", "account()", "  "])
def test_unknown_template_function_refuses_the_user(operation):
    with pytest.raises(AuthenticationFailed, match="unknown operation"):
        filled(publish_allow=["a.{{" + operation + "}}"])


def user_with(count):
    return UserClaims(issuer="A", subject="U", tags=tuple(f"x:{n}" for n in range(count)))


@pytest.mark.parametrize(
    ("count", "entries"),
    [
        (64, ["{{tag(x)}}.{{tag(x)}}"]),
        (16, ["{{tag(x)}}.{{tag(x)}}.{{tag(x)}}"]),
        (4095, ["{{tag(x)}}", "b.{{subject()}}"]),
    ],
)
def test_maximum_number_of_expansions_is_accepted(count, entries):
    permissions = expand(PermissionClaims(publish_allow=tuple(entries)), user_with(count), ACCOUNT)
    assert len(permissions.publish_allow) == MAX_EXPANSIONS


@pytest.mark.parametrize(
    ("count", "entries"),
    [
        (65, ["{{tag(x)}}.{{tag(x)}}"]),
        (64, ["{{tag(x)}}.{{tag(x)}}", "b"]),
        (64, ["{{tag(x)}}." * 60 + "a"]),
        (MAX_EXPANSIONS + 1, ["{{tag(x)}}"]),
    ],
)
def test_more_than_the_maximum_is_refused(count, entries):
    with pytest.raises(AuthenticationFailed, match="exceeds limit: 4096"):
        expand(PermissionClaims(publish_allow=tuple(entries)), user_with(count), ACCOUNT)


def test_value_with_a_space_does_not_make_a_valid_subject():
    user = UserClaims(issuer="A", subject="U", name="a b")
    permissions = expand(PermissionClaims(publish_allow=("x.{{name()}}",)), user, ACCOUNT)
    assert permissions.publish_allow == ()
    assert permissions.publish_deny == (">",)


def test_many_unclosed_braces_are_parsed_in_linear_time():
    """With quadratic time this would take minutes."""
    assert filled(publish_allow=["{" * 100_000]).publish_allow == ("{" * 100_000,)
    assert filled(publish_allow=["{{a" * 50_000]).publish_allow == ("{{a" * 50_000,)
