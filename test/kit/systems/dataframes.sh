#!/usr/bin/env bash
# The ADBC driver for PostgreSQL, and DuckDB with its postgres extension, from PyPI. There is no server; use "install".
. "$(dirname "$0")/service.sh"

DUCKDB=1.5.5
environment=$cache/$system/$DUCKDB

install() {
    debian python3-venv
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q 'adbc-driver-postgresql==1.*' pyarrow pytz duckdb{,-extension-postgres-scanner}=="$DUCKDB"
    touch "$environment/.done"
}

programs() { echo "DATAFRAME_PYTHON=$environment/bin/python"; }

service "$@"
