"""State that a forked process must not share with its parent."""

import codecs
import os
import threading
import weakref
from abc import ABC, abstractmethod

# The first connection would import this codec, perhaps in a producer's thread. A process that is forked meanwhile inherits half of the module, and
# can never connect.
codecs.lookup("idna")


class ProcessLocal(ABC):
    """An object whose locks, connections and queues start over in a forked process."""

    def __init__(self) -> None:
        self._reset()
        self._pid = os.getpid()
        _objects.add(self)

    def _reset_if_forked(self) -> None:
        """A server written in C, such as uWSGI, may fork without running Python's hooks, so objects also call this before they use their state."""
        if self._pid != (pid := os.getpid()):
            with _resetting.setdefault(pid, threading.RLock()):
                if self._pid != pid:
                    self._reset()
                    self._pid = pid

    @abstractmethod
    def _reset(self) -> None:
        """Creates that state. It must not acquire an inherited lock, or write to an inherited connection."""


_objects: weakref.WeakSet[ProcessLocal] = weakref.WeakSet()
_resetting: dict[int, threading.RLock] = {}  # for this process and its ancestors


def _reset_all() -> None:
    for inherited in list(_objects):
        inherited._reset_if_forked()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_all)
