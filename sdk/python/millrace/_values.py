"""Conversions between Python's values and the JSON of the HTTP API."""

import datetime
import json
import math
import re
import uuid
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, TypedDict

Row = dict[str, Any]


class Column(TypedDict):
    name: str
    type: str


_PARSERS: dict[str, Callable[[Any], object]] = {
    "bigint": int,
    "numeric": Decimal,
    "real": float,
    "double precision": float,
    "bytea": lambda text: bytes.fromhex(text[2:]),
    "date": datetime.date.fromisoformat,
    "timestamp": datetime.datetime.fromisoformat,
    "timestamptz": datetime.datetime.fromisoformat,
    "uuid": uuid.UUID,
}


def element_type(column: Column) -> str:
    """Returns a column's type without modifiers and brackets."""
    return re.split(r"[(\[]", column["type"])[0]


def _parse(parser: Callable[[Any], object], value: object) -> object:
    if isinstance(value, list):
        return [_parse(parser, element) for element in value]
    try:
        return None if value is None else parser(value)
    except ValueError:  # a time outside datetime's range, such as infinity
        return value


def decoder(columns: list[Column]) -> Callable[[Row], Row]:
    parsers = [(c["name"], _PARSERS[element_type(c)]) for c in columns if element_type(c) in _PARSERS]
    return lambda row: row | {name: _parse(parser, row[name]) for name, parser in parsers}


def plain(value: object) -> object:
    """Returns a value in the types of JSON."""
    match value:
        case float() if not math.isfinite(value):
            return json.dumps(value)
        case None | str() | int() | float():
            return value
        case Mapping():
            return {key: plain(member) for key, member in value.items()}
        case list() | tuple():
            return [plain(element) for element in value]
        case datetime.date() | datetime.time():
            return value.isoformat()
        case datetime.timedelta():
            return f"{value.days} days {value.seconds}.{value.microseconds:06} seconds"
        case bytes() | bytearray():
            return "\\x" + value.hex()
        case Decimal():
            return f"{value:f}"
        case uuid.UUID():
            return str(value)
    raise TypeError(f"cannot send a value of type {type(value).__name__}")


def encode(value: object) -> bytes:
    return json.dumps(plain(value), ensure_ascii=False, separators=(",", ":")).encode()
