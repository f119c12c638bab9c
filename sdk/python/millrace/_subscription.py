"""Subscriptions to several views, which resume after failures."""

import json
import os
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol
from urllib.parse import urlencode

from ._http import Connection
from ._io import IO
from ._transport import Error, Transport, backoff, log, parse_error
from ._values import Column, Row, decoder, encode, plain

_SILENCE_SECONDS = 35  # a node sends something about every 10 seconds


@dataclass(frozen=True)
class View:
    """The rows of a view, table or stream in which some columns have given values."""

    name: str
    where: Mapping[str, object] = field(default_factory=dict)


class Change(NamedTuple):
    """A positive weight adds that many copies of the row, and a negative one removes them."""

    weight: int
    row: Row


@dataclass(frozen=True)
class Update:
    """The changes of one tick, by label. If reset is true, they replace all earlier rows. warning is set while a view is incomplete."""

    tick: int
    reset: bool
    changes: dict[str, list[Change]]
    warning: str | None


@dataclass(frozen=True)
class Snapshot:
    """All rows at one tick, by label, in no particular order."""

    tick: int
    rows: dict[str, list[Row]]
    warning: str | None


class Source[T](Protocol):
    """An endless sequence. It is not an asynchronous generator, because a running loop would finalize that even for a blocking caller."""

    async def next(self) -> T: ...
    def close(self) -> None: ...


def _path(views: Mapping[str, str | View], consistency: str | None) -> str:
    query = {"_numbers": "string"}
    if consistency:
        query["_consistency"] = consistency
    for label, given in views.items():
        view = View(given) if isinstance(given, str) else given
        if "." in label or label.startswith("_") or None in view.where.values():
            raise ValueError(f"view {label!r}: a label cannot have a dot or begin with an underscore, and a filter cannot be None")
        query[label] = view.name
        query |= {f"{label}.{column}": str(plain(value)) for column, value in view.where.items()}
    return "/subscribe?" + urlencode(query)


class _Events:
    """The server-sent events of one connection."""

    def __init__(self, node: int, connection: Connection) -> None:
        self.node, self.connection, self.pid = node, connection, os.getpid()
        self._lines: deque[bytes] = deque()
        self._partial: list[bytes] = []

    async def next(self) -> dict[bytes, bytes]:
        """Returns the fields of the next complete event."""
        fields: dict[bytes, bytes] = {}
        while line := await self._next_line():
            name, _, fields[name] = line.rstrip().partition(b": ")
        return fields

    async def _next_line(self) -> bytes:
        while not self._lines:
            if not (data := await self.connection.read()):
                raise ConnectionError("the subscription has ended")
            *lines, rest = data.split(b"\n")
            if lines:
                lines[0], self._partial = b"".join([*self._partial, lines[0]]), []
            self._lines += lines
            self._partial.append(rest)
        return self._lines.popleft()


class Updates:
    """The Source of each tick's changes."""

    def __init__(self, transport: Transport, io: IO, views: Mapping[str, str | View], after: int, consistency: str | None = None) -> None:
        self._transport, self._io, self._labels, self._path, self._after = transport, io, list(views), _path(views, consistency), after
        self._columns: dict[str, list[Column]] = {}
        self._events: _Events | None = None
        self._established = False  # the current connection has delivered an event
        self._attempt = 0

    def close(self) -> None:
        if self._events:
            self._events.connection.close()
        self._events, self._established = None, False

    async def next(self) -> Update:
        if self._events and self._events.pid != os.getpid():  # after a fork, the connection is the parent's
            self.close()
        while True:
            try:
                if update := self._apply(await self._next_event()):
                    return update
            except Error as error:
                if not error.temporary and not self._established:
                    raise
                # An expired token only needs a new connection. After a change of policies, the visible rows may differ.
                if not error.temporary and not error.code.startswith("28"):
                    self._after = 0
                self.close()
                log.warning("subscribing again: %s", error)
                await self._io.sleep(backoff(self._attempt))
                self._attempt += 1

    async def _next_event(self) -> dict[bytes, bytes]:
        if not self._events:
            self._events = _Events(*await self._transport.get(self._io, f"{self._path}&_after={self._after}", _SILENCE_SECONDS))
        with self._transport.classified(self._events.node):
            event = await self._events.next()
            if event.get(b"event") == b"error":
                raise parse_error(0, event[b"data"])
        return event

    def _apply(self, event: dict[bytes, bytes]) -> Update | None:
        self._established, self._attempt = True, 0
        reset, self._after = self._after == 0, int(event.get(b"id", 0))  # a reset has no id
        if self._after == 0 or b"data" not in event:
            return None
        data = json.loads(event[b"data"])
        known, self._columns = self._columns, data.get("columns", self._columns)
        if known and known != self._columns and not reset:  # removals would not match the earlier rows
            self._after = 0
            self.close()
            return None
        decoders = {label: decoder(self._columns[label]) for label in self._labels}
        update = Update(self._after, reset, {label: [] for label in self._labels}, data.get("warning"))
        for change in data["changes"]:
            update.changes[change["view"]].append(Change(change["weight"], decoders[change["view"]](change["row"])))
        return update


class Snapshots:
    """The Source of all rows after each update."""

    def __init__(self, updates: Updates) -> None:
        self._updates = updates
        self._bags: dict[str, dict[bytes, Change]] = {}
        self._rows: dict[str, list[Row]] = {}

    def close(self) -> None:
        self._updates.close()

    async def next(self) -> Snapshot:
        update = await self._updates.next()
        for label, changes in update.changes.items():
            if update.reset:
                self._bags[label] = {}
            elif not changes:
                continue
            bag = self._bags[label]
            for weight, row in changes:
                key = encode(row)
                if total := weight + bag.pop(key, Change(0, row)).weight:
                    bag[key] = Change(total, row)
            self._rows[label] = [row for weight, row in bag.values() for _ in range(weight)]
        return Snapshot(update.tick, dict(self._rows), update.warning)
