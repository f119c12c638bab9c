#!/usr/bin/env bash
# Programs that write logs and send telemetry, from Debian and PyPI: logrotate, rsyslog, systemd's journal tools, Prometheus and the OpenTelemetry SDK.
# There is no server; use "install".
. "$(dirname "$0")/service.sh"

OPENTELEMETRY=1.45.1
environment=$cache/$system/$OPENTELEMETRY

install() {
    debian logrotate rsyslog rsyslog-elasticsearch rsyslog-openssl systemd-journal-remote prometheus
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q opentelemetry-{sdk,exporter-otlp-proto-http,exporter-otlp-proto-grpc}=="$OPENTELEMETRY"
    touch "$environment/.done"
}

programs() { echo "OTEL_PYTHON=$environment/bin/python"; }

service "$@"
