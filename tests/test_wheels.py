"""``python -m tests.wheels`` does not report success for fewer wheels than were asked for."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests import wheels


def test_missing_python_is_a_failure_unless_it_is_allowed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    installed = {version: f"python{version}" for version in wheels.VERSIONS}
    monkeypatch.setattr(wheels, "interpreter", installed.get)
    monkeypatch.setattr(wheels, "build", lambda python, target: Path(f"{python}.whl"))
    assert wheels.main([]) == 0
    del installed["3.14"]
    assert wheels.main([]) == 1
    assert "not on PATH: python3.14." in capsys.readouterr().err
    assert wheels.main(["--allow-missing"]) == 0
    assert "CPython 3.14: skipped" in capsys.readouterr().out
    installed.clear()
    assert wheels.main(["--allow-missing"]) == 1
