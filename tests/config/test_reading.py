"""Helpers that all readers of blocks use."""

from __future__ import annotations

import pytest

from pubsub.config.options import Options, TlsOptions
from pubsub.config.parser import parse
from pubsub.config.reading import Problems, entries, given, list_of, map_of, unsupported
from pubsub.config.table import by_path
from pubsub.config.tokens import Token
from pubsub.errors import ConfigError, ConfigErrors, InvalidOption, UnknownOption


def test_without_problems_nothing_is_raised() -> None:
    problems = Problems()
    with problems.caught():
        pass
    assert not problems
    problems.raise_all()


def test_single_problem_is_raised_unchanged() -> None:
    problems = Problems()
    error = InvalidOption("wrong")
    with problems.caught():
        raise error
    assert problems
    with pytest.raises(InvalidOption) as caught:
        problems.raise_all()
    assert caught.value is error


def test_several_problems_are_raised_together_in_order() -> None:
    problems, inner = Problems(), Problems()
    inner.add(InvalidOption("b"))
    inner.add(InvalidOption("c"))
    problems.add(InvalidOption("a"))
    with problems.caught():
        inner.raise_all()
    with pytest.raises(ConfigErrors) as caught:
        problems.raise_all()
    assert [error.message for error in caught.value.errors] == ["a", "b", "c"]


def test_other_exceptions_are_not_caught() -> None:
    problems = Problems()
    with pytest.raises(ZeroDivisionError), problems.caught():
        raise ZeroDivisionError


def read(text: str, path: str = "tls") -> tuple[list[tuple[str, str]], list[ConfigError]]:
    problems = Problems()
    found = [(row.name, key) for row, key, _ in entries(path, Token(parse(text, "f")), problems)]
    return found, problems._errors


def test_entries_are_matched_to_rows_by_any_name() -> None:
    assert read("FIRST: true\ncert_file: c") == (
        [("handshake_first", "FIRST"), ("cert_file", "cert_file")],
        [],
    )


def test_unknown_entry_is_an_error_unless_used_as_a_variable() -> None:
    found, errors = read("mine: c\ncert_file: $mine\nother: d\nkey_fil: k")
    assert found == [("cert_file", "cert_file")]
    assert list(map(str, errors)) == [
        'f:3:1: unknown field "other"',
        'f:4:1: unknown field "key_fil"; did you mean key_file?',
    ]
    assert all(isinstance(error, UnknownOption) for error in errors)


def test_unknown_entry_may_have_another_text_or_be_a_warning() -> None:
    problems = Problems()
    token = Token(parse("x: 1", "f"))
    assert list(entries("tls", token, problems, "no {key} here")) == []
    with pytest.raises(UnknownOption, match=r"f:1:1: no x here"):
        problems.raise_all()
    warnings = []
    problems = Problems()
    reasons = entries("tls", token, problems, warn=lambda at, why: warnings.append((at.line, why)))
    assert list(reasons) == []
    assert warnings == [(1, 'unknown field "x"')]
    assert not problems


@pytest.mark.parametrize("value", ["true", "{}", "[]", "x", "1"])
def test_unsupported_option_is_a_problem(value: str) -> None:
    found, errors = read(f"cert_store: {value}")
    assert found == []
    assert str(errors[0]) == (
        "f:1:1: cert_store: the Windows certificate store is not supported yet by this server"
    )


@pytest.mark.parametrize("value", ["false", "0", "disabled", "disable"])
def test_unsupported_option_may_be_turned_off(value: str) -> None:
    assert read(f"cert_store: {value}") == ([], [])


def test_error_shows_the_key_as_written() -> None:
    error = unsupported(by_path("jetstream.tpm"), "TPM", Token(1, "f", 2, 3))
    assert str(error).startswith("f:2:3: TPM: TPM key storage is not")


def test_map_of_and_list_of_refuse_other_values() -> None:
    assert map_of(Token({}), "no map") == {}
    assert list_of(Token([]), "no list") == []
    with pytest.raises(InvalidOption, match="no map"):
        map_of(Token([]), "no map")
    with pytest.raises(InvalidOption, match="no list"):
        list_of(Token({}), "no list")


def test_given_leaves_out_values_that_mean_the_default() -> None:
    settings = {"port": 0, "host": "h", "tls": True, "tls.timeout": 0.0, "tls.ca_file": "c", "x": 1}
    assert given(settings, "tls", TlsOptions) == {"ca_file": "c"}
    assert given(settings, "", Options) == {"host": "h", "tls": True}
