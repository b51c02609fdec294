#!/usr/bin/env bash
# Runs the Windows builds under Wine: weida's named-pipe transport, the library on top of it and its command, and then
# weir's libraries and clients. UDP is skipped because Go cannot listen on it under Wine 8.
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
	echo "skipping the tests for Windows: missing ${missing[*]}"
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

# Wine's services inherit the output of the program that starts them, and go test would wait until they close it.
wineserver -w
wineserver -p </dev/null >/dev/null 2>&1
trap 'wineserver -k' EXIT
wineboot </dev/null >/dev/null 2>&1

# Prints an expression for the tests whose code matches PATTERN, so that their names do not matter.
tests_with() { # PATTERN FILE...
	awk -v pattern="$1" '/^func / { name = $2; sub(/\(.*/, "", name) } name ~ /^Test/ && $0 ~ pattern { print name }' \
		"${@:2}" | sort -u | paste -sd '|' - | grep . || { echo "no test in ${*:2} matches $1" >&2; return 1; }
}

export GOOS=windows GOARCH=amd64 CGO_ENABLED=0 WEIDA_BINARY=$PWD/bin/weida.exe
go build -ldflags=-w -o "$WEIDA_BINARY" ./cmd/weida
test=(go test -vet=off -exec wine -count=1 -timeout 5m)
"${test[@]}" ./weida/internal/localtransport
tests=$(tests_with . weida/internal/identity/*_windows_test.go)
"${test[@]}" -run "^($tests)\$" ./weida/internal/identity
# These tests use the inter-process carrier.
tests=$(tests_with 'overEach[(]t|= overSystem$' weida/*_test.go)
"${test[@]}" -run "^($tests)\$/^weida.pipe\$" ./weida
tests=$(tests_with 'listenAddrs[(]t[)]' cmd/weida/e2e/commands/*_test.go)
"${test[@]}" -run "^($tests)\$/^pipe\$" ./cmd/weida/e2e/commands

# internal/test/wine explains the flags. Each file operation is a round trip to Wine's server, hence the timeout.
test+=(-tags wine -ldflags=-checklinkname=0 -timeout 30m)
# These cases must notice that an open file was deleted. Wine 8 keeps its name, and does not report the deletion.
skip='^TestDirSuite/^links$|^TestALossInTheQueue/^a_removed_file$|^TestARemovedQueueDirectory'
# These simulate many hours, which takes Wine minutes, and they need nothing that is particular to Windows.
skip+='|^TestDeadlyRecordsDoNotKeep|^TestKillsDuringAnOutage'
"${test[@]}" -skip "$skip" ./wab/vfs ./internal/system/{durabledir,ownership} ./clients/go ./spool/...

export WINDOWS_APP=$PWD/bin/_test/app.exe
go build -ldflags=-w -o "$WINDOWS_APP" ./cmd/weir/e2e/windows/app
unset GOOS GOARCH
go test -vet=off -count=1 -v -tags wine ./cmd/weir/e2e/windows

go build -ldflags=-w -o bin/_test/weir ./cmd/weir
WEIR_BIN=$PWD/bin/_test/weir clients/wine.sh
