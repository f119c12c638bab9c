"""Reads and writes the shop with ADBC."""

from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import pyarrow as pa
from adbc_driver_postgresql import dbapi
from steps import RELATIONS, URL, step

connection = dbapi.connect(URL, autocommit=True)


def query(show, text, *parameters):
    with connection.cursor() as cursor:
        cursor.execute(text, parameters or None)
        table = cursor.fetch_arrow_table()
    for field, column in zip(table.schema, table.columns):
        show(field.name, field.type, column.to_pylist())


for name in RELATIONS:
    with step(name) as show:
        query(show, f"SELECT * FROM {name} ORDER BY 1")
    with step(f"schema of {name}") as show:
        for field in connection.adbc_get_table_schema(name):
            show(field.name, field.type)

with step("parameters") as show:
    query(show, "SELECT id FROM items WHERE name = $1 AND id < $2 AND since = $3 AND active = $4 AND ratio < $5", "tea", 5, date(2025, 1, 31), True, 0.5)

moment = datetime(2025, 1, 2, 3, 4, 5, 6, UTC)
frame = pa.table({
    "id": pa.array([1, 2], pa.int32()), "Small": pa.array([1, None], pa.int16()), "text": ["é", None], "long text": pa.array(["", "x"], pa.large_string()),
    "kind": pa.array(["a", "a"]).dictionary_encode(), "real": pa.array([0.5, None], pa.float32()), "double": [float("inf"), 1e-300], "flag": [True, None],
    "bytes": [b"\0", b""], "money": [Decimal("-12.50"), Decimal("0.00")], "day": [moment.date(), None], "at": [moment, None], "clock": [time(1, 2), None],
    "local": [moment.replace(tzinfo=None), None], "span": [timedelta(hours=30), None], "numbers": [[1, None], []], "words": [["a"], None],
})
for mode in ["create_append", "append", "replace"]:
    with step(mode) as show, connection.cursor() as cursor:
        show(cursor.adbc_ingest("frame", frame, mode=mode, db_schema_name="depot"))
        query(show, "SELECT * FROM depot.frame ORDER BY 1")

with step("temporary") as show, connection.cursor() as cursor:
    cursor.adbc_ingest("scratch", frame, temporary=True)
    query(show, "SELECT count(*) FROM scratch")

with step("transaction") as show, dbapi.connect(URL) as other, other.cursor() as cursor:
    cursor.adbc_ingest("pairs", frame.select(["id", "text"]), mode="replace")
    cursor.executemany("INSERT INTO pairs VALUES ($1, $2)", [(3, "c"), (4, None)])
    other.commit()
    cursor.execute("DELETE FROM pairs")
    other.rollback()
    query(show, "SELECT * FROM pairs ORDER BY 1")

with step("objects") as show:
    for catalog in connection.adbc_get_objects(db_schema_filter="public").read_all().to_pylist():
        for schema in catalog["catalog_db_schemas"]:
            for table in sorted(schema["db_schema_tables"], key=lambda t: t["table_name"]):
                show(table["table_name"], table["table_type"], [c["column_name"] for c in table["table_columns"]])
                if table["table_name"] == "items":
                    show(sorted((c["constraint_name"], c["constraint_column_names"]) for c in table["table_constraints"] if c["constraint_type"] != "CHECK"))
connection.close()
