#!/usr/bin/env bash
# needs: go
# Tests the Go client with the conformance vectors, through a real socket. make test runs its unit tests.
set -euo pipefail
cd "$(dirname "$0")"
export WEIR_BIN="${WEIR_BIN:-$PWD/../../bin/weir}"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
go build -o "$tmp/lines" ./internal/lines
echo "conformance vectors, Go client (decoding requests and encoding replies are skipped):"
if [ -n "${WEIR_CONFORMANCE:-}" ]; then
	conformance=("$WEIR_CONFORMANCE")
else
	conformance=(go run ../../conformance/cmd/conformance)
fi
"${conformance[@]}" run -- "$tmp/lines"
go build -o "$tmp/driver" ../../conformance/internal/godriver
"${conformance[@]}" client -- "$tmp/driver"
# weir push is built on this client.
../foreign.sh sh -c 'echo hello | "$WEIR_BIN" push'
EXPIRED=1 ../tls.sh sh -c 'seq 20000 | "$WEIR_BIN" push'
