#!/usr/bin/env bash
# Kubernetes's API server and etcd from conda-forge, without controllers or nodes. The token "admin" may do anything, and the token "agent" belongs
# to the user of that name, who has no roles. KUBERNETES_CA is the file with the server's certificate.
. "$(dirname "$0")/service.sh"

bin=$cache/kubernetes/bin

install() {
    debian openssl
    conda kubernetes kubernetes-server=1.34 etcd
}

start() {
    local https store peer
    https=$(port "${PORT:-}") store=$(port) peer=$(port)
    [ -e "$dir/accounts.key" ] || openssl genrsa -out "$dir/accounts.key" 2048
    printf '%s\n' admin,admin,1,system:masters agent,agent,2 > "$dir/tokens.csv"
    run "$bin/etcd" --data-dir "$dir/etcd" --listen-client-urls "http://127.0.0.1:$store" --advertise-client-urls "http://127.0.0.1:$store" \
        --listen-peer-urls "http://127.0.0.1:$peer" --initial-advertise-peer-urls "http://127.0.0.1:$peer" --initial-cluster "default=http://127.0.0.1:$peer"
    run "$bin/kube-apiserver" --etcd-servers "http://127.0.0.1:$store" --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port "$https" \
        --endpoint-reconciler-type none --cert-dir "$dir/certs" --token-auth-file "$dir/tokens.csv" --authorization-mode RBAC \
        --service-account-issuer test --service-account-key-file "$dir/accounts.key" --service-account-signing-key-file "$dir/accounts.key" \
        --service-cluster-ip-range 192.0.2.0/24,2001:db8::/112 --disable-admission-plugins ServiceAccount
    await curl -fsS --cacert "$dir/certs/apiserver.crt" -H 'Authorization: Bearer admin' "https://127.0.0.1:$https/readyz"
    url KUBERNETES_URL "https://127.0.0.1:$https"
    url KUBERNETES_CA "$dir/certs/apiserver.crt"
}

service "$@"
