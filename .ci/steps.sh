# shellcheck shell=bash
# What .ci/run and .ci/prerelease share: they run steps, and end with the time of each.
export CI=true

for tool in go python3 make gcc cmake node npm mvn java cargo; do
	command -v "$tool" >/dev/null || { echo "missing: $tool; install it and run this again" >&2; exit 1; }
done

times=
trap 'printf "\n%s%5d s  in all\n" "$times" $SECONDS' EXIT
step() { # COMMAND...
	local began=$SECONDS status=0
	echo "=== $*"
	"$@" || status=$?
	times+=$(printf '%5d s  %s' $((SECONDS - began)) "$*")
	[ $status = 0 ] || times+=" FAILED"
	times+=$'\n'
	return $status
}

# Starts a command that takes the CPU time which the next steps leave while they wait.
log=$(mktemp)
start_behind() { # COMMAND...
	set -m # gives it a process group
	"$@" >"$log" 2>&1 </dev/null &
	behind=$!
	set +m
}
finish() { # NAME
	local status=0
	wait "$behind" || status=$?
	cat "$log"
	return $status
}
abandon() {
	kill -- "-$behind" 2>/dev/null || true
	exit 1
}
