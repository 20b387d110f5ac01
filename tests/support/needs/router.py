"""Skips a test if the compiled router is not available."""

from __future__ import annotations

import importlib
import os

import pytest

from pubsub.interfaces import IRouterBackend

_NATIVE = "pubsub.router.native.backend"


def native_backend() -> IRouterBackend:
    """The compiled backend; skips the test if it is not available."""
    if os.environ.get("PUBSUB_NO_EXTENSIONS") == "1":
        pytest.skip("PUBSUB_NO_EXTENSIONS switches the native backend off: unset it")
    try:
        module = importlib.import_module(_NATIVE)
    except ImportError as error:
        pytest.skip(f"the native backend is not built ({error}): pip install -e .")
    backend: IRouterBackend = module.NativeBackend()
    if backend.unavailable() and os.environ.get("PUBSUB_EXPECT") != "native":
        pytest.skip(f"{backend.unavailable()}: pip install -e .")
    return backend
