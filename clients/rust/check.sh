#!/usr/bin/env bash
# needs: cargo
# Builds and tests the Rust client: unit and doc tests, conformance vectors, and daemon kills.
set -euo pipefail
cd "$(dirname "$0")"
export WEIR_BIN="${WEIR_BIN:-$PWD/../../bin/weir}"
if [ -n "${WEIR_CONFORMANCE:-}" ]; then
	conformance=("$WEIR_CONFORMANCE")
else
	conformance=(go run ../../conformance/cmd/conformance)
fi
export RUSTFLAGS="-D warnings" CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0
cargo build --quiet --examples --all-features
cargo test --quiet --all-features -- --test-threads=1 --nocapture
echo "conformance vectors, Rust:"
"${conformance[@]}" run -strict -- target/debug/examples/codec_lines
"${conformance[@]}" client -- target/debug/examples/driver
"${conformance[@]}" client -run '^(client|push)/' -- target/debug/examples/driver tokio
../foreign.sh target/debug/examples/health
ARGUMENTS=1 ../tls.sh target/debug/examples/health
