"""The benchmark of stamps and of the HTTP gateway."""

from __future__ import annotations

import pytest

from bench.plugins import main


@pytest.mark.slow
def test_each_row_has_its_figures(capsys):
    main(["--rounds", "1", "--seconds", "0.3"])
    assert capsys.readouterr().out.count("times the CPU time") == 5
