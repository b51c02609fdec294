#!/usr/bin/env bash
# foreign.sh COMMAND...: checks that COMMAND, which connects to WEIR_SOCKET, rejects a daemon run by
# another user unless the socket's directory or WEIR_DAEMON_UID establishes trust (docs/spec/wire.md,
# "Who listens"). Needs root and setpriv.
set -euo pipefail
if [ "$(id -u)" != 0 ] || ! command -v setpriv >/dev/null; then
	echo "skipped: listener check (needs root and setpriv)" >&2
	[ "${CI:-}" != true ]
	exit
fi
stranger=54321
untrusted=$(mktemp -d)
service=$(mktemp -d /run/weir-test-XXXXXX)
daemons=()
clean() {
	[ ${#daemons[@]} = 0 ] || kill "${daemons[@]}"
	wait
	rm -rf "$untrusted" "$service"
}
trap clean EXIT
for dir in "$untrusted" "$service"; do
	chown "$stranger" "$dir"
	chmod 755 "$dir"
	cp "$WEIR_BIN" "$dir/weir"
	setpriv --reuid="$stranger" --regid="$stranger" --clear-groups \
		"$dir/weir" run --data-dir "$dir/data" --socket "$dir/s" --admin "" 2>"$dir/log" &
	daemons+=($!)
	until [ -S "$dir/s" ]; do
		kill -0 $! || { cat "$dir/log" >&2; exit 1; }
		sleep 0.05
	done
done
if WEIR_SOCKET=$untrusted/s "$@" 2>"$untrusted/error"; then
	echo "listener check: the client accepted an untrusted socket" >&2
	exit 1
fi
grep -q WEIR_DAEMON_UID "$untrusted/error" || { cat "$untrusted/error" >&2; exit 1; }
WEIR_DAEMON_UID=$stranger WEIR_SOCKET=$untrusted/s "$@"
WEIR_SOCKET=$service/s "$@"
echo "listener check: ok"
"$(dirname "$0")/../.ci/passed" clients/foreign.sh
