"""Conversions between Python's values and the JSON of the HTTP API."""

import datetime
import json
import math
import re
import sys
import uuid
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, TypedDict

Row = dict[str, Any]


class Column(TypedDict):
    name: str
    type: str


_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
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


def plain(value: object, nan: object = "NaN") -> object:
    """Returns a value in the types of JSON. nan replaces a float that is not a number."""
    match value:
        case float() if math.isnan(value):
            return nan
        case float() if not math.isfinite(value):
            return json.dumps(value)
        case None | str() | int() | float():
            return value
        case Mapping():
            return {key if isinstance(key, str) else plain(key): plain(member, nan) for key, member in value.items()}
        case list() | tuple():
            return [plain(element, nan) for element in value]
        case _ if (pandas := sys.modules.get("pandas")) and (value is pandas.NA or value is pandas.NaT):
            return None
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
    return plain(_from_numpy(value), nan)


def _from_numpy(value: Any) -> object:
    if numpy := sys.modules.get("numpy"):
        if value is numpy.ma.masked:
            return None
        if isinstance(value, numpy.ndarray):
            return list(value) if value.ndim else value[()]
        if isinstance(value, numpy.floating):
            return float(str(value))  # the shortest digits of a float32
        if isinstance(value, numpy.datetime64 | numpy.timedelta64) and isinstance(value.item(), int):  # datetime has no nanoseconds
            return value.astype(value.dtype.kind + "8[us]").item()
        if isinstance(value, numpy.generic) and not isinstance(value, numpy.complexfloating):
            return value.item()
    raise TypeError(f"cannot send a value of type {type(value).__name__}")


def encode_record(record: object) -> bytes:
    """Leaves NaN unquoted, because the column's type decides whether it is a missing value."""
    return encode(record, math.nan)


def encode(value: object, nan: object = "NaN") -> bytes:
    return _ENCODER.encode(plain(value, nan)).encode()
