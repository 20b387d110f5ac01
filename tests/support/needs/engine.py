"""Skips a test if the Raft library is not built."""

from __future__ import annotations

import pytest

from pubsub.consensus import library

needs_engine = pytest.mark.skipif(bool(library.missing()), reason=library.missing() or "")
