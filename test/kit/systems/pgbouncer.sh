#!/usr/bin/env bash
# PgBouncer in transaction mode with one connection to its server, which all clients therefore share. Clients need no password.
# SERVER is the connection string of that server, such as "host=127.0.0.1 port=5432 dbname=postgres user=postgres".
. "$(dirname "$0")/service.sh"

install() {
    debian pgbouncer
}

start() {
    local sql
    sql=$(port "${PORT:-}")
    cat > "$dir/pgbouncer.ini" <<END
[databases]
pooled = $SERVER
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = $sql
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 1
END
    AS=postgres
    run /usr/sbin/pgbouncer "$dir/pgbouncer.ini"
    await bash -c ": < /dev/tcp/127.0.0.1/$sql"
    url PGBOUNCER_URL "postgres://client@127.0.0.1:$sql/pooled?sslmode=disable"
}

service "$@"
