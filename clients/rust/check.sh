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
export RUSTFLAGS="-D warnings"
cargo build --quiet --release --examples --all-features
cargo test --quiet --release --all-features -- --test-threads=1 --nocapture
echo "conformance vectors, Rust:"
"${conformance[@]}" run -strict -- target/release/examples/codec_lines
"${conformance[@]}" client -- target/release/examples/driver
"${conformance[@]}" client -run ^client/ -- target/release/examples/driver tokio
../foreign.sh target/release/examples/health
../tls.sh target/release/examples/health
