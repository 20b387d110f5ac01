"""``pubsub-passwd``: hashes and keys for a configuration."""

from __future__ import annotations

import io
import subprocess
import sys

import bcrypt
import nkeys
import pytest
from argon2 import PasswordHasher

from pubsub.auth.passwords import Secret
from pubsub.credentials.nkeys import KeyKind, decode_public_key
from pubsub.passwd import main

KINDS = {
    "account": "A",
    "cluster": "C",
    "server": "N",
    "operator": "O",
    "user": "U",
    "curve": "X",
}


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def run(monkeypatch, capsys):
    """``run("--flag", stdin="…")`` returns the status, the lines of output, and the text on
    standard error."""

    def running(*arguments, stdin="", typed=None):
        monkeypatch.setattr(sys, "stdin", Terminal() if typed else io.StringIO(stdin))
        answers = iter(typed or ())

        def getpass(prompt):
            answer = next(answers)
            if isinstance(answer, BaseException):
                raise answer
            return answer

        monkeypatch.setattr("getpass.getpass", getpass)
        status = main(arguments)
        output = capsys.readouterr()
        return status, output.out.splitlines(), output.err

    return running


class TestHashes:
    def test_bcrypt_hash_of_a_password_from_standard_input(self, run):
        status, (hashed,), error = run("--cost", "4", stdin="sécret\nnot this\n")
        assert (status, error) == (0, "")
        assert hashed.startswith("$2b$04$")
        assert bcrypt.checkpw("sécret".encode(), hashed.encode())

    def test_argon2_hash(self, run):
        _, (hashed,), _ = run("--argon2", stdin="secret\n")
        assert PasswordHasher().verify(hashed, "secret")

    @pytest.mark.parametrize("kind", [("--cost", "4"), ("--argon2",)])
    def test_hashes_are_accepted_by_the_server(self, run, kind):
        _, (hashed,), _ = run(*kind, stdin="secret\n")
        assert Secret(hashed, "password").slow

    def test_password_may_be_typed_twice(self, run):
        status, (hashed,), _ = run("--cost", "4", typed=["secret", "secret"])
        assert status == 0
        assert bcrypt.checkpw(b"secret", hashed.encode())

    @pytest.mark.parametrize(
        ("typed", "error"),
        [
            (["secret", "other"], "passwords are different"),
            ([""], "empty"),
            ([KeyboardInterrupt()], "interrupted"),
            ([EOFError()], "interrupted"),
        ],
    )
    def test_typed_passwords_that_differ_are_refused(self, run, typed, error):
        status, lines, output = run(typed=typed)
        assert (status, lines) == (1, [])
        assert error in output
        assert "secret" not in output

    def test_password_may_be_generated(self, run):
        _, (password, hashed), _ = run("--generate", "--cost", "4")
        assert len(password) == 22
        assert password.isalnum()
        assert bcrypt.checkpw(password.encode(), hashed.encode())
        assert run("--generate", "--cost", "4")[1][0] != password

    @pytest.mark.parametrize(
        ("arguments", "stdin", "error"),
        [
            ((), "", "empty"),
            ((), "\nsecret\n", "empty"),
            ((), "s" * 5000, "too long"),
            ((), "s" * 73, "72 bytes"),
            (("--cost", "3"), "secret", "between 4 and 17"),
            (("--cost", "18"), "secret", "between 4 and 17"),
            (("--argon2", "--cost", "4"), "secret", "applies to bcrypt only"),
        ],
    )
    def test_errors_do_not_contain_the_password(self, run, arguments, stdin, error):
        status, lines, output = run(*arguments, stdin=stdin)
        assert (status, lines) == (1, [])
        assert error in output
        assert "secret" not in output

    def test_without_argon2_the_error_says_what_to_install(self, run, monkeypatch):
        monkeypatch.setitem(sys.modules, "argon2", None)
        assert "pip install 'argon2-cffi>=" in run("--argon2", stdin="secret")[2]


class TestKeys:
    @pytest.mark.parametrize(("kind", "letter"), KINDS.items())
    def test_new_key_has_a_seed_and_a_public_key(self, run, kind, letter):
        status, (seed, public), _ = run("--nkey", kind)
        assert status == 0
        assert (seed[:2], public[0]) == (f"S{letter}", letter)
        assert decode_public_key(public)[0] is KeyKind[kind.upper()]
        assert run("--pub", stdin=f"{seed}\n")[1] == [public]

    @pytest.mark.parametrize("kind", [kind for kind in KINDS if kind != "curve"])
    def test_keys_are_accepted_by_the_nkeys_library(self, run, kind):
        _, (seed, public), _ = run("--nkey", kind)
        assert nkeys.from_seed(bytearray(seed.encode())).public_key == public.encode()

    def test_post_quantum_keys_are_made_if_an_algorithm_is_given(self, run):
        _, (seed, public), _ = run("--nkey", "user", "--algorithm", "ML-DSA-65")
        assert (seed[:5], public[:4]) == ("SUPQ3", "UPQ3")
        assert run("--pub", stdin=f"{seed}\n")[1] == [public]

    def test_x_wing_is_the_algorithm_of_curve_keys(self, run):
        _, (seed, public), _ = run("--nkey", "curve", "--algorithm", "X-Wing")
        assert (seed[:5], public[:4]) == ("SXPQW", "XPQW")

    @pytest.mark.parametrize(
        ("arguments", "problem"),
        [
            (("--generate", "--algorithm", "ML-DSA-44"), "--algorithm applies only to --nkey"),
            (("--nkey", "curve", "--algorithm", "ML-DSA-44"), "use X-Wing for curve keys"),
            (("--nkey", "user", "--algorithm", "X-Wing"), "use X-Wing for curve keys"),
        ],
    )
    def test_algorithm_has_to_fit_the_key(self, run, arguments, problem):
        status, lines, output = run(*arguments)
        assert (status, lines) == (1, [])
        assert problem in output

    @pytest.mark.parametrize(
        "damage",
        [
            lambda seed: "",
            lambda seed: seed[:-1],
            lambda seed: seed + "A",
            lambda seed: seed.lower(),
            lambda seed: "U" + seed[1:],
            lambda seed: seed[:20] + ("A" if seed[20] != "A" else "B") + seed[21:],
            lambda seed: "ä" * 58,
        ],
    )
    def test_invalid_seed_is_not_shown(self, run, damage):
        _, (seed, _), _ = run("--nkey", "user")
        status, lines, output = run("--pub", stdin=damage(seed))
        assert (status, lines) == (1, [])
        assert seed[5:15] not in output


@pytest.mark.parametrize("arguments", [("--nkey", "x"), ("--nkey", "user", "--pub"), ("secret",)])
def test_conflicting_arguments_are_a_usage_error(arguments, capsys):
    with pytest.raises(SystemExit) as ended:
        main(arguments)
    assert ended.value.code == 2
    assert "usage: pubsub-passwd" in capsys.readouterr().err


def test_module_can_be_run():
    made = subprocess.run(
        [sys.executable, "-m", "pubsub.passwd", "--cost", "4"],
        input="secret\n",
        capture_output=True,
        text=True,
        check=True,
    )
    assert bcrypt.checkpw(b"secret", made.stdout.strip().encode())
