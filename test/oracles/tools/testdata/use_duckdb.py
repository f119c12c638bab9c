"""Reads and writes the shop with DuckDB's postgres extension."""

from pathlib import Path

import duckdb
import duckdb_extension_postgres_scanner as package
from steps import RELATIONS, URL, step

duck = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
duck.load_extension(str(next(Path(package.__path__[0]).rglob("*.duckdb_extension"))))
duck.execute(f"SET TimeZone = 'UTC'; ATTACH '{URL}' AS shop (TYPE postgres); USE shop")

for text in [
    *(f"SELECT * FROM {name} ORDER BY 1" for name in RELATIONS),
    *(f"SELECT count(*) FROM {name}" for name in RELATIONS),
    "SELECT name FROM items WHERE price > 1 AND since >= DATE '2025-01-01' AND name IN ('tea', 'x') AND size = 's' AND changed < TIMESTAMPTZ '2026-01-01'",
    "SELECT name, sum(units) FROM items JOIN sales ON item = id WHERE region > 'a' GROUP BY ALL ORDER BY ALL",
    "SELECT nr FROM sales ORDER BY day DESC, nr LIMIT 2",
    "SELECT * FROM postgres_query('shop', 'SELECT sum(units), max(item) * 2 AS twice, min(day) FROM sales')",
    "SELECT * FROM postgres_query('shop', 'SELECT spec, extras FROM items ORDER BY id')",
    "CREATE SCHEMA IF NOT EXISTS duck",
    "CREATE OR REPLACE TABLE duck.copied AS SELECT * EXCLUDE (size, sizes) FROM items",
    "SELECT * FROM duck.copied ORDER BY 1",
    """CREATE OR REPLACE TABLE duck.docs AS SELECT range AS id, '{"a": 1}'::JSON AS doc, [[1, 2], [3, 4]] AS grid FROM range(5000)""",
    "SELECT sum(id), min(doc), max(grid) FROM duck.docs",
    "CREATE TABLE IF NOT EXISTS duck.log (id INTEGER PRIMARY KEY, note VARCHAR NOT NULL DEFAULT 'none', amount DECIMAL(10, 3))",
    "INSERT INTO duck.log (id, amount) SELECT coalesce(max(id), 0) + 1, 1.5 FROM duck.log",
    "BEGIN; INSERT INTO duck.log (id) VALUES (100); ROLLBACK",
    "ALTER TABLE duck.log ADD COLUMN IF NOT EXISTS extra BIGINT",
    "CREATE INDEX IF NOT EXISTS by_note ON duck.log (note)",
    "CALL postgres_execute('shop', 'UPDATE duck.log SET amount = amount + 1')",
    "CREATE OR REPLACE VIEW duck.notes AS SELECT id, note, amount, extra FROM duck.log",
    "SELECT * FROM duck.notes ORDER BY 1",
    "INSERT INTO items SELECT * REPLACE (9 AS id, 'copy' AS name) FROM items WHERE id = 1",
    "SELECT * FROM items WHERE id = 9",
    "CALL postgres_execute('shop', 'DELETE FROM items WHERE id = 9')",
    "DROP VIEW duck.notes",
    "SELECT schema, name FROM (SHOW ALL TABLES) WHERE schema IN ('public', 'duck') ORDER BY ALL",
]:
    with step(text[:60]) as show:
        rows = duck.execute(text).fetchall()
        for i, column in enumerate(duck.description):
            show(*column[:2], [row[i] for row in rows])
