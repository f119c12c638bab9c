#!/usr/bin/env bash
# confluent-kafka, the Python client on librdkafka, from PyPI. There is no server; use "install".
. "$(dirname "$0")/service.sh"

VERSION=2.16.2
environment=$cache/$system/$VERSION

install() {
    debian python3-venv
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q "confluent-kafka==$VERSION"
    touch "$environment/.done"
}

programs() { echo "CONFLUENT_PYTHON=$environment/bin/python"; }

service "$@"
