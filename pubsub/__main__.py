"""The entry point of ``pubsub-server`` and ``python -m pubsub``, and the end of the process.

A supervisor or a test suite may stop a server while it is still loading its modules. So this module
first installs signal handlers, and loads only :mod:`pubsub.process.early` before that.
"""

import os
import sys

from pubsub.process.early import EarlySignals

__all__ = ["end_process", "main"]


def main() -> int:
    """The console script: run the command line, and end the process."""
    early = EarlySignals()
    early.install()
    # Almost all objects that are created before the server is ready stay alive, so garbage
    # collections would be useless. pubsub.process.collector.settle enables them.
    import gc

    gc.disable()
    from pubsub.main import main as execute

    return end_process(execute(None, early))


def end_process(code: int) -> int:
    """End the process with ``code``, or return ``code`` if Python has to end the process.

    At its end, Python destroys all objects one by one. That takes up to 60 ms, delays the
    supervisor and the next server on the same address, and has no effect, since the system frees
    the memory anyway. So this function calls exit functions, writes buffered output, and skips the
    rest. If threads are still running, Python has to wait for them and end the process.
    """
    import atexit
    import threading

    me = threading.current_thread()
    if any(not thread.daemon and thread is not me for thread in threading.enumerate()):
        return code
    atexit._run_exitfuncs()
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except AttributeError, OSError, ValueError:
            # the stream is missing or closed, or its reader has ended
            code = code or (1 if stream is sys.stdout else 0)
    os._exit(code)


if __name__ == "__main__":
    sys.exit(main())
