#!/usr/bin/env bash
# Runs the Windows build of weida under Wine: the named-pipe transport, the library on top of it, and
# the command. UDP is skipped because Go cannot listen on it under Wine 8.
# needs: wine x86_64-w64-mingw32-gcc (Debian: wine gcc-mingw-w64-x86-64)
set -euo pipefail
cd "$(dirname "$0")/../.."
missing=()
for tool in wine x86_64-w64-mingw32-gcc; do
	command -v "$tool" >/dev/null || missing+=("$tool")
done
if [ ${#missing[@]} -gt 0 ]; then
	if [ "${CI:-}" = true ]; then
		echo "missing: ${missing[*]}" >&2
		exit 1
	fi
	echo "skipping the Windows named-pipe tests of weida: missing ${missing[*]}"
	exit 0
fi

# Suppress Wine's debug output and its prompts to download .NET and a browser.
export WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml='
export WINEPREFIX="${XDG_CACHE_HOME:-$HOME/.cache}/weir/wine"
stub=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
if [ ! -e "$stub" ] || [ "$stub" -ot weida/wine/bcryptprimitives.c ]; then
	rm -rf "$WINEPREFIX"
	mkdir -p "$WINEPREFIX"
	wineboot -i
	x86_64-w64-mingw32-gcc -shared -O2 -o "$stub" weida/wine/bcryptprimitives.c -ladvapi32
fi

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
export GOOS=windows GOARCH=amd64 CGO_ENABLED=0
go build -ldflags=-w -o "$dir/weida.exe" ./cmd/weida
# Select the library tests that use the inter-process carrier.
tests=$(awk '/^func Test/ { name = $2; sub(/\(.*/, "", name) } /overEach\(t|= overSystem$/ { print name }' weida/*_test.go |
	sort -u | paste -sd '|')
go test -exec wine -count=1 -timeout 5m ./weida/transport/localtransport
go test -exec wine -count=1 -timeout 5m -run OnWindows ./weida/identity
go test -exec wine -count=1 -timeout 5m -run "^($tests)\$/^weida.pipe\$" ./weida
WEIDA_BINARY=$dir/weida.exe go test -exec wine -count=1 -timeout 5m \
	-run '^(TestOrderAndCount|TestPublishing|TestUnknownPath)$/^pipe$' ./cmd/weida
