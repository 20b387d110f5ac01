"""Sphinx configuration. ``tox -e docs`` builds with warnings as errors."""

from __future__ import annotations

import importlib.util
import sys
from pathlib import Path

from pubsub._release import VERSION

sys.path[:0] = [str(Path(__file__).parent / "_ext"), str(Path(__file__).parents[1])]

project = "pubsub"
author = "the pubsub contributors"
copyright = author
version = release = VERSION

extensions = ["linked_types", "plain_pages"]
exclude_patterns = ["_build"]
html_theme = "furo" if importlib.util.find_spec("furo") else "alabaster"
html_title = "pubsub"
