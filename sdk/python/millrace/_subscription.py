"""Subscriptions to several views, which resume after failures."""

import json
import os
from collections.abc import Generator, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import urlencode

from ._transport import Error, Stop, Transport, backoff, log, parse_error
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


def _path(views: Mapping[str, str | View]) -> str:
    query = {"_numbers": "string"}
    for label, given in views.items():
        view = View(given) if isinstance(given, str) else given
        if "." in label or label.startswith("_") or None in view.where.values():
            raise ValueError(f"view {label!r}: a label cannot have a dot or begin with an underscore, and a filter cannot be None")
        query[label] = view.name
        query |= {f"{label}.{column}": str(plain(value)) for column, value in view.where.items()}
    return "/subscribe?" + urlencode(query)


def _events(lines: Iterable[bytes]) -> Iterator[dict[bytes, bytes]]:
    """Yields the fields of each complete server-sent event."""
    fields: dict[bytes, bytes] = {}
    for line in lines:
        if line == b"\n":
            yield fields
            fields = {}
        else:
            name, _, fields[name] = line.rstrip().partition(b": ")
    raise ConnectionError("the subscription has ended")


def updates(transport: Transport, views: Mapping[str, str | View], after: int, stop: Stop) -> Generator[Update, None, None]:
    path, attempt = _path(views), 0
    columns: dict[str, list[Column]] = {}
    while not stop.requested:
        established, pid = False, os.getpid()
        try:
            with transport.request(f"{path}&_after={after}", None, {}, _SILENCE_SECONDS, stop) as response:
                for event in _events(response):
                    if event.get(b"event") == b"error":
                        raise parse_error(0, event[b"data"])
                    established, attempt, reset, after = True, 0, after == 0, int(event.get(b"id", 0))  # a reset has no id
                    if after == 0 or b"data" not in event:
                        continue
                    data = json.loads(event[b"data"])
                    known, columns = columns, data.get("columns", columns)
                    if known and known != columns and not reset:  # removals would not match the earlier rows
                        after = 0
                        break
                    decoders = {label: decoder(columns[label]) for label in views}
                    update = Update(after, reset, {label: [] for label in views}, data.get("warning"))
                    for change in data["changes"]:
                        update.changes[change["view"]].append(Change(change["weight"], decoders[change["view"]](change["row"])))
                    yield update
                    if stop.requested or pid != os.getpid():  # after a fork, the connection is the parent's
                        break
        except Error as error:
            if stop.requested:
                return
            if not error.temporary and not established:
                raise
            # An expired token only needs a new connection. After a change of policies, the visible rows may differ.
            if not error.temporary and not error.code.startswith("28"):
                after = 0
            log.warning("subscribing again: %s", error)
            stop.sleep(backoff(attempt))
            attempt += 1


def snapshots(source: Iterable[Update]) -> Generator[Snapshot, None, None]:
    bags: dict[str, dict[bytes, Change]] = {}
    rows: dict[str, list[Row]] = {}
    for update in source:
        for label, changes in update.changes.items():
            if update.reset:
                bags[label] = {}
            elif not changes:
                continue
            bag = bags[label]
            for weight, row in changes:
                key = encode(row)
                if total := weight + bag.pop(key, Change(0, row)).weight:
                    bag[key] = Change(total, row)
            rows[label] = [row for weight, row in bag.values() for _ in range(weight)]
        yield Snapshot(update.tick, dict(rows), update.warning)
