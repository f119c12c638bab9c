#!/usr/bin/env bash
# DuckDB and PyIceberg from PyPI, which read the files and tables that sinks write. There is no server; use "install".
. "$(dirname "$0")/service.sh"

DUCKDB=1.5.5
environment=$cache/$system/$DUCKDB

install() {
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q 'pyiceberg[pyarrow]==0.12.0' "duckdb==$DUCKDB" duckdb-extension-{avro,httpfs,iceberg}=="$DUCKDB"
    touch "$environment/.done"
}

programs() { echo "LAKE_PYTHON=$environment/bin/python"; }

service "$@"
