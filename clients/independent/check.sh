#!/usr/bin/env bash
# needs: cargo
# Runs a third-party client against the daemon, over the Unix socket and over TLS.
set -euo pipefail
cd "$(dirname "$0")"
export WEIR_BIN="${WEIR_BIN:-$PWD/../../bin/weir}"
# Reuse the dependencies already compiled for our Rust client.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/../rust/target}"
RUSTFLAGS="-D warnings" CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 cargo build --quiet
program=$CARGO_TARGET_DIR/debug/weir-independent
dir=$(mktemp -d)
"$WEIR_BIN" run --data-dir "$dir/data" --sink discard --admin "" --log-level error &
daemon=$!
trap 'kill $daemon; wait; rm -rf "$dir"' EXIT
"$WEIR_BIN" health --socket "$dir/data/weir.sock" --wait 60s >/dev/null
WEIR_SOCKET="$dir/data/weir.sock" "$program"
echo "independent client, Unix socket: ok"
../tls.sh "$program"
