"""ClickHouse's side of the benchmark of the defaults (../../defaults_peers.go).

Usage: load.py FILE DIRECTORY

Reads a dataset's description from standard input. Loads the web logs of FILE into a table with one materialized view,
twice, and prints the CPU seconds of the second time, including any merges.
"""

import json
import sys
import time

from chdb import session
from measure import CLICKHOUSE_TYPES


def main() -> None:
    dataset, db = json.load(sys.stdin), session.Session(sys.argv[2])
    columns = ", ".join(f"{column} {CLICKHOUSE_TYPES[kind]}" for column, kind in dataset["Columns"])
    seconds = 0.0
    for name in ("warm_up", "measured"):
        db.query(f"CREATE DATABASE {name}")
        db.query(f"USE {name}")
        db.query(f"CREATE TABLE logs ({columns}) ENGINE = MergeTree ORDER BY {dataset['Order']}")
        db.query(
            "CREATE MATERIALIZED VIEW v ENGINE = SummingMergeTree ORDER BY (host, status) AS "
            "SELECT host, status, count() AS n, sum(bytes) AS total FROM logs GROUP BY host, status"
        )
        begin = time.process_time()
        db.query(f"INSERT INTO logs FROM INFILE '{sys.argv[1]}' FORMAT JSONEachRow")
        while int(db.query("SELECT count() FROM system.merges", "CSV").bytes()) > 0:
            time.sleep(0.2)
        seconds = time.process_time() - begin
    print(seconds)


main()
