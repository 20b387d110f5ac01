"""``python -m bench.calls``: a small run."""

import pytest

from bench.calls.__main__ import main
from tests.support.needs.router import native_backend


@pytest.mark.slow
def test_storing_takes_more_calls_than_a_core_request(capsys):
    native_backend()
    rows = ["--rows", "request", "publish"]
    assert main([*rows, "--setup", "one-tls", "--clients", "1", "--seconds", "0.5"]) == 0
    request, _, publish, _ = capsys.readouterr().out.split()
    assert 0 <= 2 * float(request) < float(publish)
