#!/usr/bin/env bash
# needs: node npm
# Tests the TypeScript package for weida: the vectors, and the weida command and broker. Build bin/weida
# first. cmd/weida tests it in a browser.
set -euo pipefail
cd "$(dirname "$0")"
export WEIDA_BIN="${WEIDA_BIN:-$(dirname "${WEIR_BIN:-$PWD/../../bin/weir}")/weida}"

npm ci --silent --ignore-scripts
rm -rf dist build
npm run --silent pretest
if [ -n "${WEIR_CONFORMANCE:-}" ]; then
	conformance=("$WEIR_CONFORMANCE")
else
	conformance=(go run ../../conformance/cmd/conformance)
fi
echo "weida vectors, TypeScript:"
"${conformance[@]}" run -weida -- node "$PWD/build/test/codec-lines.js"
# This fails if the pattern matches no file.
node --test build/test/*.test.js
WEIDA_BINARY="$WEIDA_BIN" go test -vet=off -count=1 -parallel 4 ${SHORT:+-short} -run '^TestConsumerBehaviour$' \
	../../cmd/weida/e2e/broker -args node "$PWD/build/test/consumer.js"
