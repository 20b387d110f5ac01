"""Lets the parts of a consumer call it without keeping it in memory.

A server seldom collects old objects (:mod:`pubsub.process.collector`). If the parts formed cycles,
deleted consumers would stay for that long, with some kilobytes each.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, ParamSpec
from weakref import ref

__all__ = ["weakly"]

_Arguments = ParamSpec("_Arguments")


def weakly(method: Callable[_Arguments, object]) -> Callable[_Arguments, None]:
    """A function that calls a method as long as its object exists."""
    bound: Any = method
    owner, function = ref(bound.__self__), bound.__func__

    def call(*arguments: _Arguments.args, **keywords: _Arguments.kwargs) -> None:
        if (found := owner()) is not None:
            function(found, *arguments, **keywords)

    return call
