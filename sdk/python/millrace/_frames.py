"""Data frames as batches of JSON Lines. The libraries are optional, so this module imports none of them."""

import itertools
import math
import sys
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Protocol

from ._values import encode

# These are the node's limits for a request, so that a frame is stored in one transaction whenever that is possible.
_BATCH_BYTES, _BATCH_ROWS = 32 << 20, 250_000
_SLICE_ROWS = 1000  # that exist as Python's objects at a time

_Slice = Sequence[Sequence[object]]
"""The values of each column in some rows."""


class Frame(Protocol):
    """A data frame of pandas or polars, or a table or record batch of Arrow."""

    @property
    def columns(self) -> Any: ...


class Batch(NamedTuple):
    body: bytes
    last: bool


def batches_of(frame: Any) -> Iterator[Batch] | None:
    """Returns the requests for a data frame, or None for any other object."""
    if _is(frame, "pandas", "DataFrame"):
        if named := [name for name in frame.index.names if name is not None and name not in frame.columns]:
            frame = frame.reset_index(named)
        # Only pandas uses NaN for a missing value. The others have nulls, and their NaN is treated like that of a record.
        slices = ([_pandas_values(c) for _, c in part.items()] for part in _parts(frame.iloc, len(frame)))
        return _batches(list(frame.columns), slices, None)
    if _is(frame, "polars", "DataFrame"):
        return _batches(frame.columns, ([c.to_list() for c in part] for part in _parts(frame, len(frame))), math.nan)
    if _is(frame, "pyarrow", "RecordBatchReader"):
        return _batches(frame.schema.names, (columns for batch in frame for columns in _arrow_slices(batch)), math.nan)
    if _is(frame, "pyarrow", "Table") or _is(frame, "pyarrow", "RecordBatch"):
        return _batches(frame.schema.names, _arrow_slices(frame), math.nan)
    return None


def _is(value: object, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def _parts(rows: Any, count: int) -> Iterator[Any]:
    return (rows[start : start + _SLICE_ROWS] for start in range(0, count, _SLICE_ROWS))


def arrow_values(array: Any) -> list[Any]:
    """Returns the values of an Arrow array. A map at any depth becomes a dict, where pyarrow's default is a list of pairs."""
    if not _has_map(getattr(array, "type", None)):
        return list(array.to_pylist())
    if int(sys.modules["pyarrow"].__version__.split(".")[0]) < 20:
        raise TypeError("sending an Arrow map needs pyarrow 20 or later")
    try:
        return list(array.to_pylist(maps_as_pydicts="strict"))
    except KeyError as cause:
        raise ValueError(f"a JSON object cannot hold a map with a duplicate key: {cause}") from None


def _has_map(kind: Any) -> bool:
    if inner := getattr(kind, "storage_type", None) or getattr(kind, "value_type", None):
        return _has_map(inner)
    return _is(kind, "pyarrow", "MapType") or any(_has_map(kind.field(i).type) for i in range(getattr(kind, "num_fields", 0)))


def _pandas_values(series: Any) -> list[Any]:
    if _has_map(getattr(series.dtype, "pyarrow_dtype", None)):
        return arrow_values(sys.modules["pyarrow"].array(series))
    return list(series.tolist())


def _arrow_slices(table: Any) -> Iterator[_Slice]:
    return ([arrow_values(column) for column in part.columns] for part in _parts(table, len(table)))


def _batches(names: list[object], slices: Iterator[_Slice], nan: object) -> Iterator[Batch]:
    if len(set(names)) < len(names):
        raise ValueError("the data frame has several columns with the same name")
    lines: list[bytes] = []
    size = 0
    for columns in slices:
        for members in zip(*map(_members, names, columns, itertools.repeat(nan))):
            line = b"{%b}" % b",".join(members)
            if lines and (size + len(line) > _BATCH_BYTES or len(lines) == _BATCH_ROWS):
                yield Batch(b"\n".join(lines), False)
                lines, size = [], 0
            lines.append(line)
            size += len(line) + 1
    if lines:
        yield Batch(b"\n".join(lines), True)


def _members(name: object, values: Sequence[object], nan: object) -> list[bytes]:
    try:
        if isinstance(name, tuple):
            raise TypeError("the data frame's columns have several levels; flatten them")
        prefix = encode(str(name)) + b":"
        return [prefix + _encode(value, nan) for value in values]
    except TypeError as cause:
        raise TypeError(f"column {name!r}: {cause}") from None


def _encode(value: object, nan: object) -> bytes:
    if type(value) is int or (type(value) is float and math.isfinite(value)):  # several times as fast as the general case
        return repr(value).encode()
    return encode(value, nan)
