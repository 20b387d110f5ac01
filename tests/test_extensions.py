"""The switch for the compiled modules, and the advice for an extra that is missing."""

from __future__ import annotations

import importlib.metadata
import shlex
import sys

import pytest

from pubsub.extensions import advice_for_extra, are_enabled


@pytest.mark.parametrize(("value", "enabled"), [("", True), ("0", True), ("1", False)])
def test_variable_switches_extensions_off(
    monkeypatch: pytest.MonkeyPatch, value: str, enabled: bool
) -> None:
    monkeypatch.setenv("PUBSUB_NO_EXTENSIONS", value)
    assert are_enabled() is enabled


def test_extensions_are_enabled_by_default(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PUBSUB_NO_EXTENSIONS", raising=False)
    assert are_enabled()


@pytest.mark.parametrize(
    ("extra", "libraries"),
    [
        ("argon2", {"argon2-cffi"}),
        ("opentelemetry", {"opentelemetry-sdk", "opentelemetry-exporter-otlp-proto-http"}),
        ("postgresql", {"psycopg[binary]"}),
        ("s3", {"botocore"}),
    ],
)
def test_advice_installs_the_libraries_for_this_python(extra: str, libraries: set[str]) -> None:
    """It does not name this package, which no index has."""
    words = shlex.split(advice_for_extra(extra))
    assert words[:4] == [sys.executable, "-m", "pip", "install"]
    assert {word[: word.index(">=")] for word in words[4:]} == libraries


def test_advice_without_an_installation_names_the_source(monkeypatch: pytest.MonkeyPatch) -> None:
    requires = importlib.metadata.requires
    monkeypatch.setattr(importlib.metadata, "requires", lambda name: requires("not-installed"))
    assert "pip install '.[s3]' in the source" in advice_for_extra("s3")
