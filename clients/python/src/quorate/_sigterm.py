"""Shares SIGTERM between the workers of a process, and with the handler that it had before."""

import signal
from collections.abc import Callable
from types import FrameType

_listeners: set[Callable[[], None]] = set()


class _Handler:
    def __init__(self) -> None:
        self._previous = signal.getsignal(signal.SIGTERM)

    def __call__(self, number: int, frame: FrameType | None) -> None:
        listeners = list(_listeners)
        for listener in listeners:
            listener()
        if callable(self._previous):
            self._previous(number, frame)
        elif not listeners and self._previous == signal.SIG_DFL:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)


def add_listener(listener: Callable[[], None]) -> None:
    """`listener` runs in a signal handler, so it must take no lock."""
    if not isinstance(signal.getsignal(signal.SIGTERM), _Handler):
        signal.signal(signal.SIGTERM, _Handler())
    _listeners.add(listener)


def remove_listener(listener: Callable[[], None]) -> None:
    _listeners.discard(listener)
