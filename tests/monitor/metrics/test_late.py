"""Libraries are imported at the first request, while clients are served."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from pubsub.monitor.metrics.late import import_late
from tests.support.finished import finished


def test_module_is_imported_in_steps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its import ends only after another step has run."""
    monkeypatch.syspath_prepend(str(tmp_path))
    (tmp_path / "imported_late.py").write_text(
        "import sys, time\nwhile not hasattr(sys, 'step_of_test'): time.sleep(0.001)\n"
    )
    work = import_late("imported_late")
    next(work)
    monkeypatch.setattr(sys, "step_of_test", True, raising=False)
    assert finished(work).__name__ == "imported_late"
    monkeypatch.delitem(sys.modules, "imported_late")


def test_missing_module_is_an_import_error() -> None:
    with pytest.raises(ImportError, match="no_such_module"):
        finished(import_late("no_such_module"))
