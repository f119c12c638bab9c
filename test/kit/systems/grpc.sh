#!/usr/bin/env bash
# gRPC and its code generator for Python, and the tools that check Python programs, from PyPI. There is no server; use "install".
. "$(dirname "$0")/service.sh"

environment=$cache/$system/$(cksum < "$0" | cut -d' ' -f1)

install() {
    debian python3-venv
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q grpcio-tools googleapis-common-protos ruff==0.17.9 mypy==2.5.0
    touch "$environment/.done"
}

programs() { echo "GRPC_BIN=$environment/bin"; }

service "$@"
