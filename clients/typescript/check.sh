#!/usr/bin/env bash
# needs: node npm
# Tests the TypeScript client: conformance vectors, a misbehaving server, and daemon kills.
set -euo pipefail
cd "$(dirname "$0")"
export WEIR_BIN="${WEIR_BIN:-$PWD/../../bin/weir}"

npm ci --silent --ignore-scripts
rm -rf dist build
npm run --silent build
npx --no-install tsc -p tsconfig.test.json
if [ -n "${WEIR_CONFORMANCE:-}" ]; then
	conformance=("$WEIR_CONFORMANCE")
else
	conformance=(go run ../../conformance/cmd/conformance)
fi
echo "conformance vectors, TypeScript:"
"${conformance[@]}" run -strict -- node "$PWD/build/test/codec-lines.js"
# This fails if the pattern matches no file.
node --test build/test/*.test.js
"${conformance[@]}" client -- node build/test/driver.js
"${conformance[@]}" client -run ^log/ -- node build/test/driver.js transport
# Check that the package includes the built files.
npm pack --dry-run --json --ignore-scripts | grep -q '"dist/index.d.ts"'
../foreign.sh node --input-type=module \
	-e 'import { Client } from "weir-client"; const c = new Client(); await c.health(); await c.close()'
ARGUMENTS=1 ../tls.sh node build/test/health.js
