#!/usr/bin/env bash
# Logging libraries and Elasticsearch clients for Node.js, from npm, and for Ruby, from Debian. There is no server; use "install".
. "$(dirname "$0")/service.sh"

ELASTICSEARCH=8.17
environment=$cache/$system/$ELASTICSEARCH

install() {
    debian ruby-elasticsearch
    command -v npm > /dev/null || debian nodejs npm
    [ -e "$environment/.done" ] && return
    mkdir -p "$environment"
    npm install --prefix "$environment" --ignore-scripts --no-audit --no-fund --no-update-notifier "@elastic/elasticsearch@$ELASTICSEARCH" pino@9 pino-loki@2
    touch "$environment/.done"
}

programs() { echo "NODE_PATH=$environment/node_modules"; }

service "$@"
