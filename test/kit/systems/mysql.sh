#!/usr/bin/env bash
# MySQL from conda-forge, with the default settings of its binary log. Root's password is "root". OPTIONS adds options for mysqld.
. "$(dirname "$0")/service.sh"

VERSION=${VERSION:-8.4}
prefix=$cache/mysql-$VERSION

# Initializing a data directory takes much longer than starting the server, so every server starts from a copy of one.
install() {
    conda "mysql-$VERSION" "mysql-server=$VERSION"
    [ -d "$prefix/template" ] && return
    rm -rf "$prefix/template.new"
    "$prefix/bin/mysqld" --no-defaults --user="$(id -un)" --initialize-insecure --datadir="$prefix/template.new" --innodb-redo-log-capacity=16M
    rm "$prefix/template.new/auto.cnf" # holds the server's UUID
    mv "$prefix/template.new" "$prefix/template"
}

start() {
    local sql
    sql=$(port "${PORT:-}")
    [ -d "$dir/data" ] || cp -r "$prefix/template" "$dir/data"
    printf '%s\n' 'SET sql_log_bin = 0;' "CREATE USER IF NOT EXISTS root@'127.0.0.1' IDENTIFIED BY 'root';" \
        "GRANT ALL ON *.* TO root@'127.0.0.1' WITH GRANT OPTION;" 'CREATE DATABASE IF NOT EXISTS test;' > "$dir/init.sql"
    run "$prefix/bin/mysqld" --no-defaults --user="$(id -un)" --datadir="$dir/data" --port="$sql" --bind-address=127.0.0.1 --socket="$dir/socket" \
        --pid-file="$dir/pid" --tmpdir="$dir" --mysqlx=OFF --skip-name-resolve --init-file="$dir/init.sql" --performance-schema=OFF --innodb-buffer-pool-size=64M \
        --innodb-redo-log-capacity=16M --port-open-timeout=30 ${OPTIONS:-}
    await logged 'ready for connections'
    url MYSQL_URL "mysql://root:root@127.0.0.1:$sql/test"
}

service "$@"
