"""Waiting in tests that run on asyncio; :mod:`tests.support.patience` is for all others."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any

from tests.support.patience import PATIENCE

#: seconds between two checks, each of which may request a monitoring page
_PAUSE = 0.03


async def until(condition: Callable[[], Any], description: str = "") -> None:
    """Wait until a condition is true; the condition may be a coroutine function."""
    deadline = time.monotonic() + PATIENCE
    while True:
        result = condition()
        if isinstance(result, Awaitable):
            result = await result
        if result:
            return
        assert time.monotonic() < deadline, f"it did not happen: {description}"
        await asyncio.sleep(_PAUSE)
