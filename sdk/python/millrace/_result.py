"""The result of a statement."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ._values import Column, Row, element_type

if TYPE_CHECKING:
    import pandas
    import pyarrow

# Inference would turn integers with NULLs into floats, and give an empty column no type.
_PANDAS = {"boolean": "boolean", "smallint": "Int16", "integer": "Int32", "bigint": "Int64"}
_ARROW = {
    "boolean": "bool",
    "smallint": "int16",
    "integer": "int32",
    "bigint": "int64",
    "real": "float32",
    "double precision": "float64",
    "text": "string",
    "character varying": "string",
    "bytea": "binary",
    "date": "date32",
    "timestamp": "timestamp[us]",
}


@dataclass(frozen=True)
class Result:
    """The rows of a statement, and its command tag, such as "UPDATE 2"."""

    columns: list[Column]
    rows: list[Row]
    tag: str

    def __iter__(self) -> Iterator[Row]:
        return iter(self.rows)

    def to_pandas(self, *, coerce_float: bool = False) -> pandas.DataFrame:
        """Returns the rows as a data frame. With coerce_float, NUMERIC becomes float64 instead of Decimal. It needs the package pandas."""
        import pandas

        def dtype(c: Column) -> str | None:
            return "float64" if coerce_float and element_type(c) == "numeric" and not c["type"].endswith("[]") else _PANDAS.get(c["type"])

        return pandas.DataFrame({c["name"]: pandas.Series(self._values(c), dtype=dtype(c)) for c in self.columns})

    def to_arrow(self) -> pyarrow.Table:
        """Returns the rows as an Arrow table, in which JSON is text. It needs the package pyarrow."""
        import pyarrow

        types, arrays = {**_ARROW, "timestamptz": pyarrow.timestamp("us", "UTC")}, {}
        for c in self.columns:
            values, kind = self._values(c), None if c["type"].endswith("[]") else types.get(element_type(c))
            if element_type(c) in ("json", "jsonb"):
                values, kind = [None if value is None else json.dumps(value) for value in values], "string"
            arrays[c["name"]] = pyarrow.array(values, kind)
        return pyarrow.table(arrays)

    def _values(self, column: Column) -> list[object]:
        return [row[column["name"]] for row in self.rows]
