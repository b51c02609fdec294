#!/usr/bin/env bash
# needs: gcc g++ cmake pkg-config python3
# Builds and tests the C client: unit tests and fuzzing (with sanitizers, and with and without
# zlib), conformance vectors, and daemon kills.
set -euo pipefail
cd "$(dirname "$0")"
export WEIR_BIN="${WEIR_BIN:-$PWD/../../bin/weir}"
if [ -n "${WEIR_CONFORMANCE:-}" ]; then
	conformance=("$WEIR_CONFORMANCE")
else
	conformance=(go run ../../conformance/cmd/conformance)
fi
build=$(mktemp -d)
trap 'rm -rf "$build"' EXIT
# The library is C23, but the programs that include its header need not be.
gcc -std=c99 -Wall -Wextra -Wpedantic -Werror -fsyntax-only weir.h
g++ -std=c++11 -Wall -Wextra -Wpedantic -Werror -fsyntax-only weir.h
cmake -S . -B "$build/sanitized" -DWEIR_SANITIZE=ON -DWEIR_USE_ZLIB=OFF >/dev/null
cmake --build "$build/sanitized" -- -s
ctest --test-dir "$build/sanitized" --output-on-failure
cmake -S . -B "$build/release" -DBUILD_SHARED_LIBS=ON >/dev/null
cmake --build "$build/release" -- -s
ctest --test-dir "$build/release" --output-on-failure
# A program finds the installed package.
cmake --install "$build/release" --prefix "$build/prefix" >/dev/null
cmake -S tests/package -B "$build/user" -DCMAKE_PREFIX_PATH="$build/prefix" >/dev/null
cmake --build "$build/user" -- -s
# So does pkg-config, with the static library of the README's commands.
cmake -S . -B "$build/static" -DBUILD_TESTING=OFF -DCMAKE_INSTALL_LIBDIR=lib >/dev/null
cmake --build "$build/static" -- -s
cmake --install "$build/static" --prefix "$build/static-prefix" >/dev/null
read -ra flags < <(PKG_CONFIG_PATH="$build/static-prefix/lib/pkgconfig" pkg-config --cflags --libs weir)
gcc -D_GNU_SOURCE -o "$build/static/health" tests/health.c "${flags[@]}"
echo "conformance vectors, C:"
"${conformance[@]}" run -strict -- "$build/sanitized/codec_lines"
"${conformance[@]}" run -strict -- "$build/release/codec_lines"
python3 tests/live.py "$build/release/live"
"${conformance[@]}" client -- "$build/sanitized/driver"
../foreign.sh "$build/user/health"
gcc -o "$build/static/ssl_ctx" tests/ssl_ctx.c "${flags[@]}"
ARGUMENTS=1 ../tls.sh "$build/static/ssl_ctx"
# The second run keeps many frames in flight.
../tls.sh "$build/sanitized/health"
../tls.sh sh -c '"$0/health" && [ "$("$0/live" "$WEIR_SOCKET" ledger 20000 | wc -l)" -ge 20000 ]' "$build/sanitized"
