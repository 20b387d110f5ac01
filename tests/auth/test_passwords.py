from __future__ import annotations

import sys

import bcrypt
import pytest
from argon2.low_level import Type, hash_secret

from pubsub.auth import passwords
from pubsub.auth.passwords import Secret, is_argon2, is_bcrypt, is_hash
from pubsub.auth.slowwork import SlowWork
from pubsub.errors import InvalidOption

#: "secret", at the lowest cost
HASHED = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()


def hashed(text="secret", kind=Type.ID):
    """Return the argon2 string of a password, at the lowest cost."""
    return hash_secret(text.encode(), b"salt" * 4, 1, 8, 1, 16, kind).decode()


def later(deferred):
    """Return the result of a fired Deferred."""
    results = []
    deferred.addBoth(results.append)
    return results[0] if results else "nothing yet"


@pytest.mark.parametrize(
    ("configured", "result"),
    [
        ("$2a$10$abc", True),
        ("$2b$04$", True),
        ("$2x$31$x", True),
        ("$2y$10$abc", True),
        ("$2c$10$abc", False),
        ("$2a$1$abc", False),
        ("2a$10$abc", False),
        ("x$2a$10$abc", False),
        ("", False),
    ],
)
def test_bcrypt_hashes_are_recognized(configured, result):
    assert is_bcrypt(configured) is result


@pytest.mark.parametrize(
    ("configured", "result"),
    [
        ("$argon2id$v=19$m=65536,t=3,p=4$c2FsdA$aGFzaA", True),
        ("$argon2i$", True),
        ("$argon2d$x", True),
        ("$argon2$x", False),
        ("argon2id$x", False),
        ("$2a$10$abc", False),
        ("", False),
    ],
)
def test_argon2_hashes_are_recognized(configured, result):
    assert is_argon2(configured) is result
    assert is_hash(configured) is (result or is_bcrypt(configured))


@pytest.mark.parametrize(
    ("configured", "shown", "result"),
    [
        ("secret", "secret", True),
        ("secret", "secre", False),
        ("secret", "Secret", False),
        ("secret", "", False),
        ("", "", True),
        ("pässword", "pässword", True),
        ("a\ud800", "a\ud800", True),
    ],
)
def test_plaintext_is_compared_exactly(configured, shown, result):
    secret = Secret(configured, "password")
    assert not secret.slow
    assert secret.matches(shown) is result


@pytest.mark.parametrize("prefix", ["$2a$", "$2b$", "$2x$", "$2y$"])
@pytest.mark.parametrize(("shown", "result"), [("secret", True), ("other", False), ("", False)])
def test_bcrypt_hash_is_verified(threads, prefix, shown, result):
    secret = Secret(prefix + HASHED[4:], "password")
    assert secret.slow
    assert later(secret.matches_later(shown, threads)) is result


def test_bcrypt_hash_is_not_accepted_as_the_password(threads):
    assert later(Secret(HASHED, "password").matches_later(HASHED, threads)) is False


def test_bcrypt_ignores_bytes_after_the_72nd(threads):
    """As in Go."""
    hashed = bcrypt.hashpw(b"x" * 72, bcrypt.gensalt(4)).decode()
    assert later(Secret(hashed, "password").matches_later("x" * 100, threads)) is True


def test_malformed_bcrypt_hash_matches_nothing(threads):
    assert later(Secret("$2a$10$short", "password").matches_later("x", threads)) is False


@pytest.mark.parametrize("cost", ["00", "03", "18", "31", "99"])
def test_bcrypt_cost_out_of_range_is_refused(cost):
    with pytest.raises(InvalidOption, match=r"password: bcrypt cost \d+ is not between 4 and 17"):
        Secret(f"$2a${cost}$abc", "password")


def test_verified_password_is_cached(threads):
    secret = Secret(HASHED, "password")
    later(secret.matches_later("secret", threads))
    assert later(secret.matches_later("secret", threads)) is True
    assert threads.calls == 1
    assert later(secret.matches_later("other", threads)) is False
    assert threads.calls == 2


def test_concurrent_checks_of_one_password_are_few(threads, monkeypatch):
    checked = []
    right = passwords._check_bcrypt
    monkeypatch.setattr(passwords, "_check_bcrypt", lambda *a: checked.append(a) or right(*a))
    threads.hold()
    secret = Secret(HASHED, "password")
    work = SlowWork(threads)
    answers = [secret.matches_later("secret", work) for _ in range(50)]
    while threads.held:
        threads.go()
    assert [later(answer) for answer in answers] == [True] * 50
    assert len(checked) == 1


class TestArgon2:
    @pytest.mark.parametrize("kind", list(Type))
    @pytest.mark.parametrize(("shown", "result"), [("secret", True), ("other", False), ("", False)])
    def test_each_variant_is_verified(self, threads, kind, shown, result):
        secret = Secret(hashed(kind=kind), "password")
        assert secret.slow
        assert later(secret.matches_later(shown, threads)) is result

    def test_long_and_non_ascii_passwords_are_verified(self, threads):
        text = "pä\x00" * 100
        secret = Secret(hashed(text), "password")
        assert later(secret.matches_later(text, threads)) is True
        assert later(secret.matches_later(text[:-1], threads)) is False

    def test_verified_password_is_cached(self, threads):
        secret = Secret(hashed(), "password")
        later(secret.matches_later("secret", threads))
        later(secret.matches_later("secret", threads))
        assert threads.calls == 1

    @pytest.mark.parametrize(
        "parameters",
        [
            "m=4294967295,t=1,p=1",
            "m=262145,t=1,p=1",
            "m=262144,t=9,p=1",
            "m=8,t=4294967295,p=1",
            "m=4096,t=1,p=17",
            "m=99999999999,t=1,p=1",
        ],
    )
    def test_excessive_parameters_are_refused(self, parameters):
        text = hashed().split("$")
        text[3] = parameters
        with pytest.raises(InvalidOption, match="password: ") as refused:
            Secret("$".join(text), "password")
        assert text[-1] not in str(refused.value)

    @pytest.mark.parametrize(
        "text",
        [
            "$argon2id$",
            "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ",
            "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$!!!!!!!!!!!!!!!!!!!",
            "$argon2id$v=99$m=64,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA",
            "$argon2id$v=19$m=7,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA",
            "$argon2id$v=19$m=64,t=0,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA",
            "$argon2id$v=19$m=64,t=1,p=0$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA",
            "$argon2id$v=19$m=64,t=1,p=1$" + "A" * 1000 + "$AAAAAAAAAAAAAAAAAAAAAA",
        ],
    )
    def test_unsupported_hashes_are_refused_at_the_start(self, text):
        with pytest.raises(InvalidOption, match="password: "):
            Secret(text, "password")

    def test_malformed_hash_matches_nothing(self, threads):
        # one character of base64 too many
        secret = Secret("$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$" + "A" * 21, "password")
        assert later(secret.matches_later("secret", threads)) is False

    def test_without_argon2_the_error_says_what_to_install(self, monkeypatch):
        monkeypatch.setitem(sys.modules, "argon2", None)
        with pytest.raises(InvalidOption, match=r"pip install 'argon2-cffi>="):
            Secret(hashed(), "password")


@pytest.mark.parametrize("make", [lambda: HASHED, hashed])
def test_decoy_has_the_same_cost_and_matches_nothing(threads, make):
    secret = Secret(make(), "password")
    decoy = secret.decoy()
    assert decoy.slow
    assert parameters_of(decoy) == parameters_of(secret)
    assert later(decoy.matches_later("secret", threads)) is False
    assert threads.calls == 1


def parameters_of(secret):
    """Return the parameters of a hash, without salt and digest."""
    return secret._hashed.decode().split("$")[1:-1][:3]


def test_repr_does_not_show_the_password():
    assert "secret" not in repr(Secret("secret", "password"))
