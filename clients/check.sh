#!/usr/bin/env bash
# Builds and tests every client whose toolchain is installed, and lists the ones it skipped.
# With CI=true a missing toolchain is a failure. Each client's check.sh lists its tools in a
# "# needs: TOOL..." line. Build bin/weir first.
set -euo pipefail
cd "$(dirname "$0")"
root=$(cd .. && pwd)
export WEIR_BIN="${WEIR_BIN:-$root/bin/weir}"
if [ ! -x "$WEIR_BIN" ]; then
	echo "missing: $WEIR_BIN (run: make build)" >&2
	exit 1
fi
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
(cd "$root" && go build -o "$tmp/conformance" ./conformance/cmd/conformance)
export WEIR_CONFORMANCE="$tmp/conformance"

check() { # LANGUAGE: prints its output in one piece
	local began=$SECONDS result=passed
	"$1/check.sh" >"$tmp/$1.log" 2>&1 </dev/null || result=FAILED
	printf '== %s\n%s\n== %s %s in %d s\n' "$1" "$(cat "$tmp/$1.log")" "$1" $result $((SECONDS - began))
	[ $result = passed ]
}
export -f check
export tmp

skipped=()
languages=()
for script in */check.sh; do
	lang=${script%/check.sh}
	missing=()
	for tool in $(sed -n 's/^# needs: //p' "$script"); do
		command -v "$tool" >/dev/null || missing+=("$tool")
	done
	if [ ${#missing[@]} -gt 0 ]; then
		skipped+=("$lang (missing ${missing[*]})")
	else
		languages+=("$lang")
	fi
done
# The suites wait for much of their time.
printf '%s\n' "${languages[@]}" | xargs -n 1 -P 4 bash -c 'check "$0"'
./tls.sh sh -c '"$WEIR_CONFORMANCE" daemon -socket "$WEIR_SOCKET"'
for what in ${skipped[@]+"${skipped[@]}"}; do
	echo "skipped: $what" >&2
done
if [ "${CI:-}" = true ] && [ ${#skipped[@]} -gt 0 ]; then
	exit 1
fi
[ ${#skipped[@]} -gt 0 ] || ../.ci/passed clients/check.sh
