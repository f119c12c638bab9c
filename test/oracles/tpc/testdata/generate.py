"""Writes the tables of tpch or tpcds as CSV files, and prints their columns, the queries and DuckDB's results as JSON."""

import importlib.util
import json
import sys
import time
from pathlib import Path

import duckdb

suite, directory, scale = sys.argv[1], Path(sys.argv[2]), float(sys.argv[3])

db = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
package = importlib.util.find_spec("duckdb_extension_" + suite).submodule_search_locations[0]
db.load_extension(str(next(Path(package).rglob(suite + ".duckdb_extension"))))
db.execute("SET enable_progress_bar = false")
db.execute(f"CALL dbgen(sf = {scale})" if suite == "tpch" else f"CALL dsdgen(sf = {scale})")
# These settings select PostgreSQL's behavior where the dialects differ.
db.execute("SET default_null_order = 'nulls_last_on_asc_first_on_desc'")
db.execute("SET integer_division = true")

tables = []
for (name,) in db.execute("SHOW TABLES").fetchall():
    path = str(directory / f"{name}.csv")
    db.execute(f"COPY {name} TO '{path}' (HEADER false)")
    columns = [f"{column[0]} {column[1]}" for column in db.execute(f"DESCRIBE {name}").fetchall()]
    tables.append({"name": name, "columns": columns, "path": path})

queries = []
for number, text in db.execute(f"FROM {suite}_queries()").fetchall():
    result = db.execute(text)
    rows = [[None if value is None else str(value) for value in row] for row in result.fetchall()]
    floats = [str(column[1]) in ("DOUBLE", "FLOAT") for column in result.description]
    begin = time.process_time()
    db.execute(text).fetchall()
    seconds = time.process_time() - begin
    queries.append({"number": number, "text": text, "floats": floats, "rows": rows, "seconds": seconds})

json.dump({"tables": tables, "queries": queries}, sys.stdout)
