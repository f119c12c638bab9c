#!/usr/bin/env bash
# A standalone MongoDB from conda-forge, without authentication.
. "$(dirname "$0")/service.sh"

VERSION=${VERSION:-8.0}

install() { conda "mongodb-$VERSION" "mongodb=$VERSION"; }

start() {
    local mongo
    mongo=$(port "${PORT:-}")
    mkdir -p "$dir/data"
    run "$cache/mongodb-$VERSION/bin/mongod" --dbpath "$dir/data" --bind_ip 127.0.0.1 --port "$mongo" --nounixsocket --wiredTigerCacheSizeGB 0.25
    await logged 'Waiting for connections'
    url MONGODB_URL "mongodb://127.0.0.1:$mongo/"
}

service "$@"
