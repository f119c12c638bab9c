"""Prints what SQLAlchemy's inspector finds in the database at the URL in argv[1]."""

import sys

from sqlalchemy import create_engine, inspect

found = inspect(create_engine(sys.argv[1].replace("postgres:", "postgresql+psycopg:", 1)))
for table in sorted(found.get_table_names()):
    for c in found.get_columns(table):
        print(table, c["name"], repr(c["type"]), c["nullable"], c["comment"])
    print(table, found.get_pk_constraint(table)["constrained_columns"])
    for key in found.get_foreign_keys(table):
        print(table, key["constrained_columns"], key["referred_table"], key["referred_columns"])
    for index in found.get_indexes(table):
        print(table, index["name"], index["column_names"], index["unique"])
