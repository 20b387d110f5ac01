"""Runs all steps of divided work at once."""

from __future__ import annotations

from typing import TypeVar

from pubsub.steps import Steps, complete, result_of

Result = TypeVar("Result")


def finished(work: Steps[Result] | Result) -> Result:
    """Run all steps, and return the result."""
    return complete(result_of(work))
