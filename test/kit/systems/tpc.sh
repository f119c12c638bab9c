#!/usr/bin/env bash
# DuckDB from PyPI, with the extensions that contain the queries and data generators of TPC-H and TPC-DS. There is no server; use "install".
. "$(dirname "$0")/service.sh"

DUCKDB=1.5.5
environment=$cache/$system/$DUCKDB

install() {
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q "duckdb==$DUCKDB" duckdb-extension-{tpch,tpcds}=="$DUCKDB"
    touch "$environment/.done"
}

programs() { echo "TPC_PYTHON=$environment/bin/python"; }

service "$@"
