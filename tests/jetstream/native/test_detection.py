"""JetStream finds its compiled modules. Otherwise it would run slowly, with the same results."""

import subprocess
import sys
from importlib.util import find_spec

import pytest

from pubsub.runtime.extensions import are_enabled


@pytest.mark.parametrize("first", ["extensions", "service"])
def test_built_modules_are_used_in_any_order_of_imports(first):
    program = f"import pubsub.jetstream.{first}; print(pubsub.jetstream.extensions.COMPILED)"
    is_built = are_enabled() and find_spec("pubsub.jetstream.native.intake") is not None
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == f"{is_built}\n"
