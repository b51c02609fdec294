# shellcheck shell=bash
# What .ci/run and .ci/prerelease share: they run steps, and end with the time of each.
export CI=true

for tool in go python3 make gcc g++ cmake node npm mvn java cargo; do
	command -v "$tool" >/dev/null || { echo "missing: $tool; install it and run this again" >&2; exit 1; }
done

times=$(mktemp)
logs=$(mktemp -d)
print_times() {
	printf '\n%6s %6s  %s\n' wall CPU step
	awk -F '\t' '{ printf "%4d s %4d s  %s\n", $1, $2 + $3, $4 }' "$times"
	printf '%4d s %6s  in all\n' $SECONDS ''
	rm -rf "$times" "$logs"
}
trap print_times EXIT

# The subshell keeps the CPU time of a command in the background out of the measurement.
step() ( # COMMAND...
	echo "=== $*"
	status=0
	TIMEFORMAT=$'%0R\t%0U\t%0S\t'"$*"
	{ time {
		"$@" 2>&3 3>&- || status=$?
		[ $status = 0 ] || TIMEFORMAT+=" FAILED"
	}; } 3>&2 2>>"$times"
	exit $status
)

# Starts a step that takes the CPU time which the next steps leave while they wait.
declare -A behind # process ids by name
start_behind() { # NAME COMMAND...
	set -m # gives it a process group
	step "${@:2}" >"$logs/$1" 2>&1 </dev/null &
	behind[$1]=$!
	set +m
}
finish() { # NAME
	local status=0
	wait "${behind[$1]}" || status=$?
	unset "behind[$1]"
	cat "$logs/$1"
	return $status
}
abandon() {
	local group
	for group in "${behind[@]}"; do
		kill -- "-$group" 2>/dev/null || true
	done
	exit 1
}
