#!/usr/bin/env bash
# tls.sh COMMAND...: checks that COMMAND, which connects to WEIR_SOCKET, works over TLS and fails if
# either side does not trust the other's certificate (docs/spec/wire.md, "Over the network").
# With EXPIRED=1, it must also name its own expired certificate as the cause.
# With ARGUMENTS=1, it must also pass the files in TLS_CA, TLS_CERT and TLS_KEY, if set, as arguments to its client.
set -euo pipefail
if ! command -v openssl >/dev/null; then
	echo "skipped: TLS (missing openssl)" >&2
	[ "${CI:-}" != true ]
	exit
fi
tmp=$(mktemp -d)
daemon=
clean() {
	[ -z "$daemon" ] || kill "$daemon"
	wait
	rm -rf "$tmp"
}
trap clean EXIT
new="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
for ca in ours theirs; do
	# shellcheck disable=SC2086
	openssl req -x509 $new -keyout "$tmp/$ca.key" -out "$tmp/$ca.pem" -subj "/CN=$ca" -days 2 2>/dev/null
	# shellcheck disable=SC2086
	openssl req $new -keyout "$tmp/$ca-app.key" -subj "/CN=app" 2>/dev/null |
		openssl x509 -req -CA "$tmp/$ca.pem" -CAkey "$tmp/$ca.key" -set_serial 2 -days 2 -out "$tmp/$ca-app.pem" \
			-extfile <(printf '%s\n' subjectAltName=DNS:localhost,IP:127.0.0.1 \
				extendedKeyUsage=clientAuth,serverAuth) 2>/dev/null
done
cat >"$tmp/weir.toml" <<END
[listener.tls]
listen = "127.0.0.1:0"
cert_file = "$tmp/ours-app.pem"
key_file = "$tmp/ours-app.key"
ca_file = "$tmp/ours.pem"
END
"$WEIR_BIN" run --config "$tmp/weir.toml" --data-dir "$tmp/data" --sink discard --admin "" 2>"$tmp/log" &
daemon=$!
until grep -q 'accepting pushes over TLS' "$tmp/log" && [ -S "$tmp/data/weir.sock" ]; do
	kill -0 "$daemon" || { cat "$tmp/log" >&2; exit 1; }
	sleep 0.05
done
port=$(sed -n 's/.*accepting pushes over TLS.*127\.0\.0\.1:\([0-9]*\).*/\1/p' "$tmp/log")
export WEIR_SOCKET="weir+tls://localhost:$port"
as() { # TRUSTED_CA CLIENT_CERT_CA COMMAND...
	WEIR_TLS_CA="$tmp/$1.pem" WEIR_TLS_CERT="$tmp/$2-app.pem" WEIR_TLS_KEY="$tmp/$2-app.key" "${@:3}"
}
by_argument() { # the same, and the variables say the opposite
	local opposite=ours
	[ "$1 $2" != "ours ours" ] || opposite=theirs
	TLS_CA="$tmp/$1.pem" TLS_CERT="$tmp/$2-app.pem" TLS_KEY="$tmp/$2-app.key" as $opposite $opposite "${@:3}"
}
as ours ours "$@"
WEIR_SOCKET="weir+tls://127.0.0.1:$port" as ours ours "$@"
untrusted=("as ours theirs" "as theirs ours")
if [ "${ARGUMENTS:-}" = 1 ]; then
	by_argument ours ours "$@"
	untrusted+=("by_argument ours theirs" "by_argument theirs ours")
fi
for who in "${untrusted[@]}"; do
	# shellcheck disable=SC2086
	if $who "$@" >"$tmp/out" 2>&1; then
		echo "TLS: connected despite an untrusted certificate ($who)" >&2
		exit 1
	fi
	grep -Eqi 'certificate|unknown ca|verif|UnknownIssuer|trust' "$tmp/out" || { cat "$tmp/out" >&2; exit 1; }
done
if [ "${EXPIRED:-}" = 1 ]; then
	# It ends at the start of this second.
	openssl req -new -key "$tmp/ours-app.key" -subj "/CN=app" |
		openssl x509 -req -CA "$tmp/ours.pem" -CAkey "$tmp/ours.key" -set_serial 3 -days 0 \
			-out "$tmp/old-app.pem" 2>/dev/null
	cp "$tmp/ours-app.key" "$tmp/old-app.key"
	if as ours old "$@" >"$tmp/out" 2>&1 ||
		! grep -q 'WEIR_TLS_CERT expired' "$tmp/out" || grep -q running "$tmp/out"; then
		cat "$tmp/out" >&2
		exit 1
	fi
fi
echo "TLS: ok"
"$(dirname "$0")/../.ci/passed" clients/tls.sh
