#!/usr/bin/env bash
# The tools that build and check the Python and TypeScript clients, from PyPI and npm. There is no server; use "install".
. "$(dirname "$0")/service.sh"

manifest=$here/../../../sdk/typescript/package.json
environment=$cache/$system/$(cat "$0" "$manifest" | cksum | cut -d' ' -f1)

PATH=$cache/nodejs-26/bin:$PATH

install() {
    debian python3-venv
    [[ $(command -v npm && node --version) =~ v(2[6-9]|[3-9][0-9])\. ]] || conda nodejs-26 nodejs=26 # Debian's is too old
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q ruff==0.17.9 mypy==2.5.0 'flit_core==4.*' 'pandas==3.*' 'pyarrow==27.*' 'polars==2.*' 'fastapi==0.171.*' 'uvicorn==0.59.*'
    cp "$manifest" "$environment"
    npm install --prefix "$environment" --cache "$environment/npm-cache" --save-dev --ignore-scripts --no-audit --no-fund --no-update-notifier esbuild@0.28.2 react@19.3.1 react-dom@19.3.1
    touch "$environment/.done"
}

programs() {
    echo "SDK_TOOLS=$environment"
    echo "SDK_PATH=$environment/bin:$environment/node_modules/.bin:$cache/nodejs-26/bin"
}

service "$@"
