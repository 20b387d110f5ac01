"""Signals that arrive while the process still loads its modules.

Until the handlers are installed, SIGINT causes a traceback. So this module imports only what it
needs for them: not even ``__future__`` or ``typing``.
"""

import os
import signal

__all__ = ["EarlySignals"]

_ENDING: dict[int, str] = {signal.SIGINT: "SIGINT", signal.SIGTERM: "SIGTERM"}
_OTHERS = ("SIGHUP", "SIGUSR1", "SIGUSR2")


class EarlySignals:
    """Records the signals that arrive before the server exists.

    A handler that raised an exception here would raise it inside an import, where Python ignores
    some exceptions and prints tracebacks for others. So the handler only records the signal. The
    second signal to terminate exits at once, since the start may hang.
    """

    def __init__(self) -> None:
        self._received: list[int] = []
        self._installed: list[int] = []

    def install(self) -> None:
        """Install the signal handlers."""
        for name in (*_ENDING.values(), *_OTHERS):
            number = getattr(signal, name, None)
            # some systems lack some of them
            if number is not None:
                signal.signal(number, self._keep)
                self._installed.append(number)
        # The image blocks signals until here, since process 1 loses those without a handler.
        if hasattr(signal, "pthread_sigmask"):
            signal.pthread_sigmask(signal.SIG_UNBLOCK, self._installed)

    def ending_signal(self) -> str:
        """Return the name of a received signal that ends the process, or ``""``."""
        return next((_ENDING[number] for number in self._received if number in _ENDING), "")

    def pop_signals(self) -> list[int]:
        """Return the numbers of the received signals in order, and clear the record."""
        received, self._received = self._received, []
        return received

    def release(self) -> None:
        """Restore the default handlers and repeat the received signals, because there will be no
        server."""
        for number in self._installed:
            signal.signal(number, signal.SIG_DFL)
        for number in self.pop_signals():
            signal.raise_signal(number)

    def _keep(self, number: int, frame: object) -> None:
        if number in _ENDING and self.ending_signal():
            os._exit(128 + number)
        self._received.append(number)
