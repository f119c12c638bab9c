"""Sends the same rows as data frames of each library, and compares them with SQL's literals."""

import asyncio
import sys
from datetime import date
from decimal import Decimal

import pandas
import polars
import pyarrow
from millrace import AsyncClient, Client, Sent

db = Client(sys.argv[1])

COLUMNS = "(id BIGINT, name TEXT, price NUMERIC, at TIMESTAMPTZ, day DATE, took INTERVAL, x FLOAT8, ok BOOL, ids BIGINT[], data BYTEA)"
db.execute("CREATE STREAM literals " + COLUMNS)
db.execute(r"""INSERT INTO literals VALUES
    (4611686018427387905, 'NaN', 12345678901234567890.10, '2026-10-25 00:30:00.000001Z', '2026-01-02', '1 day 2 hours', 0.1, true, '{1,NULL}', '\x00ff'),
    (2, E'"é\n', -0.01, '2026-10-25 01:30:00Z', '1969-12-31', '0.5 seconds', '-Infinity', false, '{}', ''),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)""")
frame = pandas.DataFrame({
    "id": [2**62 + 1, 2, 3],
    "name": pandas.Categorical(["NaN", '"é\n', None]),
    "price": [Decimal("12345678901234567890.10"), Decimal("-0.01"), None],
    # Both are 02:30 on the clock, before and after the end of daylight saving time.
    "at": pandas.to_datetime(["2026-10-25 00:30:00.000001Z", "2026-10-25 01:30:00.0Z", None]).tz_convert("Europe/Berlin"),
    "day": pandas.to_datetime(["2026-01-02", "1969-12-31", None]),
    "took": pandas.to_timedelta(["26h", "500ms", None]),
    "x": [0.1, float("-inf"), None],
    "ok": pandas.array([True, False, None]),
    "ids": [[1, None], [], None],
    "data": [b"\0\xff", b"", None],
})
table = pyarrow.Table.from_pandas(frame)
kinds = frame, frame.set_index("id"), table.to_pandas(types_mapper=pandas.ArrowDtype), polars.from_arrow(table), table, table.to_batches()[0], table.to_reader(2), table.to_struct_array()
for i, records in enumerate(kinds):
    db.execute(f"CREATE STREAM frame{i} {COLUMNS}")
    assert db.send(f"frame{i}", records) == Sent(3, 0), i
    assert db.query(f"SELECT * FROM frame{i} ORDER BY id").rows == db.query("SELECT * FROM literals ORDER BY id").rows, i
assert db.send("frame0", frame[:0]) == Sent(0, 0)

# Maps become objects at any depth, and lists of pairs stay arrays.
counts = pyarrow.map_(pyarrow.string(), pyarrow.int64())
maps = pyarrow.table({
    "plain": pyarrow.array([[("a", 1)], [], None], counts),
    "nested": pyarrow.array([[{"m": [("b", 2)], "pairs": [["c", "d"]]}], None, []], pyarrow.list_(pyarrow.struct({"m": counts, "pairs": pyarrow.list_(pyarrow.list_(pyarrow.string()))}))),
    "dated": pyarrow.array([[(date(2026, 1, 2), [("e", None)])], None, None], pyarrow.map_(pyarrow.date32(), counts)),
})
for i, records in enumerate((maps, maps.to_reader(2), maps.to_struct_array(), maps.to_pandas(types_mapper=pandas.ArrowDtype))):
    db.execute(f"CREATE STREAM maps{i} (plain JSONB, nested JSONB, dated JSONB) WITH (partitions = 1)")
    db.send(f"maps{i}", records)
    assert [list(row.values()) for row in db.query(f"SELECT * FROM maps{i} ORDER BY _offset")] == [
        [{"a": 1}, [{"m": {"b": 2}, "pairs": [["c", "d"]]}], {"2026-01-02": {"e": None}}], [{}, None, None], [None, [], None],
    ], i
try:
    db.send("maps0", pyarrow.table({"plain": pyarrow.array([[("a", 1), ("a", 2)]], counts)}))
    raise AssertionError("a value of a duplicate key was dropped")
except ValueError as error:
    assert "duplicate key" in str(error), error

totals = db.query("SELECT sum(id) AS total FROM literals WHERE id < 4 GROUP BY name")
assert totals.to_pandas(coerce_float=True).describe()["total"]["mean"] == 2.5 and isinstance(totals.to_pandas()["total"][0], Decimal)


def count(stream):
    return db.query(f"SELECT count(*) FROM {stream}").rows[0]["count"]


# These rows exceed the limit of one request, and all their batches are equal. A repetition with the key stores nothing.
db.execute("CREATE STREAM ones (n INT)")
ones = polars.DataFrame({"n": [1] * 250_001})
assert db.send("ones", ones, key="k") == asyncio.run(AsyncClient(sys.argv[1]).send("ones", ones, key="k")) == Sent(250_001, 0)
assert count("ones") == 250_001

# A wide frame is divided by its bytes.
db.execute("CREATE STREAM wide (text TEXT)")
assert db.send("wide", pandas.DataFrame({"text": ["x" * 4096] * 9000})) == Sent(9000, 0)

# A frame that fits into one request is stored whole or not at all. A larger one reports what was stored.
db.execute("CREATE STREAM partly (n INT)")
for rows, stored in (249_999, 0), (251_000, 250_000):
    try:
        db.send("partly", pandas.DataFrame({"n": [1] * rows + [object()]}))
        raise AssertionError("an object was sent")
    except TypeError as error:
        assert "column 'n'" in str(error) and (not stored or f"first {stored} rows" in error.__notes__[0]), error
    assert count("partly") == stored
