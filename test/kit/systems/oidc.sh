#!/usr/bin/env bash
# The OpenID provider oidc-provider from npm, configured by oidc/provider.mjs. CONSOLE is the URL of the console that logs in through it.
# It signs with a new key each time it starts.
. "$(dirname "$0")/service.sh"

VERSION=8.8.1
environment=$cache/$system/$VERSION

install() {
    command -v npm > /dev/null || debian nodejs npm
    [ -e "$environment/.done" ] && return
    mkdir -p "$environment"
    npm install --prefix "$environment" --ignore-scripts --no-audit --no-fund --no-update-notifier "oidc-provider@$VERSION"
    touch "$environment/.done"
}

start() {
    local issuer
    issuer=http://127.0.0.1:$(port "${PORT:-}")
    cp "$(dirname "$0")/oidc/provider.mjs" "$dir"
    ln -sfn "$environment/node_modules" "$dir/node_modules"
    run node "$dir/provider.mjs" "$issuer" "${CONSOLE:-http://localhost:7080}"
    await curl -fso /dev/null "$issuer/jwks"
    url OIDC_ISSUER "$issuer"
}

service "$@"
