"""Runs the tests for Windows: natively there, and under Wine on Linux.

    python -m tests.windows [pytest's options and paths]

Without paths, it runs those of ``selection``. The package has to be installed on Windows.
"""

import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def main(arguments: list[str]) -> int:
    if sys.platform != "win32":
        from tests.windows.wine import run_under_wine

        return run_under_wine(arguments)
    # The tests are for the installed package, not for the checkout.
    sys.path[:] = [*(each for each in sys.path if Path(each).absolute() != ROOT), str(ROOT)]
    import pytest

    from tests.windows import selection

    if not any(Path(argument.partition("::")[0]).exists() for argument in arguments):
        arguments = [*arguments, *(f"tests/{path}" for path in selection.TESTS)]
    return pytest.main(["-o", "console_output_style=count", *arguments], plugins=[selection])


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
