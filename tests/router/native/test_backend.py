"""Reasons why the compiled router is not available, each as a sentence."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from pubsub.errors import BackendUnavailable
from pubsub.interfaces import RouterSettings
from pubsub.router.native import backend
from pubsub.router.native.backend import NativeBackend
from pubsub.runtime.extensions import advice_for_build

ENGINE = "pubsub.router.native.engine"


class Missing:
    """An import finder that raises an error for one module."""

    def __init__(self, name: str, error: ImportError) -> None:
        self._name = name
        self._error = error

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if name == self._name:
            raise self._error


@pytest.fixture(autouse=True)
def not_switched_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PUBSUB_NO_EXTENSIONS", raising=False)


def _without(monkeypatch: pytest.MonkeyPatch, error: ImportError) -> str:
    monkeypatch.delitem(sys.modules, ENGINE, raising=False)
    monkeypatch.setattr(sys, "meta_path", [Missing(ENGINE, error), *sys.meta_path])
    return NativeBackend().unavailable()


def _not_found(name: str) -> ModuleNotFoundError:
    return ModuleNotFoundError(f"No module named {name!r}", name=name)


def test_disabled_by_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PUBSUB_NO_EXTENSIONS", "1")
    reason = "the compiled router is switched off by PUBSUB_NO_EXTENSIONS"
    assert NativeBackend().unavailable() == reason
    with pytest.raises(BackendUnavailable, match=reason):
        NativeBackend().create(RouterSettings())


def test_pure_installation_is_not_an_error(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(backend, "FAILURE", tmp_path / "build-failure.txt")
    assert _without(monkeypatch, _not_found(ENGINE)) == "the compiled router was not built"


def test_failed_build_is_reported_with_its_reason(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    failure = tmp_path / "build-failure.txt"
    failure.write_text("command 'gcc' failed: No such file or directory\n")
    monkeypatch.setattr(backend, "FAILURE", failure)
    assert _without(monkeypatch, _not_found(ENGINE)) == (
        "the compiled router could not be built when pubsub was installed: "
        "command 'gcc' failed: No such file or directory; "
        f"{advice_for_build()}"
    )


@pytest.mark.parametrize(
    "error", [_not_found("zope"), ImportError("undefined symbol: x")], ids=["module", "symbol"]
)
def test_other_import_errors_are_quoted(
    monkeypatch: pytest.MonkeyPatch, error: ImportError
) -> None:
    assert _without(monkeypatch, error) == f"the compiled router cannot be imported: {error}"
