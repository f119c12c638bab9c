#!/usr/bin/env bash
# The PostGIS extension for the server of postgresql.sh, from Debian. This script only installs it.
. "$(dirname "$0")/service.sh"

install() {
    debian postgresql
    local major
    major=$(ls /usr/lib/postgresql | sort -V | tail -n 1)
    debian "postgresql-$major-postgis-3" "postgresql-$major-postgis-3-scripts"
}

service "$@"
