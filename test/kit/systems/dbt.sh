#!/usr/bin/env bash
# dbt with its PostgreSQL adapter, from PyPI. There is no server; use "install".
. "$(dirname "$0")/service.sh"

DBT=1.11
environment=$cache/$system/$DBT

install() {
    debian python3-venv
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q "dbt-core==$DBT.*" "dbt-postgres==$DBT.*"
    touch "$environment/.done"
}

programs() { echo "DBT=$environment/bin/dbt"; }

service "$@"
