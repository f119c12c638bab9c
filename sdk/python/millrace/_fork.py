"""State that a forked process must not share with its parent."""

import os
import weakref
from abc import ABC, abstractmethod


class ProcessLocal(ABC):
    """An object whose locks, connections and queues start over in a forked process."""

    def __init__(self) -> None:
        self._reset()
        _objects.add(self)

    @abstractmethod
    def _reset(self) -> None:
        """Creates that state. It must not acquire an inherited lock, or write to an inherited connection."""


_objects: weakref.WeakSet[ProcessLocal] = weakref.WeakSet()


def _reset_all() -> None:
    for inherited in list(_objects):
        inherited._reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_all)
