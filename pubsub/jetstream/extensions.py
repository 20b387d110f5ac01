"""Whether the compiled modules of JetStream are built and enabled."""

from __future__ import annotations

from importlib.util import find_spec

from pubsub.runtime.extensions import are_enabled

__all__ = ["COMPILED"]


def _is_built() -> bool:
    if not are_enabled():
        return False
    try:
        # This one imports no Python module of JetStream. Those ask for ``COMPILED``, and the error
        # of such a cycle would look like a missing build.
        import pubsub.jetstream.native.headers  # noqa: F401
    except ImportError:
        return False
    return find_spec("pubsub.jetstream.native.intake") is not None


#: Whether the compiled modules are in use.
COMPILED = _is_built()
