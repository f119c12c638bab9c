"""The peers' side of the history benchmark (../../history.go).

Usage: measure.py ClickHouse|DuckDB FILE DIRECTORY

Reads a dataset's description from standard input, loads the JSON lines of FILE into a database in DIRECTORY, and
prints the database's size and each query's rows and CPU time as JSON.
"""

import csv
import io
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

Rows = list[list[str]]
Run = Callable[[str], Rows]

CLICKHOUSE_TYPES = {"TIMESTAMP": "DateTime64(3, 'UTC')", "TEXT": "String", "BIGINT": "Int64", "DOUBLE PRECISION": "Float64"}


def load_clickhouse(dataset: dict[str, Any], file: str, directory: Path) -> tuple[Run, int]:
    from chdb import session

    db = session.Session(str(directory))

    def run(sql: str) -> Rows:
        return list(csv.reader(io.StringIO(db.query(sql, "CSV").bytes().decode())))

    name = dataset["Name"]
    columns = ", ".join(f"{column} {CLICKHOUSE_TYPES[kind]}" for column, kind in dataset["Columns"])
    run("CREATE DATABASE history")
    run("USE history")
    # The caches would remember which granules a repeated query has matched.
    run("SET use_query_condition_cache = 0")
    run(f"CREATE TABLE {name} ({columns}) ENGINE = MergeTree ORDER BY {dataset['Order']}")
    run(f"INSERT INTO {name} FROM INFILE '{file}' FORMAT JSONEachRow")
    run(f"OPTIMIZE TABLE {name} FINAL")
    return run, int(run(f"SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table = '{name}'")[0][0])


def load_duckdb(dataset: dict[str, Any], file: str, directory: Path) -> tuple[Run, int]:
    import duckdb

    path = directory / "history.duckdb"
    db = duckdb.connect(str(path), config={"autoinstall_known_extensions": False})
    db.execute("SET enable_progress_bar = false")
    db.read_json(file, format="newline_delimited", columns=dict(dataset["Columns"])).create(dataset["Name"])
    db.execute("CHECKPOINT")

    def run(sql: str) -> Rows:
        return [[str(value) for value in row] for row in db.execute(sql).fetchall()]

    return run, path.stat().st_size


def measure(run: Run, sql: str) -> dict[str, Any]:
    rows = run(sql)
    begin, repeats = time.process_time(), 0
    while time.process_time() - begin < 1:
        run(sql)
        repeats += 1
    return {"Rows": rows, "CPU": (time.process_time() - begin) / repeats}


def main() -> None:
    system, file, directory = sys.argv[1], sys.argv[2], Path(sys.argv[3])
    dataset = json.load(sys.stdin)
    directory.mkdir()
    run, size = {"ClickHouse": load_clickhouse, "DuckDB": load_duckdb}[system](dataset, file, directory)
    json.dump({"Bytes": size, "Queries": [measure(run, query["Text"]) for query in dataset["Queries"]]}, sys.stdout)


if __name__ == "__main__":
    main()
