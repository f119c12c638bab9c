#!/usr/bin/env bash
# The release of Prometheus whose engine Millrace has, built from its Go module with discovery for Kubernetes, and Debian's node exporter. There is no server; use "install".
. "$(dirname "$0")/service.sh"

module=github.com/prometheus/prometheus
VERSION=${VERSION:-$(awk -v module=$module '$1 == module { print $2 }' "$(dirname "$0")/../../../go.mod")}
built=$cache/$system/$VERSION-kubernetes

install() {
    debian prometheus-node-exporter
    [ -e "$built/.done" ] && return
    rm -rf "$built" && mkdir -p "$built"
    (cd "$built" && go mod download "$module@$VERSION")
    cp -r --no-preserve=mode "$(go env GOMODCACHE)/$module@$VERSION" "$built/source"
    GOWORK=off GOFLAGS=-buildvcs=false go build -C "$built/source" -tags remove_all_sd,enable_kubernetes_sd -o "$built/" ./cmd/prometheus ./cmd/promtool
    rm -r "$built/source"
    touch "$built/.done"
}

programs() {
    echo "PROMETHEUS=$built/prometheus"
    echo "PROMTOOL=$built/promtool"
    echo "NODE_EXPORTER=$(command -v prometheus-node-exporter)"
}

service "$@"
