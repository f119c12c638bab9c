#!/usr/bin/env bash
# PostgreSQL with wal_level=logical and otherwise default settings. The user postgres needs no password.
# VERSION=N selects a major version from conda-forge; the default is Debian's. SETTINGS adds server options, such as "-c fsync=off".
# PRIMARY=URL starts a standby of that server, which uses the replication slot "standby".
. "$(dirname "$0")/service.sh"

install() {
    debian postgresql # also provides the system user that the server runs as
    [ -z "${VERSION:-}" ] || conda "postgresql-$VERSION" "postgresql=$VERSION"
}

start() {
    local sql bin
    sql=$(port "${PORT:-}")
    bin=$(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
    [ -z "${VERSION:-}" ] || bin=$cache/postgresql-$VERSION/bin
    AS=postgres
    if [ ! -d "$dir/data" ]; then
        if [ -n "${PRIMARY:-}" ]; then
            run "$bin/pg_basebackup" -D "$dir/data" -d "$PRIMARY" --write-recovery-conf --create-slot --slot standby --checkpoint fast --no-sync
        else
            run "$bin/initdb" -D "$dir/data" -U postgres -A trust -E UTF8 --locale=C --no-sync
        fi
        wait "${processes[0]}"
        processes=()
    fi
    run "$bin/postgres" -D "$dir/data" -p "$sql" -c listen_addresses=127.0.0.1 -c unix_socket_directories= \
        -c wal_level=logical ${SETTINGS:-}
    await "$bin/pg_isready" -q -h 127.0.0.1 -p "$sql" -U postgres
    url POSTGRESQL_URL "postgres://postgres@127.0.0.1:$sql/postgres?sslmode=disable"
    url POSTGRESQL_BIN "$bin"
}

service "$@"
