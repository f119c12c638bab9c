#!/bin/bash
# Builds and runs src/main.rs, which describes the arguments. Needs Rust 1.93.1 or later, and a C compiler.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
export CARGO_TARGET_DIR=${PEERS_CACHE:-${TMPDIR:-/tmp}/millrace-peers}/dbsp
cargo build --release --manifest-path "$here/Cargo.toml" >&2
exec "$CARGO_TARGET_DIR/release/star" "$@"
