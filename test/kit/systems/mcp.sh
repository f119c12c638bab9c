#!/usr/bin/env bash
# The MCP server postgres-mcp, from PyPI, with the Python that it needs from conda-forge. There is no server to start; use "install".
. "$(dirname "$0")/service.sh"

VERSION=0.3.0
environment=$cache/$system/$VERSION

install() {
    conda "$system/$VERSION" python=3.12 pip
    [ -e "$environment/.installed" ] && return
    # The server pins a release of pglast that not every package index has, and does not say that it needs the first major version of the MCP SDK.
    local pip=("$environment/bin/python" -m pip install -q --no-compile)
    "${pip[@]}" "pglast==7.*" "mcp[cli]<2" "psycopg[binary]" psycopg-pool attrs humanize instructor
    "${pip[@]}" --no-deps "postgres-mcp==$VERSION"
    touch "$environment/.installed"
}

programs() { echo "POSTGRES_MCP=$environment/bin/postgres-mcp"; }

service "$@"
